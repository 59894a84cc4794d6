import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { Bucket } from '@xylem/net/s3';
import { createRecordingId, openRecording, readWholeFile, Recorder } from '../../index.ts';
import { groupRecordingFiles } from '../../view.ts';
import { S3Mock } from '@xylem/testkit';
import { Credentials, DOMAIN } from '@xylem/root-proxy/testing/credentials';
import { openLonePlayback } from '../testing/playback.ts';
import { NO_FILTER } from './filter.ts';
import { RecordingIntake } from '../storage/intake.ts';
import { RecordingStore } from '../storage/recordings.ts';
import { RecordingUploader } from '../storage/uploader.ts';

const SHELL = { user: 'bob', login: 'deploy', address: 'web.berlin:22' };
const SIZE = { columns: 80, rows: 24 };
const RECIPIENT = 'age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p';
const credentials = await Credentials.create();
const agent = await credentials.material({ kind: 'agent', leaf: 'berlin', agent: 'a1' });

async function setUp(t: TestContext) {
  const [directory, mock] = [mkdtempSync(join(tmpdir(), 'xylem-recordings-')), await S3Mock.start()];
  const bucket = new Bucket(mock.options);
  const [p1, p2] = await Promise.all(
    ['p1', 'p2'].map(async (proxy) => {
      const hooks = { onProblem: () => undefined, auditRemoval: async (id: string) => assert.fail(id) };
      const store = new RecordingStore({ directory: join(directory, proxy), maxBytes: 1e6, ...hooks });
      const own = await credentials.material({ kind: 'proxy', proxy });
      return { store, intake: new RecordingIntake({ store, own: () => own, onLost: assert.ifError }) };
    }),
  );
  t.after(async () => {
    for (const { intake, store } of [p1, p2]) await intake.close().then(() => store.close());
    mock.close();
    rmSync(directory, { recursive: true });
  });
  const opened: string[] = [];
  const { cluster } = openLonePlayback({
    proxy: 'p2',
    recordings: p2.store,
    bucket,
    authorizer: { mayAudit: () => false },
    peers: { names: () => ['p1'], get: () => undefined },
    onOpened: (_viewer, { id }) => opened.push(id),
  });
  const viewer = { user: 'bob', userId: undefined, userCreatedAtMs: 0, source: '' };
  /** Reads a recording at p2, while p1 does not respond. */
  const read = async (id = '') => {
    const listing = await cluster.list(viewer, { ...NO_FILTER, id });
    const { verdict, events, ...rest } = await openRecording(
      groupRecordingFiles(listing.files)[0],
      {
        ...listing,
        read: (file) => readWholeFile(file, (holder, offset) => cluster.read(viewer, holder, file.id, offset)),
        fetchTrust: async () => ({ domain: DOMAIN, trust: credentials.authority.ca, rootProxies: [] }),
      },
      [],
    );
    return { ...rest, ...verdict, output: events.flatMap(([, code, data]) => (code === 'o' ? data : [])).join('') };
  };
  return { p1, p2, bucket, cluster, viewer, opened, read };
}

test('a recording whose first root proxy is lost plays whole once that part is in the bucket', async (t) => {
  const { p1, p2, bucket, cluster, viewer, opened, read } = await setUp(t);
  const header = { ...SHELL, id: createRecordingId(Date.now()), startedAtMs: Date.now() };
  let { intake } = p1;
  const store = (batch: Parameters<RecordingIntake['append']>[1]) => intake.append('berlin/a1', batch);
  const recorder = new Recorder({ header, own: () => agent, recipients: () => [], onLost: assert.ifError, store });
  recorder.output(Buffer.from('before '));
  await recorder.drained();
  ({ intake } = p2);
  recorder.output(Buffer.from('after'));
  await recorder.end();

  const partial = await read(header.id);
  assert.deepEqual([partial.status, partial.output], ['incomplete', 'after']);
  assert.match(partial.summary, /root proxy p1 did not respond/);
  await new RecordingUploader(p1.store, bucket, 'p1').flush(t.signal);
  assert.partialDeepStrictEqual(await read(header.id), { status: 'verified', output: 'before after' });
  assert.deepEqual(new Set(opened), new Set([header.id]));

  const { files } = await cluster.list(viewer, { ...NO_FILTER, id: header.id });
  assert.equal(files.length, 2);
  for (const differentUser of [{ user: 'eve' }, { userCreatedAtMs: Date.now() + 1_000 }]) {
    const other = { ...viewer, ...differentUser };
    assert.deepEqual((await cluster.list(other, { ...NO_FILTER, id: header.id }, 'after')).files, []);
    for (const { id, proxy, isArchived } of files)
      await assert.rejects(cluster.read(other, isArchived ? '' : proxy, id, 0n), /not found/);
  }
});

for (const [recipients, expected] of [
  [[], { status: 'verified', signedBy: 'proxy/p2', output: 'hello', encryptedSegments: 0 }],
  [[RECIPIENT], { status: 'verified', signedBy: 'proxy/p2', output: '', encryptedSegments: 2 }],
] as const)
  test(`a session of the gateway with ${recipients.length} recipients is ${expected.status}`, async (t) => {
    const { p2, read } = await setUp(t);
    const recording = await p2.intake.start(SHELL, { columns: 132, rows: 43 }, () => recipients);
    recording.output(Buffer.from('hello'));
    await recording.end();
    assert.partialDeepStrictEqual(await read(), expected);
    const [{ id, partOf, isEncrypted = false }, ...others] = await p2.store.list();
    assert.deepEqual([partOf, isEncrypted, others], [recording.id, recipients.length > 0, []]);
    assert.match(readFileSync(p2.store.pathOf(id), 'utf8'), /^{"version":2,"width":132,"height":43,/);
  });

test("A184: a site's agents are refused at its quota, and other sites and the gateway still record", async (t) => {
  const { intake, store } = (await setUp(t)).p2;
  const send = (source: string, user: string) =>
    intake.append(source, {
      header: { ...SHELL, user, id: createRecordingId(Date.now()), startedAtMs: Date.now() },
      firstSequence: 0,
      segments: [Buffer.from(`[0,"o","${'x'.repeat(110_000)}"]\n`)],
      isLast: true,
    });
  for (const name of ['a', 'b', 'c', 'd']) await send(`berlin/${name}`, name);
  await assert.rejects(send('berlin/e', 'e'), /site berlin have used up its recording quota/);
  await send('paris/a', 'a');
  await (await intake.start(SHELL, SIZE, () => [])).end();
  assert.equal(store.problem, undefined);
});

test("an agent's recording is running while it repeats a segment, and no longer after three silent minutes", async (t) => {
  const { intake, store } = (await setUp(t)).p2;
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const header = { ...SHELL, id: createRecordingId(Date.now()), startedAtMs: Date.now() };
  const batch = { header, firstSequence: 0, segments: [Buffer.from('[0,"o","x"]\n')], isLast: false };
  await intake.append('berlin/a1', batch);
  const [{ bytes }] = await store.list();
  await intake.append('berlin/a1', batch);
  assert.partialDeepStrictEqual(await store.list(), [{ bytes, isRunning: true }]);
  t.mock.timers.tick(180_000);
  t.mock.timers.reset();
  await setImmediate();
  assert.partialDeepStrictEqual(await store.list(), [{ bytes, isRunning: false }]);
});
