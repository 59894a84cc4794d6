import assert from 'node:assert/strict';
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, test } from 'node:test';
import * as fc from 'fast-check';
import { AuditFile } from './file.ts';
import { openAuditLog } from './log.ts';
import type { AuditLogOptions } from './log.ts';
import { formatAuditLines } from './line.ts';
import { AuditError } from './types.ts';
import type { AuditEntry, AuditLog } from './types.ts';
import { mergeAuditResults } from './merge.ts';
import { searchAudit } from './search.ts';

let tempDir = '';
let path = '';
beforeEach(() => {
  tempDir = mkdtempSync(join(tmpdir(), 'xylem-audit-'));
  path = join(tempDir, 'audit.log');
});
afterEach(() => rmSync(tempDir, { recursive: true, force: true }));

const dial = (subject: string): AuditEntry => ({
  kind: 'dial.allowed',
  actor: 'user/alice',
  subject,
  outcome: 'allowed',
  details: { rule: 'databases', bytes: 7 },
});

function opened(changes: Partial<AuditLogOptions> = {}): Promise<AuditLog> {
  const onAlarm = (): void => undefined;
  return openAuditLog({ path, service: 'root-proxy', instance: 'p1', onAlarm, ...changes });
}

async function written(count: number, changes: Partial<AuditLogOptions> = {}): Promise<void> {
  const log = await opened(changes);
  for (let index = 0; index < count; index += 1) log.record(dial(`web-${index}.berlin:80`));
  await log.close();
}

const lines = (): string[] => readFileSync(path, 'utf8').trimEnd().split('\n');
/** Returns the subjects of all lines, oldest first, including rotated files. */
const subjects = (): string[] =>
  [
    ...readdirSync(tempDir)
      .filter((name) => name !== 'audit.log')
      .toSorted(),
    'audit.log',
  ]
    .flatMap((name) => readFileSync(join(tempDir, name), 'utf8').split('\n'))
    .filter((line) => line !== '')
    .map((line) => (JSON.parse(line) as AuditEntry).subject);

test('appends to the same file after a restart, and only its owner can read it', async () => {
  await written(3);
  await written(1);
  assert.equal(lines().length, 4);
  assert.equal(statSync(path).mode & 0o777, 0o600);
  assert.deepEqual(Object.keys(JSON.parse(lines()[0] ?? '')), [
    'time',
    'service',
    'instance',
    'kind',
    'actor',
    'subject',
    'outcome',
    'details',
    'sequence',
    'chain',
  ]);
});

test('a partial line left by a crash is terminated before the next write', async () => {
  await written(3);
  truncateSync(path, statSync(path).size - 20);
  await written(1);
  assert.equal(lines().length, 5);
  assert.throws(() => JSON.parse(lines()[2] ?? ''), SyntaxError);
  assert.equal(JSON.parse(lines()[3] ?? '').kind, 'log.recovered');
  assert.equal(JSON.parse(lines()[4] ?? '').subject, 'web-0.berlin:80');
});

test('rotates a full file, retains the newest rotated files and records the deletion of the others', async () => {
  const log = await opened({ maxFileBytes: 1, maxBytes: 64 });
  for (let index = 0; index < 70; index += 1) await log.commit(dial(`web-${index}.berlin:80`));
  await log.close();
  const removed = subjects().filter((subject) => subject.startsWith(path));
  assert.deepEqual(
    subjects().filter((subject) => !removed.includes(subject)),
    Array.from({ length: 64 }, (_, index) => `web-${index + 6}.berlin:80`),
  );
  assert.deepEqual([new Set(removed).size, removed.filter((file) => existsSync(file))], [6, []]);
});

test('a file that cannot be inspected is not reported as removed', async () => {
  const log = await opened();
  await log.commit(dial('one.berlin:1'));
  rmSync(path);
  symlinkSync(path, path);
  await assert.rejects(log.commit(dial('two.berlin:1')), /cannot check that .* is still in place: ELOOP/);
  await log.close();
});

test('keeps a rotated file until its deletion is on record', async (t) => {
  const rotated = Array.from({ length: 64 }, (_, index) => `${path}.${1_000_000_000_000 + index}`);
  await written(1);
  for (const file of rotated) writeFileSync(file, '');
  const alarmed = Promise.withResolvers<AuditError | undefined>();
  const log = await opened({ maxFileBytes: 1, maxBytes: 64, retryMs: 0, onAlarm: alarmed.resolve });
  const append = t.mock.method(AuditFile.prototype, 'append');
  append.mock.mockImplementationOnce(() => Promise.reject(new Error('no space left on device')), 1);
  await log.commit(dial('one.berlin:1'));
  assert.match((await alarmed.promise)?.message ?? '', /no space left/);
  assert.ok(rotated.every((file) => existsSync(file)));
  await log.commit(dial('two.berlin:1'));
  await log.close();
  assert.deepEqual(subjects().slice(-2), rotated.slice(0, 2));
  assert.deepEqual(
    rotated.filter((file) => !existsSync(file)),
    rotated.slice(0, 2),
  );
});

test('while unwritable, rejects commits, buffers a bounded number of records, raises an alarm and catches up', async () => {
  const alarms: (AuditError | undefined)[] = [];
  const recovered = Promise.withResolvers<void>();
  const log = await opened({
    ringLines: 3,
    retryMs: 5,
    onAlarm: (problem) => {
      alarms.push(problem);
      if (problem === undefined) recovered.resolve();
    },
  });
  await log.commit(dial('before.berlin:1'));
  const own = readFileSync(path);
  appendFileSync(path, 'somebody else\n');
  await assert.rejects(log.commit(dial('refused.berlin:1')), /modified by another process; give each service/);
  assert.equal(log.healthy, false);
  await assert.rejects(log.commit(dial('refused.berlin:2')), AuditError);
  for (let index = 0; index < 5; index += 1) log.record(dial(`kept-${index}.berlin:1`));
  truncateSync(path, own.length);
  await recovered.promise;
  assert.equal(log.healthy, true);
  await log.close();
  const said = lines().map(
    (line) => JSON.parse(line) as { subject: string; kind: string; details: { refused?: number; lines?: number } },
  );
  assert.deepEqual(
    said.slice(0, 5).map(({ subject }) => subject),
    ['before.berlin:1', path, 'kept-0.berlin:1', 'kept-1.berlin:1', 'kept-2.berlin:1'],
  );
  assert.deepEqual([said[1]?.kind, said[1]?.details.refused], ['log.recovered', 2]);
  assert.equal(said.find(({ kind }) => kind === 'log.dropped')?.details.lines, 2);
  assert.equal(alarms.length, 2);
});

test('stays unhealthy until a write succeeds, and never truncates data from another writer', async () => {
  let alarms = 0;
  const log = await opened({ retryMs: 1, onAlarm: () => (alarms += 1) });
  await log.commit(dial('before.berlin:1'));
  appendFileSync(path, 'somebody else\n');
  await assert.rejects(log.commit(dial('refused.berlin:1')), AuditError);
  // Nothing is queued. Wait long enough for several retries.
  const until = performance.now() + 100;
  while (performance.now() < until) {
    assert.equal(log.healthy, false);
    await new Promise((resolve) => setImmediate(resolve));
  }
  assert.equal(alarms, 1);
  assert.match(readFileSync(path, 'utf8'), /somebody else\n$/);
  await log.close();
});

test('two writers on one file never remove lines that the other committed', async () => {
  const [a, b] = [await opened({ retryMs: 1 }), await opened({ retryMs: 1 })];
  const committed: string[] = [];
  for (let index = 0; index < 10; index += 1) {
    for (const [name, log] of [
      ['a', a],
      ['b', b],
    ] as const) {
      const subject = `${name}${index}.berlin:1`;
      await log.commit(dial(subject)).then(
        () => committed.push(subject),
        () => undefined,
      );
      await new Promise((resolve) => setTimeout(resolve, 3));
    }
  }
  assert.equal(a.healthy && b.healthy, false, 'it is noticed');
  await Promise.all([a.close(), b.close()]);
  const text = readFileSync(path, 'utf8');
  assert.ok(committed.length > 0);
  for (const subject of committed) assert.ok(text.includes(subject), `${subject} is gone`);
});

test('keeps appending to a full file and raises an alarm if rotation fails', async () => {
  const alarms: (AuditError | undefined)[] = [];
  // A directory occupies the next rotation name.
  writeFileSync(`${path}.9999999999999`, '');
  mkdirSync(`${path}.10000000000000`);
  const log = await opened({ maxFileBytes: 1, retryMs: 1, onAlarm: (problem) => alarms.push(problem) });
  await log.commit(dial('one.berlin:1'));
  await log.commit(dial('two.berlin:1'));
  await log.close();
  assert.match(alarms[0]?.message ?? '', /^cannot rotate the audit file .*: /);
  assert.equal(lines().length, 2);
});

test('reports a remedy when the file cannot be opened', async () => {
  await assert.rejects(opened({ path: join(tempDir, 'none', 'audit.log') }), /make its directory writable/);
});

test('formats any entry as one bounded, parseable line of printable ASCII', async () => {
  const text = fc.string({ unit: 'binary', maxLength: 2_000 });
  await fc.assert(
    fc.property(text, text, fc.dictionary(text, text, { maxKeys: 40 }), (actor, subject, details) => {
      const entry: AuditEntry = { kind: 'dial.denied', actor, subject, outcome: 'denied', details };
      const line = formatAuditLines(0, { service: 's', instance: 'i' }, entry)[0];
      assert.match(line, /^[\x20-\x7e]+$/);
      assert.ok(line.length <= 65_536);
      assert.equal(typeof JSON.parse(line), 'object');
    }),
  );
});

test('searches newest first across rotated files, without gaps between pages', async () => {
  let atMs = 0;
  await written(500, { maxFileBytes: 10_000, now: () => Math.floor((atMs += 0.3)) });
  const seen: string[] = [];
  let beforeMs = 0n;
  do {
    const answer = await searchAudit('p1', path, {
      words: ['ALICE', 'web-1'],
      beforeMs,
      afterMs: 0n,
      user: '',
      enough: 20,
    });
    assert.ok(answer.lines.length <= 24, `${answer.lines.length} lines`);
    seen.push(...answer.lines.map((line) => /web-\d+/.exec(line)?.[0] ?? ''));
    beforeMs = answer.sinceMs;
  } while (beforeMs > 0n);
  const expected = Array.from({ length: 500 }, (_, index) => `web-${index}`).filter((name) => name.startsWith('web-1'));
  assert.deepEqual(seen, expected.toReversed());
});

test('merges results from several services without gaps or duplicates', async () => {
  const line = (atMs: number, subject: string): string =>
    formatAuditLines(atMs, { service: 'x', instance: 'y' }, dial(subject))[0];
  const [a, b, c, d] = [line(40, 'a'), line(30, 'b'), line(20, 'c'), line(10, 'd')];
  const answers = [
    { lines: [a, c], sinceMs: 20n, silent: ['r1 is away'] },
    { lines: [b, c, d], sinceMs: 0n, silent: ['r1 is away'] },
  ];
  assert.deepEqual(mergeAuditResults(answers, 9), { lines: [a, b, c], sinceMs: 20n, silent: ['r1 is away'] });
  assert.deepEqual(mergeAuditResults(answers, 2), { lines: [a, b], sinceMs: 30n, silent: ['r1 is away'] });
});

test('A52: repeated denials of one actor are counted and do not displace other entries', async () => {
  const log = await opened();
  const denied = { kind: 'request.denied', actor: 'user/mallory', subject: 'x', outcome: 'denied' } as const;
  for (let count = 0; count < 5_000; count += 1) log.record(denied);
  log.record({ ...denied, actor: 'user/alice' });
  log.record({ ...dial('web.berlin:80'), actor: 'user/mallory' });
  await log.close();
  const all = lines().map((line): { actor: string; kind: string; details?: object } => JSON.parse(line));
  const ofMallory = all.filter(({ actor }) => actor === 'user/mallory');
  assert.ok(ofMallory.length < 1_100, `${ofMallory.length} lines`);
  assert.equal(ofMallory.at(-1)?.kind, 'dial.allowed', 'what succeeds is always there');
  assert.ok(all.some(({ actor }) => actor === 'user/alice'));
  assert.ok(all.some(({ kind }) => kind === 'log.dropped'));
});

test('closing records lines that were dropped after the last write', async () => {
  await written(2, { ringLines: 0 });
  const last = JSON.parse(lines().at(-1) ?? '') as AuditEntry;
  assert.deepEqual([last.kind, last.details], ['log.dropped', { lines: 2 }]);
});

test('closing writes queued lines if the file has become writable again', async () => {
  const log = await opened({ retryMs: 60_000 });
  await log.commit(dial('before.berlin:1'));
  const { size } = statSync(path);
  appendFileSync(path, 'somebody else\n');
  await assert.rejects(log.commit(dial('refused.berlin:1')), AuditError);
  log.record(dial('queued.berlin:1'));
  truncateSync(path, size);
  await log.close();
  assert.equal(subjects().at(-1), 'queued.berlin:1');
});
