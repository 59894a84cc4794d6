import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { StoreEvent } from '../types.ts';
import type { MvccChange } from '../mvcc/store.ts';
import { containsDeployment, maxRevision, leaseSeconds, RestoreRefusedError } from '../restore.ts';
import type { RestoreRequest } from '../restore.ts';
import { isDurable } from '../snapshot.ts';
import { StoreFileError, StoreFileInUseError } from './file-check.ts';
import { STORE_FILE_NAME, openStoreFile, syncStoreDirectory } from './file.ts';

/**
 * Atomically replaces the embedded store in `dataDir`. Returns the new path of the previous file, unless it was empty.
 * Throws a RestoreRefusedError if the store is in use, or if it is not empty and `force` is not set.
 */
export function restoreEmbeddedStore(dataDir: string, request: RestoreRequest): string | undefined {
  const file = join(dataDir, STORE_FILE_NAME);
  mkdirSync(dataDir, { recursive: true, mode: 0o700 });
  const before = inspect(dataDir, request.force);
  const draft = mkdtempSync(join(dataDir, '.restore-'));
  try {
    write(draft, request.records, maxRevision(request.minRevision, before.revision) + 1n);
    // Check again, because a registry may have started while the new file was being written.
    const { isEmpty } = inspect(dataDir, request.force);
    const aside = `${file}.before-restore-${Date.now()}`;
    // A log left by the previous file would be replayed into the new one.
    for (const suffix of ['', '-wal', '-shm'].filter((each) => existsSync(file + each))) {
      if (isEmpty) rmSync(file + suffix);
      else renameSync(file + suffix, aside + suffix);
    }
    renameSync(join(draft, STORE_FILE_NAME), file);
    syncStoreDirectory(dataDir);
    return isEmpty ? undefined : aside;
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
}

function inspect(dataDir: string, force: boolean): { readonly isEmpty: boolean; readonly revision: bigint } {
  const file = join(dataDir, STORE_FILE_NAME);
  if (!existsSync(file)) return { isEmpty: true, revision: 0n };
  const remedy = 'add --force to replace it (the existing file is renamed, not deleted)';
  try {
    const { file: opened, state } = openStoreFile(dataDir);
    opened.close();
    const isEmpty = !containsDeployment(state.keys.filter(({ key }) => isDurable(key)));
    if (!isEmpty && !force) throw new RestoreRefusedError(`${file} already contains a deployment; ${remedy}`);
    return { isEmpty, revision: state.revision };
  } catch (error) {
    if (!(error instanceof StoreFileError)) throw error;
    if (error instanceof StoreFileInUseError) {
      throw new RestoreRefusedError(`${file} is in use; stop xylem server or the registry first`, { cause: error });
    }
    if (force) return { isEmpty: false, revision: 0n };
    throw new RestoreRefusedError(`${error.message.split(';', 1)[0]}; ${remedy}`, { cause: error });
  }
}

function write(directory: string, records: RestoreRequest['records'], revision: bigint): void {
  const changes: MvccChange[] = [];
  const events = records.map(({ key, value, ttlMs }, index): StoreEvent => {
    const lease = ttlMs === undefined ? 0n : BigInt(index + 1);
    if (ttlMs !== undefined)
      changes.push({ type: 'leaseGranted', lease: { id: lease, ttlSeconds: leaseSeconds(ttlMs) } });
    return { type: 'put', kv: { key, value, createRevision: revision, modRevision: revision, lease } };
  });
  const { file } = openStoreFile(directory);
  try {
    file.commit([...changes, { type: 'committed', revision, events }]);
  } finally {
    file.close();
  }
  // Closing merges the log into the file, unless the disk is full.
  if (existsSync(join(directory, `${STORE_FILE_NAME}-wal`)))
    throw new Error(`cannot write to ${directory}; check that its disk is not full`);
}
