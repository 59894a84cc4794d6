import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text as readText } from 'node:stream/consumers';
import { describe, test } from 'node:test';
import type { TestContext } from 'node:test';
import { Bucket } from '@xylem/net/s3';
import { S3Mock } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { RecordingArchive } from './archive.ts';
import { RecordingStore } from './recordings.ts';
import { BLOCK_BYTES } from './search-index.ts';
import { searchText } from './search.ts';
import type { SearchableRecordings } from './search.ts';
import { buildGramFilter, formatEvent } from '../../index.ts';
import { RecordingUploader } from './uploader.ts';
import { manifestKey, revisionKey } from './bucket-layout.ts';

const SHELL = { user: 'alice', login: 'root', address: 'web.berlin:22' };
const SIZE = { columns: 80, rows: 24 };
const NEVER = new AbortController().signal;
const ID = '20260301T120000-0000abcd';

async function setUp(t: TestContext, maxBytes = 100_000_000) {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-recordings-'));
  const mock = await S3Mock.start();
  const bucket = new Bucket(mock.options);
  const stores: RecordingStore[] = [];
  const removed: string[] = [];
  const lost: string[] = [];
  t.after(async () => {
    await Promise.all(stores.map((store) => store.close()));
    mock.close();
    rmSync(directory, { recursive: true });
  });
  /** Opens the directory as a newly started root proxy would. */
  const restart = () => {
    const onLost = (detail: string): void => void lost.push(detail);
    const hooks = { onProblem: () => undefined, auditRemoval: async (id: string) => removed.push(id) };
    const store = new RecordingStore({ directory, maxBytes, uploadsTo: bucket.location, onLost, ...hooks });
    stores.push(store);
    return { store, uploader: new RecordingUploader(store, bucket, 'p1') };
  };
  return { directory, mock, removed, lost, restart, archive: new RecordingArchive(bucket) };
}

/** Writes a recording of three blocks without an index. The line "Split Across blocks" spans the first boundary. */
function writeLargeRecording(directory: string): string {
  const header = `${JSON.stringify({ version: 2, timestamp: 1_772_366_400, xylem: SHELL })}\n`;
  const event = (seconds: number, output: string): string => `${JSON.stringify([seconds, 'o', output])}\n`;
  const filler = (bytes: number): string => event(1, `${'.'.repeat(bytes)}\r\n`);
  const content = [
    header + filler(BLOCK_BYTES - header.length - 50) + event(2, 'Split Acr'),
    event(3, 'oss blocks\r\nZÜRICH (a+b)\r\n') + filler(BLOCK_BYTES + 100),
    event(4, `${'x'.repeat(200)} far right\r\n$ no newline`),
  ].join('');
  writeFileSync(join(directory, `${ID}.cast`), content);
  return content;
}

async function find(source: SearchableRecordings, text: string, id = ID): Promise<readonly string[]> {
  const { recordings, isComplete } = await searchText(source, [id], text, NEVER);
  assert.ok(isComplete);
  return recordings.flatMap(({ lines }) => lines.map((line) => `${line.seconds} ${line.text}`));
}

async function assertFindsEverything(source: SearchableRecordings): Promise<void> {
  assert.deepEqual(await find(source, 'split across'), ['3 Split Across blocks']);
  assert.deepEqual(await find(source, 'zürich (A+B)'), ['3 ZÜRICH (a+b)']);
  assert.deepEqual(await find(source, 'far right'), [`4 ${'x'.repeat(39)} far right`]);
  assert.deepEqual(await find(source, '$'), ['4 $ no newline']);
  assert.deepEqual(await find(source, 'absent'), []);
}

async function download(archive: RecordingArchive, id: string): Promise<string> {
  const manifest = await archive.find(id, NEVER);
  assert.ok(manifest);
  return readText(await archive.open(manifest, NEVER));
}

describe('the search index', () => {
  test('is built for existing recordings, and a damaged or unwritable one does not change the results', async (t) => {
    const { directory, restart } = await setUp(t);
    writeLargeRecording(directory);
    await assertFindsEverything(restart().store);
    const path = join(directory, 'index', `${ID}.index`);
    const intact = readFileSync(path);
    truncateSync(path, intact.length - 5);
    await assertFindsEverything(restart().store);
    assert.deepEqual(readFileSync(path), intact);
    const firstFilter = 4 + intact.readUInt32BE();
    writeFileSync(
      path,
      Buffer.from(intact)
        .fill(0, firstFilter, firstFilter + 32_768)
        .fill(0, intact.length - 20),
    );
    await assertFindsEverything(restart().store);
    rmSync(join(directory, 'index'), { recursive: true });
    writeFileSync(join(directory, 'index'), 'not a directory');
    await assertFindsEverything(restart().store);
  });

  test('keeps the hash function of stored filters', () => {
    const bits = [...buildGramFilter(Buffer.from('xylem\n\0')).entries()].filter(([, byte]) => byte !== 0);
    assert.equal(bits.join(' '), '0,16 31,32 33,32 38,64 49,132');
  });
});

describe('recordings in a bucket', () => {
  test('play and are searched without the local files, and filters spare reading their text', async (t) => {
    const { directory, mock, restart, archive } = await setUp(t);
    const content = writeLargeRecording(directory);
    await restart().uploader.flush(NEVER);
    mock.requests.length = 0;
    await restart().uploader.flush(NEVER);
    assert.deepEqual(mock.requests, [], 'a restart does not upload it again');
    rmSync(join(directory, `${ID}.cast`));
    const { recordings, problems } = await archive.catalog();
    assert.deepEqual(
      [recordings.map(({ id, user, isRunning }) => [id, user, isRunning]), problems],
      [[[ID, 'alice', false]], []],
    );
    assert.equal(await download(archive, ID), content);
    await assertFindsEverything(archive);
    mock.requests.length = 0;
    await find(archive, 'something else');
    assert.deepEqual(mock.requests, []);
    await restart().store.list();
    assert.deepEqual(readdirSync(join(directory, 'index')), []);
  });

  for (const isWriteOnce of [false, true])
    test(`are uploaded while the shell is open, ${isWriteOnce ? 'without' : 'with'} overwriting`, async (t) => {
      const { mock, restart, archive } = await setUp(t);
      mock.isWriteOnce = isWriteOnce;
      const { store, uploader } = restart();
      const recording = await store.start(SHELL, SIZE);
      const id = (await store.list())[0]?.id ?? '';
      for (const output of ['first\r\n', 'second']) {
        recording.append(formatEvent(0, 'o', output));
        const isWritten = (): boolean =>
          readFileSync(store.pathOf(id), 'utf8').includes(output.trim()) &&
          recording.extent.bytes === statSync(store.pathOf(id)).size;
        await eventually(isWritten);
        await uploader.flush(NEVER);
        assert.equal(await download(archive, id), readFileSync(store.pathOf(id), 'utf8'));
      }
      assert.equal((await archive.catalog()).recordings[0]?.isRunning, true);
      for (const source of [archive, store]) assert.match((await find(source, 'SECOND', id)).join(), / second$/);
      await recording.end();
      await uploader.flush(NEVER);
      assert.equal((await archive.catalog()).recordings[0]?.isRunning, false);
      assert.equal(await download(archive, id), readFileSync(store.pathOf(id), 'utf8'));
    });

  test('are complete if only a later revision of their manifest has the final segment', async (t) => {
    const { mock, archive } = await setUp(t);
    const bucket = new Bucket(mock.options);
    const part = { ...SHELL, id: ID, partOf: ID, proxy: 'p1', startedAtMs: 0, durationMs: 0 };
    const [first, last] = [
      { ...part, bytes: 1, isRunning: true, lacksEnd: true },
      { ...part, bytes: 2, isRunning: false },
    ];
    await bucket.put(manifestKey(ID), Buffer.from(JSON.stringify(first)), NEVER);
    await bucket.put(revisionKey(last), Buffer.from(JSON.stringify(last)), NEVER);
    const { bytes, lacksEnd } = await archive.find(ID, NEVER);
    assert.deepEqual([bytes, lacksEnd], [2, undefined]);
  });

  test('wait in a bounded spool, from which only uploaded ones are deleted', async (t) => {
    const { mock, removed, restart, archive } = await setUp(t, 100_000);
    const { store, uploader } = restart();
    const record = async (user: string): Promise<Error | undefined> => {
      const recording = await store.start({ ...SHELL, user }, SIZE);
      recording.append(formatEvent(0, 'o', 'x'.repeat(user === 'uploaded' ? 20_000 : 22_000)));
      await recording.end();
      return recording.drained();
    };
    await record('uploaded');
    await uploader.flush(NEVER);
    mock.fault = { status: 507, code: 'InsufficientStorage' };
    for (const user of ['a', 'b', 'c', 'd']) await record(user);
    await assert.rejects(uploader.flush(NEVER), /free space in the bucket/);
    assert.deepEqual([(await store.list()).map(({ user }) => user), removed.length], [['d', 'c', 'b', 'a'], 1]);
    assert.ok(uploader.pendingBytes() > 88_000 && uploader.pendingBytes() <= 100_000);
    assert.match((await archive.catalog()).problems.join(), /cannot list bucket/);
    assert.match(String(await record('e')), /not in the bucket yet; fix the uploads/);
    await assert.rejects(record('f'), /cannot record: .*not in the bucket yet/);
    assert.equal(removed.length, 1);
    mock.fault = undefined;
    await uploader.flush(NEVER);
    assert.deepEqual([(await archive.catalog()).recordings.length, uploader.pendingBytes()], [6, 0]);
    assert.deepEqual([await record('f'), store.problem], [undefined, undefined]);
  });

  test('that another program deleted before their upload are reported once, and hold up no others', async (t) => {
    const { lost, restart, archive } = await setUp(t);
    const { store, uploader } = restart();
    for (let shell = 0; shell < 10; shell += 1) await (await store.start(SHELL, SIZE)).end();
    const [oldest, ...deleted] = (await store.list()).map(({ id }) => id).toReversed();
    for (const id of deleted) rmSync(store.pathOf(id));
    await assert.rejects(uploader.flush(NEVER), { code: 'ENOENT' });
    await uploader.flush(NEVER);
    assert.deepEqual(
      [(await archive.catalog()).recordings.map(({ id }) => id), uploader.pendingBytes()],
      [[oldest], 0],
    );
    assert.deepEqual(
      lost.map((detail) => /^recording (\S+) of alice/.exec(detail)?.[1]),
      deleted,
    );
  });

  test('are completed after a crash at any upload to a bucket that forbids overwriting', async (t) => {
    const { directory, mock, restart, archive } = await setUp(t);
    mock.isWriteOnce = true;
    const content = writeLargeRecording(directory);
    await restart().uploader.flush(NEVER);
    const uploads = [...mock.objects];
    for (let done = 1; done <= uploads.length; done += 1) {
      mock.objects.clear();
      for (const [key, object] of uploads.slice(0, done)) mock.objects.set(key, object);
      rmSync(join(directory, 'index', `${ID}.uploaded`));
      await restart().uploader.flush(NEVER);
      const { recordings, problems } = await archive.catalog();
      assert.deepEqual([recordings.map(({ indexBlocks }) => indexBlocks), problems], [[3], []]);
      assert.equal(await download(archive, ID), content);
    }
    await assertFindsEverything(archive);
    // Release 0.3 reports any other object in the catalog as invalid.
    assert.equal([...mock.objects.keys()].filter((key) => key.startsWith('recordings/catalog/')).length, 1);
  });

  test('report missing segments and invalid manifests', async (t) => {
    const { directory, mock, restart, archive } = await setUp(t);
    writeLargeRecording(directory);
    await restart().uploader.flush(NEVER);
    mock.objects.delete(`recordings/data/${ID}/0-${BLOCK_BYTES}.cast.gz`);
    mock.objects.delete(`recordings/index/${ID}/filters-0`);
    mock.objects.set('recordings/catalog/other.json', Buffer.from('{'));
    await assert.rejects(download(archive, ID), /is missing from the bucket/);
    assert.match((await archive.catalog()).problems.join(), /1 objects .* are not valid recording metadata/);
    assert.equal((await searchText(archive, [ID], 'split', NEVER)).isComplete, false);
  });
});
