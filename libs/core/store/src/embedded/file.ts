import { randomBytes } from 'node:crypto';
import { closeSync, fsyncSync, linkSync, openSync, realpathSync, rmSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import type { StatementSync } from 'node:sqlite';
import { makeDirectory, syncDirectory } from '@xylem/platform';
import type { KeyValue, StoreEvent } from '../types.ts';
import { checkStoreFormat, FORMAT_KEY } from '../format.ts';
import type { LeaseGrant } from '../mvcc/leases.ts';
import type { MvccChange, MvccState } from '../mvcc/store.ts';
import {
  APPLICATION_ID,
  SCHEMA_VERSION,
  StoreFileInUseError,
  checkStoreFile,
  corruptFileError,
  fileExists,
  toStoreFileError,
} from './file-check.ts';

export const STORE_FILE_NAME = 'store.db';

/**
 * The database schema. The `writes` table holds the latest write of each key. Its `sub` column is the write's index
 * within its revision, and `version` is unused.
 *
 * Files from older releases also contain earlier writes and deletions (NULL values). These rows are removed the next
 * time the key is written.
 */
const SCHEMA = `
  CREATE TABLE writes (
    revision INTEGER NOT NULL,
    sub INTEGER NOT NULL,
    key BLOB NOT NULL,
    value BLOB,
    create_revision INTEGER NOT NULL,
    version INTEGER NOT NULL,
    lease INTEGER NOT NULL,
    PRIMARY KEY (revision, sub)
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE leases (id INTEGER PRIMARY KEY, ttl_seconds INTEGER NOT NULL) STRICT;
  CREATE TABLE facts (name TEXT PRIMARY KEY, value INTEGER NOT NULL) STRICT, WITHOUT ROWID;
`;

/**
 * Name under which the latest revision is stored. Using `compact_revision` keeps older releases from trying to read
 * earlier revisions, which the file does not contain.
 */
const REVISION = 'compact_revision';
const CLUSTER_ID = 'cluster_id';

/** Files open in this process. They must not be reopened: closing a second descriptor releases the lock (fcntl(2)). */
export const openPaths = new Set<string>();

export interface OpenedStore {
  readonly file: Pick<SqliteFile, 'commit' | 'copyTo' | 'close'>;
  readonly state: MvccState;
  /** Random ID assigned when the file is created. */
  readonly clusterId: bigint;
}

/**
 * Opens and locks the store in `dataDir`, creating the directory and file if necessary. The lock is held until the
 * store is closed or the process exits. Throws a StoreFileError, without modifying the file, if it is unusable.
 */
export function openStoreFile(dataDir: string): OpenedStore {
  let path = join(resolve(dataDir), STORE_FILE_NAME);
  try {
    makeDirectory(dataDir, 0o700);
    path = join(realpathSync(dataDir), STORE_FILE_NAME);
    if (openPaths.has(path)) {
      throw new StoreFileInUseError(`${path} is already in use by this process; use a different data directory`);
    }
    if (!fileExists(path)) create(path);
    checkStoreFile(path);
    return load(path);
  } catch (error) {
    throw toStoreFileError(path, error);
  }
}

/** Creates the file atomically by linking a temporary file into place. If two processes race, the first file wins. */
function create(path: string): void {
  const draft = `${path}.${randomBytes(6).toString('hex')}.new`;
  closeSync(openSync(draft, 'wx', 0o600));
  try {
    fillDraft(draft);
    linkSync(draft, path);
  } catch (error) {
    if (!fileExists(path)) throw error;
  } finally {
    rmSync(draft, { force: true });
  }
  syncDirectory(dirname(path));
}

function fillDraft(draft: string): void {
  const database = new DatabaseSync(draft);
  try {
    database.exec('PRAGMA synchronous = FULL; BEGIN IMMEDIATE');
    database.exec(`PRAGMA application_id = ${APPLICATION_ID}; PRAGMA user_version = ${SCHEMA_VERSION}`);
    database.exec(SCHEMA);
    const insert = database.prepare('INSERT INTO facts (name, value) VALUES (?, ?)');
    // The ID is positive, like etcd's.
    insert.run(CLUSTER_ID, randomBytes(8).readBigUInt64BE() >> 1n);
    insert.run(REVISION, 1n);
    database.exec('COMMIT; PRAGMA journal_mode = WAL');
  } finally {
    database.close();
  }
}

function load(path: string): OpenedStore {
  // Lease IDs are row IDs above 2^53. Without `readBigInts`, every `run()` after inserting one throws.
  const database = new DatabaseSync(path, { timeout: 0, readBigInts: true });
  try {
    // The lock lasts as long as the connection. The kernel releases the lock on exit, so it can never be stale.
    database.exec('PRAGMA locking_mode = EXCLUSIVE; BEGIN IMMEDIATE; ROLLBACK');
    const contents = readContents(path, database);
    database.exec('CREATE INDEX IF NOT EXISTS writes_by_key ON writes (key)');
    database.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL');
    return { file: new SqliteFile(path, database), ...contents };
  } catch (error) {
    database.close();
    throw error;
  }
}

export function readContents(path: string, database: DatabaseSync): Omit<OpenedStore, 'file'> {
  const metadata = readMetadata(database);
  const revision = metadata.get(REVISION);
  const clusterId = metadata.get(CLUSTER_ID);
  if (revision === undefined || clusterId === undefined) throw corruptFileError(path, 'required metadata is missing');
  const contents = readKeys(path, database, revision);
  // A lease without keys has no holder after a restart, and restarts would otherwise renew it for ever.
  const used = new Set(contents.keys.map(({ lease }) => lease));
  const leases = readLeases(database).map((lease) => (used.has(lease.id) ? lease : { ...lease, ttlSeconds: 1 }));
  const state = { ...contents, leases };
  checkStoreFormat(state.keys.find(({ key }) => key === FORMAT_KEY)?.value, path);
  return { state, clusterId };
}

/** Writes commits to the database. The open connection also holds the file lock. */
class SqliteFile {
  readonly #path: string;
  readonly #database: DatabaseSync;
  readonly #insertWrite: StatementSync;
  readonly #deleteWrites: StatementSync;
  readonly #insertLease: StatementSync;
  readonly #deleteLease: StatementSync;
  readonly #setMetadata: StatementSync;

  constructor(path: string, database: DatabaseSync) {
    this.#path = path;
    this.#database = database;
    openPaths.add(path);
    // "OR REPLACE" makes it safe to retry a commit whose outcome is unknown.
    this.#insertWrite = database.prepare(
      'INSERT OR REPLACE INTO writes (revision, sub, key, value, create_revision, version, lease) VALUES (?, ?, ?, ?, ?, 0, ?)',
    );
    this.#deleteWrites = database.prepare('DELETE FROM writes WHERE key = ?');
    this.#insertLease = database.prepare('INSERT OR REPLACE INTO leases (id, ttl_seconds) VALUES (?, ?)');
    this.#deleteLease = database.prepare('DELETE FROM leases WHERE id = ?');
    this.#setMetadata = database.prepare('UPDATE facts SET value = ? WHERE name = ?');
  }

  /** Commits all changes atomically, or throws. When it returns, they are durable. */
  commit(changes: readonly MvccChange[]): void {
    if (this.#database.isTransaction) this.#database.exec('ROLLBACK');
    this.#database.exec('BEGIN IMMEDIATE');
    try {
      for (const change of changes) this.#write(change);
      this.#database.exec('COMMIT');
    } catch (error) {
      if (this.#database.isTransaction) this.#database.exec('ROLLBACK');
      throw error;
    }
  }

  /** Copies through the open connection, because closing a second descriptor of the file would release its lock. */
  copyTo(path: string): void {
    const descriptor = openSync(path, 'wx', 0o600);
    try {
      this.#database.prepare('VACUUM INTO ?').run(path);
      fsyncSync(descriptor);
    } finally {
      closeSync(descriptor);
    }
  }

  close(): void {
    this.#database.close();
    openPaths.delete(this.#path);
  }

  #write(change: MvccChange): void {
    switch (change.type) {
      case 'committed':
        for (const [sub, event] of change.events.entries()) this.#writeEvent(event, sub);
        this.#setMetadata.run(change.revision, REVISION);
        return;
      case 'leaseGranted':
        this.#insertLease.run(change.lease.id, change.lease.ttlSeconds);
        return;
      case 'leaseEnded':
        this.#deleteLease.run(change.lease);
    }
  }

  #writeEvent(event: StoreEvent, sub: number): void {
    this.#deleteWrites.run(Buffer.from(event.type === 'put' ? event.kv.key : event.key));
    if (event.type === 'delete') return;
    const { key, value, createRevision, modRevision, lease } = event.kv;
    this.#insertWrite.run(modRevision, sub, Buffer.from(key), Buffer.from(value), createRevision, lease);
  }
}

function readMetadata(database: DatabaseSync): ReadonlyMap<string, bigint> {
  const statement = database.prepare('SELECT name, value FROM facts');
  const metadata = new Map<string, bigint>();
  for (const { name, value } of statement.iterate()) {
    if (typeof name === 'string' && typeof value === 'bigint') metadata.set(name, value);
  }
  return metadata;
}

function readLeases(database: DatabaseSync): readonly LeaseGrant[] {
  const statement = database.prepare('SELECT id, ttl_seconds FROM leases ORDER BY id');
  return [...statement.iterate()].flatMap(({ id, ttl_seconds: ttl }) =>
    typeof id === 'bigint' ? [{ id, ttlSeconds: Number(ttl) }] : [],
  );
}

/** Replays the stored writes to rebuild the keys. `revision` is the latest revision recorded in the `facts` table. */
function readKeys(path: string, database: DatabaseSync, revision: bigint): Omit<MvccState, 'leases'> {
  const statement = database.prepare(
    'SELECT revision, key, value, create_revision, lease FROM writes ORDER BY revision, sub',
  );
  const keys = new Map<string, KeyValue>();
  let newest = revision;
  for (const row of statement.iterate()) {
    const { revision: modRevision, create_revision: createRevision, lease } = row;
    const [key, value] = [decodeText(row['key']), decodeText(row['value'])];
    if (typeof modRevision !== 'bigint' || typeof createRevision !== 'bigint' || typeof lease !== 'bigint' || !key)
      throw corruptFileError(path, 'a stored record is incomplete');
    if (value === undefined) keys.delete(key);
    else keys.set(key, { key, value, createRevision, modRevision, lease });
    if (modRevision > newest) newest = modRevision;
  }
  return { revision: newest, keys: [...keys.values()] };
}

function decodeText(bytes: unknown): string | undefined {
  return bytes instanceof Uint8Array ? Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString() : undefined;
}
