/** Accepts a rollback by running a restore that uses the rolled-back store itself as the backup. */
import { join } from 'node:path';
import { errorMessage } from '@xylem/base';
import { makeDirectory } from '@xylem/platform';
import { openEmbeddedStore, openEtcdStore, readSnapshot } from '@xylem/store';
import type { RecordStore } from '@xylem/store';
import { getRegistryDataDir } from '../config.ts';
import type { RegistrySettings } from '../config.ts';
import {
  ACCEPTED_STAMP_KEY,
  ROLLBACK_KEY,
  STAMPS_PREFIX,
  findLastRevision,
  describeAcceptance,
  findLastWrite,
  findRollback,
  readCheckpointFile,
} from '../store/checkpoints.ts';
import type { RollbackRecord } from '../store/checkpoints.ts';
import { openRegistryStore } from '../store/registry-store.ts';
import { VERDICTS_PREFIX } from '../store/rollback-hold.ts';
import { loadEtcdOptions } from '../store/open-store.ts';
import { BackupError, encodeBackup } from './archive.ts';
import type { Backup } from './archive.ts';
import { backupFileName, writeBackupFile } from './file.ts';
import { RESTORE_NOTICE_KEY } from './restore-notice.ts';
import { buildBackup } from './take.ts';

export interface RollbackOptions {
  /** Proceed even if no rollback has been detected. */
  readonly force: boolean;
  /** When the restored snapshot was taken, from `--snapshot-time`. */
  readonly snapshotAtMs: number | undefined;
}

/**
 * Reads a store that no registry is using, and returns its contents as a backup with a rollback record. Rejects with a
 * BackupError.
 */
export async function readRolledBackStore(
  settings: RegistrySettings,
  { force, snapshotAtMs }: RollbackOptions,
): Promise<Backup> {
  const { backup, sinceRevision } = await readStore(settings);
  const recorded = findRollback(backup.records);
  const lastWriteMs = recorded === undefined ? findLastWrite(backup.records) : recorded.sinceMs;
  const seen = readCheckpointFile(getRegistryDataDir(settings));
  // A freshly restored store is also older than the checkpoint, but that is not a rollback.
  const isRestored = backup.records.some(({ key }) => key === RESTORE_NOTICE_KEY);
  const lost = !isRestored && (seen?.atMs ?? 0) > (lastWriteMs ?? 0) ? seen : undefined;
  if (recorded === undefined && lost === undefined && !force && snapshotAtMs === undefined)
    throw new BackupError(
      isRestored ? 'this store has already been restored; start or restart every registry' : describeNoRollback(backup),
    );
  // Use the earlier time, because a time that is too late would skip withdrawals.
  const sinceMs = Math.min(snapshotAtMs ?? Infinity, lastWriteMs ?? Infinity);
  if (sinceMs === Infinity)
    throw new BackupError(
      'the snapshot is from a release that did not record the time of its writes; give the time of the snapshot with --snapshot-time',
    );
  const declared = { sinceRevision, lost, isFromRootProxy: false, repeatsRevisions: false, detectedAtMs: Date.now() };
  const logged = seen?.logged && [{ registry: settings.id, at: seen.logged }];
  return withRollback(backup, { ...(recorded ?? declared), sinceMs, logged });
}

function describeNoRollback({ records }: Backup): string {
  const accepted = describeAcceptance(records.find(({ key }) => key === ACCEPTED_STAMP_KEY)?.value);
  const problem = 'this store has no rollback to accept';
  return accepted === undefined
    ? `${problem}; if you restored it from a snapshot and have started no registry since, add --force; otherwise give the time of the snapshot with --snapshot-time`
    : `${problem}: ${accepted}; start the registry, or, if you have restored another snapshot since, give its time with --snapshot-time`;
}

/** Returns the backup whose restore accepts the rollback. */
export function withRollback(backup: Backup, rollback: RollbackRecord): Backup {
  const kept = backup.records.filter(({ key }) => key !== ROLLBACK_KEY && !key.startsWith(VERDICTS_PREFIX));
  const records = [...kept, { key: ROLLBACK_KEY, value: JSON.stringify(rollback) }];
  // Omit `server`, so that the restore leaves the configuration files unchanged.
  return { ...backup, records, server: undefined };
}

/** Writes the file from which the restore can be repeated, and returns its path. */
export async function saveRolledBackStore(settings: RegistrySettings, backup: Backup): Promise<string> {
  const directory = getRegistryDataDir(settings);
  const path = join(directory, `rolled-back-${backupFileName(settings.id, backup.createdAtMs, false)}`);
  makeDirectory(directory, 0o700);
  await writeBackupFile(path, await encodeBackup(backup));
  return path;
}

async function readStore(settings: RegistrySettings): Promise<{ backup: Backup; sinceRevision: number | undefined }> {
  const { store: config } = settings;
  let store: RecordStore | undefined;
  try {
    store = config.kind === 'embedded' ? openEmbeddedStore(config) : openEtcdStore(await loadEtcdOptions(config));
    const backup = buildBackup(settings, await readSnapshot(store), store.name);
    const records = openRegistryStore(store, () => undefined);
    const stamps = await Array.fromAsync(records.scan(STAMPS_PREFIX, '')).finally(() => records.close());
    return { backup, sinceRevision: findLastRevision(stamps) };
  } catch (error) {
    const saved = join(getRegistryDataDir(settings), 'rolled-back-*.backup');
    const remedy = `; if --accept-rollback was interrupted, replace that option with --force and the newest ${saved}`;
    throw new BackupError(errorMessage(error) + (config.kind === 'etcd' ? remedy : ''), { cause: error });
  } finally {
    store?.close();
  }
}
