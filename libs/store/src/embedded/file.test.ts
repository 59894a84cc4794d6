import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdir, open as openFile, readFile, readdir, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { afterEach, beforeEach, test } from 'node:test';
import { temporaryFolder } from '../testing/directory.ts';
import { doneOf, put, Recorder, resultOf } from '../testing/recorder.ts';
import { startWriter } from '../testing/writer-process.ts';
import { StoreFileError } from './file-check.ts';
import { openEmbeddedStore } from './store.ts';

const ALL = { type: 'range', key: '', end: '~', revision: 0n, limit: 1_000 } as const;
const REQUEST_MS = 1_000;

let folder: Awaited<ReturnType<typeof temporaryFolder>>;
let path: string;

beforeEach(async () => {
  folder = await temporaryFolder();
  path = join(folder.path, 'store.db');
});

afterEach(() => folder.remove());

/** Opens the store for one visit. */
async function visit<T>(action: (client: Recorder) => Promise<T>): Promise<T> {
  const store = openEmbeddedStore({ dataDir: folder.path });
  try {
    return await action(new Recorder(store));
  } finally {
    store.close();
  }
}

/** A store of many pages. */
async function fill(): Promise<void> {
  await visit(async (client) => {
    for (let index = 0; index < 40; index += 1) await client.write(put(`k${index}`, 'x'.repeat(2_000)));
  });
}

async function contents(): Promise<unknown> {
  const names = (await readdir(folder.path)).sort();
  const digest = createHash('sha256')
    .update(await readFile(path))
    .digest('hex');
  return { names, digest };
}

function open(): unknown {
  return openEmbeddedStore({ dataDir: folder.path });
}

/** Opening fails in one line that names the file and says what to do, and leaves everything as it was. */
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

test('keys and leases outlive the process, and revisions go on above those that a lost time had', async () => {
  const before = await visit(async (client) => {
    const { lease } = resultOf(
      await client.store.run({ type: 'leaseGrant', ttlMs: 100_000 }, REQUEST_MS),
      'leaseGrant',
    );
    const first = await client.write(put('a', '1'));
    await client.write(put('ключ', 'ж'.repeat(50_000), lease));
    await client.write({ type: 'delete', key: 'a' });
    const { kvs } = resultOf(await client.store.run(ALL, REQUEST_MS), 'range');
    return { lease, first, kvs };
  });
  const backup = await readFile(path);
  const lost = await visit((client) => client.write(put('lost', 'x')));
  await writeFile(path, backup);
  await visit(async ({ store }) => {
    const all = doneOf(await store.run(ALL, REQUEST_MS));
    assert.ok(all.header.revision > lost);
    assert.deepEqual(all.result, { type: 'range', kvs: before.kvs, more: false });
    const gone = await store.run({ ...ALL, revision: before.first }, REQUEST_MS);
    assert.equal(gone.status === 'failed' && gone.cause, 'compacted');
    resultOf(await store.run({ type: 'leaseRevoke', lease: before.lease }, REQUEST_MS), 'leaseRevoke');
    assert.deepEqual(resultOf(await store.run(ALL, REQUEST_MS), 'range').kvs, []);
  });
});

test('a file that is not a store is refused', async () => {
  await writeFile(path, 'notes about something else\n'.repeat(100));
  await refuses(/is not a Xylem store; move it away/);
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

test('a file that was cut off is refused', async () => {
  await fill();
  await truncate(path, 3 * 4_096);
  await refuses(/is damaged/);
});

test('a damaged store that was killed while it wrote is refused, its log left in place', async () => {
  await fill();
  const writer = await startWriter(folder.path, 0);
  await writer.lines.next();
  await writer.kill();
  const file = await openFile(path, 'r+');
  await file.write(Buffer.alloc(2_048, 0xab), 0, 2_048, 2 * 4_096);
  await file.close();
  await refuses(/is damaged/);
  assert.deepEqual((await readdir(folder.path)).sort(), ['store.db', 'store.db-wal']);
});

test('a file of an older version, with its earlier writes and deletions, opens with the keys that they lead to', async () => {
  const first = await visit((client) => client.write(put('a', 'new'), put('b', 'x')));
  const database = new DatabaseSync(path);
  const row = database.prepare('INSERT INTO writes VALUES (?, 0, ?, ?, 0, 0, 0)');
  row.run(2, Buffer.from('a'), Buffer.from('old'));
  row.run(3, Buffer.from('c'), Buffer.from('gone'));
  row.run(first + 1n, Buffer.from('c'), null);
  database.close();
  const valuesOf = ({ store }: Recorder): Promise<readonly string[]> =>
    store.run(ALL, REQUEST_MS).then((outcome) => resultOf(outcome, 'range').kvs.map(({ value }) => value));
  await visit(async (client) => {
    assert.deepEqual(await valuesOf(client), ['new', 'x']);
    await client.write({ type: 'delete', key: 'a' });
  });
  assert.deepEqual(await visit(valuesOf), ['x']);
});

test('a store in use by another process is refused, and left to it', async () => {
  const writer = await startWriter(folder.path, 0);
  assert.throws(open, /store\.db is in use by another process; stop it/);
  assert.notEqual((await writer.lines.next()).done, true, 'it writes on');
  await writer.kill();
  await visit(async ({ store }) => resultOf(await store.run(ALL, REQUEST_MS), 'range'));
});

test('a store in use by this process is refused, and stays locked for others', async () => {
  const store = openEmbeddedStore({ dataDir: folder.path });
  assert.throws(open, /in use by this process already/);
  await assert.rejects(startWriter(folder.path, 0), /in use by another process/);
  store.close();
});

test('a folder that cannot be one is named', async () => {
  await writeFile(path, 'x');
  assert.throws(() => openEmbeddedStore({ dataDir: path }), /cannot be used .*; repair the data directory/);
  await mkdir(join(folder.path, 'sub', 'store.db'), { recursive: true });
  assert.throws(() => openEmbeddedStore({ dataDir: join(folder.path, 'sub') }), /cannot be used/);
});
