import { ROLLBACK_REMEDY } from '@xylem/discovery';
import { RegistryRequestError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { BackupError } from '../../backup/archive.ts';
import type { UndecidedItem } from '../../backup/replay/restored-store.ts';
import { MIB } from '../../config/request-sizes.ts';
import type { ClusterServices } from '../services.ts';

/** While the store is held, only the local administrator and those of the hold get this far. */
export const ACCEPT_ROLLBACK: Operation<Pick<ClusterServices, 'rollbacks' | 'rollbackResolver'>> = operation(
  AdminService.acceptRollback,
  {
    caller: 'admin',
    viaRootProxy: 'never',
    maxBodyBytes: 4 * MIB,
    handle: async ({ policy, checkOnly }, { rollbacks, rollbackResolver, actor }) => {
      if (rollbacks.hold?.isShared === true)
        throw new RegistryRequestError(
          'invalid',
          "cannot accept the rollback online, because this registry cannot read the other registries' audit logs",
          `${ROLLBACK_REMEDY}, and with each of those logs as --audit-log`,
        );
      const file = policy === undefined ? undefined : { path: 'the given file', yaml: policy };
      const { createdAtMs, report, unprovenPolicy } = await rollbackResolver
        .accept(actor, file, checkOnly)
        .catch((error: unknown) => {
          throw error instanceof BackupError ? new RegistryRequestError('invalid', error.message) : error;
        });
      return {
        sinceMs: BigInt(createdAtMs),
        withdrawn: [...report.withdrawn],
        lost: report.lost.map(encodeItem),
        gaps: [...report.gaps],
        undecided: report.undecided.map(encodeItem),
        unprovenPolicy,
      };
    },
  },
);

function encodeItem({ text, command = '' }: UndecidedItem): admin.RollbackItem {
  return { text, command };
}
