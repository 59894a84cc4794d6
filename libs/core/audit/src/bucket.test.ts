import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { gunzipSync, gzipSync } from 'node:zlib';
import { Bucket } from '@xylem/net/s3';
import { S3Mock } from '@xylem/testkit';
import { access } from '@xylem/wire/access';
import { searchAuditBucket } from './bucket-search.ts';
import { listRotatedFiles } from './file.ts';
import { parseAuditLine } from './filter.ts';
import { openAuditLog } from './log.ts';
import { mergeAuditResults } from './merge.ts';
import { searchAudit } from './search.ts';
import { AuditUploader } from './uploader.ts';
import { verifyAuditSegments } from './verify-segments.ts';

const START_MS = Date.parse('2026-03-01T22:00:00Z');
const STEP_MS = 600_000;
const NEVER = new AbortController().signal;

/** A root proxy's audit log and a bucket. The clock advances by ten minutes before each line. */
async function setUp(t: TestContext, maxFileBytes = 1_000_000, timeoutMs = 30_000) {
  t.mock.timers.enable({ apis: ['Date'], now: START_MS });
  const directory = mkdtempSync(join(tmpdir(), 'xylem-audit-bucket-'));
  const mock = await S3Mock.start();
  const bucket = new Bucket({ ...mock.options, timeoutMs });
  const writer = { path: join(directory, 'audit'), service: 'root-proxy', instance: 'p1' };
  let committedBytes = (): number => 0;
  let uploader: AuditUploader | undefined;
  const onOpened = (read: () => number) => {
    committedBytes = read;
    return { hasCopyOf: (path: string) => uploader?.hasCopyOf(path) === true };
  };
  const log = await openAuditLog({
    ...writer,
    maxFileBytes,
    maxBytes: 64 * maxFileBytes,
    onOpened,
    onAlarm: () => undefined,
  });
  t.after(async () => {
    await log.close();
    mock.close();
    rmSync(directory, { recursive: true });
  });
  const losses: string[] = [];
  const subjects: string[] = [];
  return {
    ...writer,
    mock,
    log,
    losses,
    /** Returns the subjects of all lines, newest first. */
    subjects,
    newUploader: () =>
      (uploader = new AuditUploader({ ...writer, bucket, committedBytes, onLost: (text) => losses.push(text) })),
    async write(count: number) {
      for (let index = 0; index < count; index += 1) {
        t.mock.timers.tick(STEP_MS);
        subjects.unshift(`user/u${subjects.length}`);
        await log.commit({ kind: 'user.put', actor: 'user/admin', subject: subjects[0] ?? '', outcome: 'done' });
      }
    },
    /** Pages through the bucket, and optionally the local files, three lines at a time. */
    async search(query: Partial<access.SearchAuditRequest> = {}, withLocal = false) {
      const found = { subjects: [] as string[], silent: [] as string[] };
      const request = access.SearchAuditRequest.fromPartial({ ...query, enough: 3 });
      do {
        const local = withLocal ? [await searchAudit('p1', writer.path, request)] : [];
        const page = mergeAuditResults([await searchAuditBucket(bucket, request), ...local], request.enough);
        found.subjects.push(...page.lines.map((line) => parseAuditLine(line).subject));
        found.silent.push(...page.silent);
        request.beforeMs = page.sinceMs;
      } while (request.beforeMs > 0n);
      return found;
    },
    async verify() {
      const download = mkdtempSync(join(directory, 'download-'));
      for (const [key, content] of mock.objects) {
        mkdirSync(dirname(join(download, key)), { recursive: true });
        writeFileSync(join(download, key), content);
      }
      return [...(await verifyAuditSegments(download)).values()].map(({ lines, faults }) => [lines, faults.length]);
    },
  };
}

test('each line is found once across hours, rotations and restarts, and the chain verifies', async (t) => {
  const world = await setUp(t, 2_000);
  for (let round = 0; round < 10; round += 1) {
    await world.write(2);
    await world.newUploader().flush(NEVER);
    assert.deepEqual(await world.search(), { subjects: world.subjects, silent: [] });
  }
  assert.deepEqual(await world.verify(), [[20, 0]]);
  await world.write(1);
  assert.deepEqual((await world.search({}, true)).subjects, world.subjects);
  const period = { afterMs: BigInt(START_MS + 5 * STEP_MS), beforeMs: BigInt(START_MS + 8 * STEP_MS) };
  assert.deepEqual((await world.search(period, true)).subjects, ['user/u6', 'user/u5', 'user/u4']);
  assert.deepEqual((await world.search({ user: 'u1', words: ['changed'] })).subjects, ['user/u1']);
  assert.deepEqual(world.losses, []);
});

test('a lost cursor repeats the upload without duplicating lines', async (t) => {
  const world = await setUp(t);
  await world.write(8);
  await world.newUploader().flush(NEVER);
  rmSync(join(dirname(world.path), '.audit.upload'));
  await world.newUploader().flush(NEVER);
  assert.deepEqual((await world.search()).subjects, world.subjects);
});

test('a finished hour is read as one segment, and an idle log uploads nothing', async (t) => {
  const world = await setUp(t);
  const uploader = world.newUploader();
  for (let line = 0; line < 5; line += 1) await world.write(1).then(() => uploader.flush(NEVER));
  t.mock.timers.tick(STEP_MS);
  await uploader.flush(NEVER);
  world.mock.requests.length = 0;
  await uploader.flush(NEVER);
  assert.deepEqual((await world.search({ user: 'u2' })).subjects, ['user/u2']);
  assert.equal(world.mock.requests.filter((request) => request.endsWith('.gz')).length, 1);
});

test('lines wait on disk while the bucket refuses, and the search says so', async (t) => {
  const world = await setUp(t);
  const uploader = world.newUploader();
  world.mock.fault = { status: 403, code: 'QuotaExceeded' };
  await world.write(2);
  await assert.rejects(uploader.flush(NEVER), /raise its quota/);
  assert.equal(uploader.pendingBytes(), readFileSync(world.path).length);
  const during = await world.search({}, true);
  assert.deepEqual(during.subjects, world.subjects);
  assert.match(during.silent.join(), /cannot list bucket/);
  world.mock.fault = undefined;
  await uploader.flush(NEVER);
  assert.deepEqual([(await world.search()).subjects, uploader.pendingBytes()], [world.subjects, 0]);
});

test('a file that is deleted before its upload is reported, and breaks the chain', async (t) => {
  const world = await setUp(t, 1_000);
  const uploader = world.newUploader();
  await world.write(1);
  await uploader.flush(NEVER);
  await world.write(9);
  rmSync((await listRotatedFiles(world.path))[0] ?? '');
  await uploader.flush(NEVER);
  assert.equal(world.losses.length, 1);
  assert.deepEqual(await world.verify(), [[7, 1]]);
});

test('a damaged segment is reported and the others are still searched', async (t) => {
  const world = await setUp(t);
  await world.write(6);
  await world.newUploader().flush(NEVER);
  world.mock.objects.set([...world.mock.objects.keys()][0] ?? '', Buffer.from('not gzip'));
  const { subjects, silent } = await world.search();
  assert.deepEqual(subjects, ['user/u5']);
  assert.match(silent.join(), /is damaged/);
});

test('a bucket that forbids overwriting receives the hours after one that had a single upload', async (t) => {
  const world = await setUp(t);
  world.mock.isWriteOnce = true;
  for (let hour = 0; hour < 3; hour += 1) {
    await world.write(1);
    await world.newUploader().flush(NEVER);
    t.mock.timers.tick(5 * STEP_MS);
  }
  assert.deepEqual([(await world.search()).subjects, await world.verify()], [world.subjects, [[3, 0]]]);
});

test('uploads that a crash left unconfirmed are accepted if the bucket holds the same lines, and only then', async (t) => {
  const world = await setUp(t);
  world.mock.isWriteOnce = true;
  await world.write(1);
  await world.newUploader().flush(NEVER);
  const cursorPath = join(dirname(world.path), '.audit.upload');
  const cursor = readFileSync(cursorPath);
  await world.write(14);
  await world.newUploader().flush(NEVER);
  // Another release may have compressed the same lines differently.
  for (const [key, content] of world.mock.objects)
    world.mock.objects.set(key, gzipSync(gunzipSync(content), { level: 0 }));
  writeFileSync(cursorPath, cursor);
  await world.write(1);
  await world.newUploader().flush(NEVER);
  assert.deepEqual([(await world.search()).subjects, await world.verify()], [world.subjects, [[16, 0]]]);
  for (const key of world.mock.objects.keys()) world.mock.objects.set(key, gzipSync('forged\n'));
  writeFileSync(cursorPath, cursor);
  await assert.rejects(world.newUploader().flush(NEVER), /already exists with other content/);
});

test('a backlog reaches a bucket that is too slow for a whole segment', async (t) => {
  const world = await setUp(t, 10_000_000, 500);
  world.mock.maxUploadBytes = 100_000;
  const entry = { kind: 'user.put', actor: 'user/admin', outcome: 'done' } as const;
  await Promise.all(
    Array.from({ length: 2_000 }, () => world.log.commit({ ...entry, subject: randomBytes(40).toString('hex') })),
  );
  const uploader = world.newUploader();
  await assert.rejects(uploader.flush(NEVER), /timed out/);
  for (let attempt = 0; attempt < 10 && uploader.pendingBytes() > 0; attempt += 1)
    await uploader.flush(NEVER).catch(() => undefined);
  assert.deepEqual([uploader.pendingBytes(), await world.verify()], [0, [[2_000, 0]]]);
});

test('rotated files are kept beyond the retention until the bucket has them', async (t) => {
  const world = await setUp(t, 1);
  const uploader = world.newUploader();
  world.mock.fault = { status: 403, code: 'QuotaExceeded' };
  await world.write(70);
  await assert.rejects(uploader.flush(NEVER));
  await world.write(2);
  world.mock.fault = undefined;
  await uploader.flush(NEVER);
  assert.deepEqual([(await world.search()).subjects, world.losses], [world.subjects, []]);
  await world.write(1);
  await world.log.close();
  assert.equal((await listRotatedFiles(world.path)).length, 64);
});
