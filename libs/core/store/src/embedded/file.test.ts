import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdir, open as openFile, readFile, readdir, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { afterEach, beforeEach, test } from 'node:test';
import { temporaryDirectory } from '../testing/directory.ts';
import { expectDone, put, Recorder, expectResult } from '../testing/recorder.ts';
import { startWriter } from '../testing/writer-process.ts';
import { StoreFileError } from './file-check.ts';
import { openEmbeddedStore } from './store.ts';

const ALL = { type: 'range', key: '', end: '~', revision: 0n, limit: 1_000 } as const;
const REQUEST_MS = 1_000;

let directory: Awaited<ReturnType<typeof temporaryDirectory>>;
let path: string;

beforeEach(async () => {
  directory = await temporaryDirectory();
  path = join(directory.path, 'store.db');
});

afterEach(() => directory.remove());

/** Opens the store for the duration of a callback. */
async function withStore<T>(action: (client: Recorder) => Promise<T>): Promise<T> {
  const store = openEmbeddedStore({ dataDir: directory.path });
  try {
    return await action(new Recorder(store));
  } finally {
    store.close();
  }
}

/** Writes enough data to make the store file span many pages. */
async function fill(): Promise<void> {
  await withStore(async (client) => {
    for (let index = 0; index < 40; index += 1) await client.write(put(`k${index}`, 'x'.repeat(2_000)));
  });
}

async function contents(): Promise<unknown> {
  const names = (await readdir(directory.path)).sort();
  const digest = createHash('sha256')
    .update(await readFile(path))
    .digest('hex');
  return { names, digest };
}

function open(): unknown {
  return openEmbeddedStore({ dataDir: directory.path });
}

/** Asserts that opening fails with a one-line error naming the file and the remedy, and modifies nothing. */
async function refuses(reason: RegExp): Promise<void> {
  const before = await contents();
  assert.throws(open, (error: unknown) => {
    assert.ok(error instanceof StoreFileError);
    assert.match(error.message, reason);
    assert.ok(error.message.startsWith(path) && !error.message.includes('\n'), error.message);
    return true;
  });
  assert.deepEqual(await contents(), before);
}

test('keys and leases survive a restart, and revisions continue above all earlier ones', async () => {
  const before = await withStore(async (client) => {
    const { lease } = expectResult(
      await client.store.run({ type: 'leaseGrant', ttlMs: 100_000 }, REQUEST_MS),
      'leaseGrant',
    );
    const first = await client.write(put('a', '1'));
    await client.write(put('ключ', 'ж'.repeat(50_000), lease));
    await client.write({ type: 'delete', key: 'a' });
    const { kvs } = expectResult(await client.store.run(ALL, REQUEST_MS), 'range');
    return { lease, first, kvs };
  });
  const backup = await readFile(path);
  const lost = await withStore((client) => client.write(put('lost', 'x')));
  await writeFile(path, backup);
  await withStore(async ({ store }) => {
    const all = expectDone(await store.run(ALL, REQUEST_MS));
    assert.ok(all.header.revision > lost);
    assert.deepEqual(all.result, { type: 'range', kvs: before.kvs, more: false });
    const gone = await store.run({ ...ALL, revision: before.first }, REQUEST_MS);
    assert.equal(gone.status === 'failed' && gone.cause, 'compacted');
    expectResult(await store.run({ type: 'leaseRevoke', lease: before.lease }, REQUEST_MS), 'leaseRevoke');
    assert.deepEqual(expectResult(await store.run(ALL, REQUEST_MS), 'range').kvs, []);
  });
});

test('a file that is not a store is refused', async () => {
  await writeFile(path, 'notes about something else\n'.repeat(100));
  await refuses(/is not a Xylem store; move it, or use/);
});

test('an empty file is refused', async () => {
  await writeFile(path, '');
  await refuses(/is not a Xylem store/);
});

test("another program's SQLite database is refused", async () => {
  const database = new DatabaseSync(path);
  database.exec('CREATE TABLE photos (name TEXT)');
  database.close();
  await refuses(/is not a Xylem store/);
});

test('a store of a newer version is refused', async () => {
  await fill();
  const database = new DatabaseSync(path);
  database.exec('PRAGMA user_version = 7');
  database.close();
  await refuses(/has schema 7, but this release supports only 1; start the newer Xylem/);
});

test('a damaged page is found before anything is served', async () => {
  await fill();
  const file = await openFile(path, 'r+');
  const { size } = await file.stat();
  assert.ok(size > 5 * 4_096);
  await file.write(Buffer.alloc(2_048, 0xab), 0, 2_048, 2 * 4_096);
  await file.close();
  await refuses(/is damaged \(.*\); restore it from a backup/);
});

test('a truncated file is refused', async () => {
  await fill();
  await truncate(path, 3 * 4_096);
  await refuses(/is damaged/);
});

test('a damaged store that was killed while it wrote is refused, its log left in place', async () => {
  await fill();
  const writer = await startWriter(directory.path, 0);
  await writer.lines.next();
  await writer.kill();
  const file = await openFile(path, 'r+');
  await file.write(Buffer.alloc(2_048, 0xab), 0, 2_048, 2 * 4_096);
  await file.close();
  await refuses(/is damaged/);
  assert.deepEqual((await readdir(directory.path)).sort(), ['store.db', 'store.db-wal']);
});

test('a file from an older release, with earlier writes and deletions, opens with the correct keys', async () => {
  const first = await withStore((client) => client.write(put('a', 'new'), put('b', 'x')));
  const database = new DatabaseSync(path);
  const row = database.prepare('INSERT INTO writes VALUES (?, 0, ?, ?, 0, 0, 0)');
  row.run(2, Buffer.from('a'), Buffer.from('old'));
  row.run(3, Buffer.from('c'), Buffer.from('gone'));
  row.run(first + 1n, Buffer.from('c'), null);
  database.close();
  const valuesOf = ({ store }: Recorder): Promise<readonly string[]> =>
    store.run(ALL, REQUEST_MS).then((outcome) => expectResult(outcome, 'range').kvs.map(({ value }) => value));
  await withStore(async (client) => {
    assert.deepEqual(await valuesOf(client), ['new', 'x']);
    await client.write({ type: 'delete', key: 'a' });
  });
  assert.deepEqual(await withStore(valuesOf), ['x']);
});

test('a store in use by another process is refused and left untouched', async () => {
  const writer = await startWriter(directory.path, 0);
  assert.throws(open, /store\.db is in use by another process; stop it/);
  assert.notEqual((await writer.lines.next()).done, true, 'it writes on');
  await writer.kill();
  await withStore(async ({ store }) => expectResult(await store.run(ALL, REQUEST_MS), 'range'));
});

test('a store in use by this process is refused, and stays locked for others', async () => {
  const store = openEmbeddedStore({ dataDir: directory.path });
  assert.throws(open, /already in use by this process/);
  await assert.rejects(startWriter(directory.path, 0), /in use by another process/);
  store.close();
});

test('an unusable data directory is named in the error', async () => {
  await writeFile(path, 'x');
  assert.throws(() => openEmbeddedStore({ dataDir: path }), /cannot be used .*; repair the data directory/);
  await mkdir(join(directory.path, 'sub', 'store.db'), { recursive: true });
  assert.throws(() => openEmbeddedStore({ dataDir: join(directory.path, 'sub') }), /cannot be used/);
});
