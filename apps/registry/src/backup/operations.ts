import { status as Status } from '@grpc/grpc-js';
import { RegistryRequestError } from '@xylem/operations/errors';
import { streamOperation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { AdminService } from '@xylem/wire/admin';
import type { AuditLog } from '@xylem/audit';
import { BackupError, encodeBackup } from './archive.ts';
import type { Backup } from './archive.ts';

interface Services {
  readonly audit: AuditLog;
  readonly maintenance: { take(): Promise<Backup> };
}

const CHUNK_BYTES = 256 * 1024;
/** Limit on concurrent backups, because each one holds a copy of the store in memory. */
const MAX_CONCURRENT = 2;
const DOWNLOAD_LIMIT_MS = 30 * 60_000;

/** The number of backups in progress, by registry. */
const inProgress = new WeakMap<object, { count: number }>();

/** A backup contains the CA key, so only the registry's local administrator may request one, and it must be audited. */
export const BACKUP: Operation<Services> = streamOperation(AdminService.backup, {
  caller: 'local-admin',
  viaRootProxy: 'never',
  handle: async (stream, { maintenance, audit, actor }) => {
    const running = inProgress.getOrInsert(maintenance, { count: 0 });
    if (running.count >= MAX_CONCURRENT) {
      throw new RegistryRequestError('too-many', `${running.count} backups are in progress`, 'try again later');
    }
    running.count += 1;
    const limit = setTimeout(
      () => stream.cancel('the download timed out', Status.DEADLINE_EXCEEDED),
      DOWNLOAD_LIMIT_MS,
    );
    try {
      const backup = await maintenance.take();
      const bytes = await encodeBackup(backup);
      const details = { revision: String(backup.revision), records: backup.records.length };
      await audit.commit({ kind: 'backup.created', actor, subject: stream.peer.address, outcome: 'done', details });
      for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
        if (!stream.send({ chunk: bytes.subarray(at, at + CHUNK_BYTES) })) await stream.drained();
      }
    } catch (error) {
      throw error instanceof BackupError ? new RegistryRequestError('unavailable', error.message) : error;
    } finally {
      clearTimeout(limit);
      running.count -= 1;
    }
  },
});
