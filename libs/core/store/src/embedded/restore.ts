import { existsSync, mkdtempDisposableSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { makeDirectory, syncDirectory } from '@xylem/platform';
import type { StoreEvent } from '../types.ts';
import type { MvccChange } from '../mvcc/store.ts';
import { containsDeployment, maxRevision, leaseSeconds, RestoreRefusedError } from '../restore.ts';
import type { RestoreRequest } from '../restore.ts';
import { isDurable } from '../snapshot.ts';
import { StoreFileError, StoreFileInUseError, isDiskFull } from './file-check.ts';
import { STORE_FILE_NAME, openStoreFile } from './file.ts';

/** The previous store was moved aside and could not be put back. */
class HalfRenamedError extends Error {}

/**
 * Atomically replaces the embedded store in `dataDir`. Returns the new path of the previous file, unless it was empty.
 * Throws a RestoreRefusedError if the store is in use, if it is not empty and `force` is not set, or if the disk is full.
 */
export function restoreEmbeddedStore(dataDir: string, request: RestoreRequest): string | undefined {
  let aside: string | undefined;
  try {
    aside = replace(dataDir, request);
  } catch (error) {
    throw isDiskFull(error) && !(error instanceof HalfRenamedError) ? diskFullError(dataDir, error) : error;
  }
  syncDirectory(dataDir);
  return aside;
}

function diskFullError(dataDir: string, cause?: unknown): RestoreRefusedError {
  const problem = `cannot write ${join(dataDir, STORE_FILE_NAME)}: the disk is full, and nothing was changed`;
  return new RestoreRefusedError(`${problem}; free space on it and run the same command again`, { cause });
}

function replace(dataDir: string, request: RestoreRequest): string | undefined {
  const file = join(dataDir, STORE_FILE_NAME);
  makeDirectory(dataDir, 0o700);
  const before = inspect(dataDir, request.force);
  using draft = mkdtempDisposableSync(join(dataDir, '.restore-'));
  write(draft.path, request.records, maxRevision(request.minRevision, before.revision) + 1n);
  // Closing the database merges and removes its write-ahead log, so a remaining log means that the disk is full.
  if (existsSync(join(draft.path, `${STORE_FILE_NAME}-wal`))) throw diskFullError(dataDir);
  // Check again, because a registry may have started while the new file was being written.
  const { isEmpty } = inspect(dataDir, request.force);
  const aside = `${file}.before-restore-${Date.now()}`;
  // Also move the old write-ahead log, which SQLite would otherwise replay into the new file.
  const previous = ['', '-wal', '-shm']
    .filter((suffix) => existsSync(file + suffix))
    .map((suffix) => [file + suffix, (isEmpty ? join(draft.path, 'empty') : aside) + suffix] as const);
  renameAll([...previous, [join(draft.path, STORE_FILE_NAME), file]]);
  return isEmpty ? undefined : aside;
}

/**
 * Renames all files or none. A rename can fail on a full disk, because a longer name may need a new directory block.
 */
function renameAll([first, ...rest]: readonly (readonly [string, string])[]): void {
  if (first === undefined) return;
  const [from, to] = first;
  renameSync(from, to);
  try {
    renameAll(rest);
  } catch (error) {
    try {
      renameSync(to, from);
    } catch (undoError) {
      const message = `cannot move ${to} back to ${from}: ${String(undoError)}; move the store file and its -wal file back manually`;
      throw new HalfRenamedError(message, { cause: undoError });
    }
    throw error;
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
    // Rethrow a disk-full error, so that the store is not treated as damaged and replaced.
    if (!(error instanceof StoreFileError) || isDiskFull(error)) throw error;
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
}
