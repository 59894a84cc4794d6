import { realpathSync, statSync } from 'node:fs';
import { createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { pathToFileURL } from 'node:url';
import { diskProblem } from '@xylem/platform';
import {
  StoreFileInUseError,
  checkHeader,
  checkIntegrity,
  fileExists,
  inUseError,
  toStoreFileError,
} from './file-check.ts';
import { STORE_FILE_NAME, openPaths, openStoreFile, readContents } from './file.ts';
import type { OpenedStore } from './file.ts';

/** Like `openStoreFile`, but also opens an existing store on a full or read-only disk. Commits throw until it is repaired. */
export function openStoreFileOnAnyDisk(dataDir: string): OpenedStore {
  try {
    return openStoreFile(dataDir);
  } catch (error) {
    const isDiskFault = !(error instanceof StoreFileInUseError) && diskProblem(dataDir) !== undefined;
    if (!isDiskFault || !fileExists(join(dataDir, STORE_FILE_NAME))) throw error;
  }
  const path = join(realpathSync(dataDir), STORE_FILE_NAME);
  try {
    return openReadOnly(path);
  } catch (error) {
    throw toStoreFileError(path, error);
  }
}

function openReadOnly(path: string): OpenedStore {
  checkHeader(path);
  using opening = new DisposableStack();
  opening.use(lock(path));
  // Without locks of its own, SQLite indexes the write-ahead log in memory. `immutable` would ignore the log's commits.
  const location = pathToFileURL(path);
  if (!fileExists(`${path}-wal`)) location.searchParams.set('immutable', '1');
  else location.searchParams.set('vfs', process.platform === 'win32' ? 'win32-none' : 'unix-none');
  // The connection stays open, because closing it would release the lock.
  const database = opening.use(new DatabaseSync(location, { readOnly: true, readBigInts: true }));
  database.exec('PRAGMA locking_mode = EXCLUSIVE');
  checkIntegrity(path, database);
  const contents = readContents(path, database);
  const [{ revision }, { clusterId }] = [contents.state, contents];
  let held = opening.move();
  let writable: OpenedStore['file'] | undefined;

  const reopen = (): OpenedStore['file'] => {
    if (writable !== undefined) return writable;
    const problem = fileExists(path) ? diskProblem(dirname(path)) : 'is missing';
    if (problem !== undefined) throw new Error(`its disk ${problem}`);
    held.dispose();
    try {
      const { file, ...found } = openStoreFile(dirname(path));
      if (found.state.revision === revision && found.clusterId === clusterId) return (writable = file);
      file.close();
      throw new Error('another process has changed it, so the registry must be restarted');
    } catch (error) {
      held = lock(path);
      throw error;
    }
  };
  const file: OpenedStore['file'] = {
    commit: (changes) => reopen().commit(changes),
    copyTo: (copy) => reopen().copyTo(copy),
    close: () => (writable === undefined ? held.dispose() : writable.close()),
  };
  return { ...contents, file };
}

/**
 * A read-only file allows only a shared lock, which excludes writers. On Linux, a socket name excludes other readers.
 * The kernel releases both on exit.
 */
function lock(path: string): DisposableStack {
  using held = new DisposableStack();
  if (process.platform === 'linux') {
    const { dev, ino } = statSync(path, { bigint: true });
    const server = createServer((socket) => socket.destroy()).on('error', () => undefined);
    held.defer(() => void server.close());
    if (!server.listen(`\0xylem-store-${dev}-${ino}`).unref().listening) throw inUseError(path);
  }
  const database = held.use(new DatabaseSync(path, { readOnly: true, timeout: 0 }));
  try {
    database.exec('PRAGMA locking_mode = EXCLUSIVE; PRAGMA schema_version');
  } catch (error) {
    // The read takes the shared lock, and then fails to raise it for the write-ahead log. In this mode, the lock stays.
    if (toStoreFileError(path, error) instanceof StoreFileInUseError) throw error;
  }
  openPaths.add(path);
  held.defer(() => void openPaths.delete(path));
  return held.move();
}
