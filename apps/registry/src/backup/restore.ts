import { join } from 'node:path';
import { errorMessage } from '@xylem/base';
import { restoreEmbeddedStore, restoreEtcdStore, revisionAfterRestore } from '@xylem/store';
import type { Snapshot } from '@xylem/store';
import { activeRoot, decodeTrust, TRUST_KEY } from '@xylem/pki';
import { makeDirectory } from '@xylem/platform';
import { markHistoryInterrupted } from '../access/reports/history-records.ts';
import { getRegistryDataDir } from '../config.ts';
import type { RegistrySettings } from '../config.ts';
import { readCheckpointFile } from '../store/checkpoints.ts';
import { loadEtcdOptions } from '../store/open-store.ts';
import { buildStoppedRegistries } from '../store/records/roster-record.ts';
import { BackupError, encodeBackup } from './archive.ts';
import type { Backup } from './archive.ts';
import { backupFileName, writeBackupFile } from './file.ts';
import { readHeldRevision } from './held-revision.ts';
import { prepareBackup } from './replay/replay.ts';
import type { PreparedBackup } from './replay/replay.ts';
import { RESTORE_NOTICE_KEY, restoreNotice } from './restore-notice.ts';
import { buildBackup } from './take.ts';

export interface RestoreOptions {
  /** The registry's configuration or, if no configuration exists yet, the directory of an embedded store. */
  readonly target: RegistrySettings | { readonly directory: string };
  readonly force: boolean;
  /** The backup file and the user who restores it, for the audit log. */
  readonly file: string;
  readonly actor: string;
}

/** Extra time allowed for etcd to delete an expired lease. */
const LEASE_MARGIN_MS = 3_000;

/**
 * Returns the CA certificate in a backup. Throws a BackupError if there is none, because a registry would then create a
 * new CA.
 */
export function readBackupRootCertificate({ records }: Backup, name: string): string {
  const trust = decodeTrust(records.find(({ key }) => key === TRUST_KEY)?.value ?? '');
  if (trust === undefined) throw new BackupError(`${name} contains no valid CA; use another backup`);
  return activeRoot(trust).pem;
}

/**
 * Writes a backup into a store that no registry is using. If existing data is replaced, resolves with the path of a
 * copy of that data. Rejects with a one-line Error. A BackupError or a RestoreRefusedError means that the store is
 * unchanged.
 *
 * @param given The result of `prepareBackup`. Any other backup is prepared without audit logs.
 */
export async function restoreBackup(
  given: Backup | PreparedBackup,
  { target, force, file, actor }: RestoreOptions,
): Promise<string | undefined> {
  readBackupRootCertificate(given, file);
  const backup = 'report' in given ? given : await prepareBackup(given, []);
  if (backup.unprovenPolicy !== undefined)
    throw new BackupError(`${backup.unprovenPolicy.cause}; pass the latest policy with --policy`);
  const dataDir = 'directory' in target ? target.directory : getRegistryDataDir(target);
  const [seen, held] = [readCheckpointFile(dataDir), readHeldRevision(dataDir)];
  const request = {
    records: [
      ...backup.records.filter(({ key }) => key !== RESTORE_NOTICE_KEY).map(markHistoryInterrupted),
      ...buildStoppedRegistries(backup.registries ?? [], Date.now()),
      restoreNotice(backup, file, actor),
    ],
    minRevision: [...backup.reached, ...(held ? [held] : [])]
      .map(({ revision, atMs }) => revisionAfterRestore(BigInt(revision), atMs, Date.now()))
      .reduce((a, b) => (a > b ? a : b), BigInt(seen?.revision ?? 0)),
    force,
  };
  if ('directory' in target) return restoreEmbeddedStore(target.directory, request);
  if (target.domain !== backup.domain) {
    const domains = `${JSON.stringify(backup.domain)}, but the configuration has ${JSON.stringify(target.domain)}`;
    throw new BackupError(`${file} is a backup of domain ${domains}; change domain in the configuration`);
  }
  if (target.store.kind === 'embedded') return restoreEmbeddedStore(target.store.dataDir, request);
  let savedPath: string | undefined;
  await restoreEtcdStore(await loadEtcdOptions(target.store), {
    ...request,
    sessionsExpireMs: target.leaseTtlMs + LEASE_MARGIN_MS,
    async keepPrevious(snapshot) {
      savedPath = await savePrevious(target, snapshot);
    },
  });
  return savedPath;
}

async function savePrevious(settings: RegistrySettings, snapshot: Snapshot): Promise<string> {
  const directory = getRegistryDataDir(settings);
  const path = join(directory, `before-restore-${backupFileName(settings.id, Date.now(), false)}`);
  const bytes = await encodeBackup(buildBackup(settings, snapshot, 'etcd'));
  makeDirectory(directory, 0o700);
  await writeBackupFile(path, bytes).catch((error: unknown) => {
    const problem = `cannot save the previous records to ${path}: ${errorMessage(error instanceof BackupError ? error.cause : error).split(',', 1)[0]}`;
    const remedy =
      'nothing was changed; free space on that disk or fix its permissions, and run the same command again';
    throw new BackupError(`${problem}; ${remedy}`, { cause: error });
  });
  return path;
}
