import type { MethodBinding } from '@xylem/grpc';
import type { AuditLog } from '@xylem/audit';
import { upgradeOrderSchema } from '@xylem/pki/statements';
import type { StatementSigner } from '@xylem/pki/statements';
import { UpgradeSigningService } from '@xylem/wire/upgrade';
import { RegistryRequestError } from '../errors.ts';
import type { RegistryAuthorizer } from '../api/authorizer.ts';
import { adminMethod } from '../api/method.ts';

/**
 * Returns the handler for SignOrder. Only the local administrator may call it, because other administrators' passwords
 * and web sessions pass through root proxies, and a root proxy must not be able to choose what agents run.
 */
export function signUpgradeMethod(
  authorizer: RegistryAuthorizer,
  signer: Pick<StatementSigner, 'upgradeOrder'>,
  audit: AuditLog,
): MethodBinding {
  return adminMethod(authorizer, UpgradeSigningService.signOrder, async (request, actor) => {
    authorizer.requireLocalAdmin('/xylem.upgrade.v1.UpgradeSigningService/SignOrder', actor);
    const { _unknownFields: unknown = {}, ...known } = request;
    // A newer client may add a restriction, which must not be dropped from what is signed.
    if (Object.keys(unknown).length > 0)
      throw new RegistryRequestError('invalid', 'the upgrade order has unknown fields', 'upgrade this registry');
    const { data: order, error } = upgradeOrderSchema.safeParse(known);
    if (order === undefined) {
      const fields = error.issues.map(({ path }) => path.join('.')).join(', ');
      throw new RegistryRequestError('invalid', `invalid upgrade order: check ${fields}`, '');
    }
    const { leaf, agent, version, platform, sha256 } = order;
    const subject = `leaf/${leaf}/agent/${agent}`;
    await audit.commit({
      kind: 'upgrade.signed',
      actor,
      subject,
      outcome: 'done',
      details: { version, platform, sha256 },
    });
    return { order: signer.upgradeOrder(order) };
  });
}
