import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { RegistryRequestError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import type { Call, Operation } from '@xylem/operations/operation';
import { listsReleaseFile } from '@xylem/pki/signers';
import { upgradeOrderSchema } from '@xylem/pki/statements';
import type { UpgradeOrderStatement } from '@xylem/pki/statements';
import { UpgradeSigningService } from '@xylem/wire/upgrade';
import { ADMIN_PREFIX } from '../certificates/ca/own-identity.ts';
import type { MachineServices } from './services.ts';
import { getRegistryDataDir } from '../config.ts';

type Services = Pick<MachineServices, 'audit' | 'settings' | 'signer'>;

/**
 * Rejects unless the `approved-releases` file on the registry's host lists the release. This applies to all
 * administrators except the local one: their credentials pass through root proxies, and a root proxy must not be able
 * to choose what agents run.
 */
async function assertApproved(
  order: UpgradeOrderStatement,
  { settings, audit, actor }: Call & Services,
): Promise<void> {
  const file = join(getRegistryDataDir(settings), 'approved-releases');
  if (listsReleaseFile(await readFile(file, 'utf8').catch(() => ''), order)) return;
  const { version, platform, sha256 } = order;
  const details = { cause: 'release', version, platform, sha256 };
  audit.record({
    kind: 'request.denied',
    actor,
    subject: UpgradeSigningService.signOrder.path,
    outcome: 'denied',
    details,
  });
  throw new RegistryRequestError(
    'denied',
    `only a registry's local administrator may order this upgrade to version ${version}, because the release is not approved or the registry cannot read its list of approved releases`,
    `run the command as root on the server, or approve the release there: sudo install -m 644 SHA256SUMS ${file}`,
  );
}

export const SIGN_UPGRADE_ORDER: Operation<Services> = operation(UpgradeSigningService.signOrder, {
  route: 'POST /v1/upgrade-orders',
  caller: 'admin',
  viaRootProxy: 'never',
  creates: true,
  needsBuiltInCa: true,
  handle: async (request, context) => {
    const { signer, audit, actor, callerName } = context;
    const { _unknownFields: unknown = {}, ...known } = request;
    // Reject unknown fields. They may be restrictions from a newer client, which the signed order would silently omit.
    if (Object.keys(unknown).length > 0)
      throw new RegistryRequestError('invalid', 'the upgrade order has unknown fields', 'upgrade this registry');
    const { data: order, error } = upgradeOrderSchema.safeParse(known);
    if (order === undefined) {
      const fields = error.issues.map(({ path }) => path.join('.')).join(', ');
      throw new RegistryRequestError('invalid', `invalid upgrade order: check ${fields}`, '');
    }
    if (!callerName.startsWith(ADMIN_PREFIX)) await assertApproved(order, context);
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
