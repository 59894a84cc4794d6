import { RegistryRequestError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import { upgradeOrderSchema } from '@xylem/pki/statements';
import { UpgradeSigningService } from '@xylem/wire/upgrade';
import type { Operation } from '../api/services.ts';

/**
 * Only the local administrator may sign an order, because other administrators' passwords and web sessions pass through
 * root proxies, and a root proxy must not be able to choose what agents run.
 */
export const SIGN_UPGRADE_ORDER: Operation = operation(UpgradeSigningService.signOrder, {
  route: 'POST /v1/upgrade-orders',
  caller: 'local-admin',
  viaRootProxy: 'never',
  creates: true,
  needsBuiltInCa: true,
  handle: async (request, { signer, audit, actor }) => {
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
  },
});
