import { status as Status } from '@grpc/grpc-js';
import { handleStream, StatusError } from '@xylem/grpc';
import type { MethodBinding } from '@xylem/grpc';
import type { AuditLog } from '@xylem/audit';
import { AdminService } from '@xylem/wire/admin';
import type { RegistryAuthorizer } from '../api/authorizer.ts';
import { toStatusError } from '../errors.ts';
import { BackupError, encodeBackup } from './archive.ts';
import type { Backup } from './archive.ts';

const METHOD = '/xylem.admin.v1.AdminService/Backup';
const CHUNK_BYTES = 256 * 1024;
/** Limit on concurrent backups, because each one holds a copy of the store in memory. */
const MAX_CONCURRENT = 2;
const DOWNLOAD_LIMIT_MS = 30 * 60_000;

/**
 * Handles AdminService.Backup. A backup contains the CA key, so only the registry's local administrator may request
 * one, and the request must be audited.
 */
export function backupMethod(
  authorizer: RegistryAuthorizer,
  audit: AuditLog,
  take: () => Promise<Backup>,
): MethodBinding {
  let running = 0;
  return handleStream(AdminService.backup, async (stream) => {
    const actor = authorizer.admin(METHOD, stream.peer);
    authorizer.requireLocalAdmin(METHOD, actor);
    if (running >= MAX_CONCURRENT) {
      throw new StatusError(Status.RESOURCE_EXHAUSTED, `${running} backups are in progress; try again later`);
    }
    running += 1;
    const limit = setTimeout(
      () => stream.cancel('the download timed out', Status.DEADLINE_EXCEEDED),
      DOWNLOAD_LIMIT_MS,
    );
    try {
      const backup = await take();
      const bytes = await encodeBackup(backup);
      const details = { revision: String(backup.revision), records: backup.records.length };
      await audit.commit({ kind: 'backup.created', actor, subject: stream.peer.address, outcome: 'done', details });
      for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
        if (!stream.send({ chunk: bytes.subarray(at, at + CHUNK_BYTES) })) await stream.drained();
      }
    } catch (error) {
      throw error instanceof BackupError ? new StatusError(Status.UNAVAILABLE, error.message) : toStatusError(error);
    } finally {
      clearTimeout(limit);
      running -= 1;
    }
  });
}
