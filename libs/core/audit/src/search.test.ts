import assert from 'node:assert/strict';
import {
  appendFileSync,
  existsSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { access } from '@xylem/wire/access';
import { searchEvents } from './event-search.ts';
import { END_OF_TIME_MS, findAuditIndex, indexAuditLog, openForReading } from './file-index.ts';
import { auditLineTime, createAuditMatcher, findRequiredText, parseAuditLine } from './filter.ts';
import { formatAuditLines } from './line.ts';
import { MergedSearch } from './merge.ts';
import { searchAudit } from './search.ts';
import type { AuditEntry } from './types.ts';
import { formatAuditSentence } from './wording.ts';

const HOUR_MS = 3_600_000;
const START_MS = Date.parse('2026-01-01T00:00Z');
const PADDING = { a: 'x'.repeat(250), b: 'x'.repeat(250), c: 'x'.repeat(250) };
const at = (hour: number): bigint => BigInt(START_MS + hour * HOUR_MS);
const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, index) => from + index);

/** Returns a line of about 1 kB. */
function line(hour: number, more: Partial<AuditEntry> = {}): string {
  const entry = { kind: 'dial.allowed', actor: 'user/ann', subject: 'web', outcome: 'done', details: PADDING } as const;
  return formatAuditLines(Number(at(hour)), { service: 's', instance: 'i' }, { ...entry, ...more })[0];
}

/** Writes a log whose last file is the current one, and returns its path. */
function writeLog(t: TestContext, ...files: (readonly string[])[]): string {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-audit-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'audit');
  for (const [index, lines] of files.entries())
    writeFileSync(index === files.length - 1 ? path : `${path}.${START_MS + index}`, `${lines.join('\n')}\n`);
  return path;
}

/** Searches logs together, as a root proxy and its client do. */
async function find(paths: readonly string[], query: Partial<access.SearchAuditRequest> = {}, enough = 4_000) {
  const merged = new MergedSearch();
  const found = { lines: [] as string[], gaps: new Set<string>() };
  const search = async (request: access.SearchAuditRequest) => {
    const sources = paths.map((path) => [path, () => searchAudit('p1', path, request)] as const);
    return { ...(await merged.search(request, sources)), isComplete: false };
  };
  const source = { search, onProblem: (gap: string) => void found.gaps.add(gap) };
  const pages = searchEvents(source, access.SearchAuditRequest.fromPartial(query), enough);
  for (;;) {
    const { value, done } = await pages.next();
    found.lines.push(...value);
    if (done === true) return found;
  }
}

async function mockFiles(t: TestContext, path: string, method: 'read' | 'stat', replacement?: () => unknown) {
  const handle = await openForReading(path);
  await handle.close();
  return t.mock.method(Object.getPrototypeOf(handle), method, replacement).mock;
}

/** Returns a function that tells how many bytes have been read from files since it was last called. */
async function countReads(t: TestContext, path: string): Promise<() => number> {
  const mock = await mockFiles(t, path, 'read');
  return () => {
    const bytes = mock.calls.reduce((sum, call) => sum + call.arguments[2], 0);
    mock.resetCalls();
    return bytes;
  };
}

test('every line is found once and in order of time, however the clock has stepped', async (t) => {
  const hours = [
    [...range(500, 700), ...range(0, 100)],
    [...range(90_000, 90_003), ...range(100, 300)],
    [...range(700, 900).reverse(), ...range(300, 500)],
  ];
  const files = hours.map((ofFile) => ofFile.map((hour) => line(hour, { actor: `user/u${hour % 7}` })));
  const path = writeLog(t, ...files);
  for (const query of [
    {},
    { afterMs: at(550), beforeMs: at(560) },
    { afterMs: at(600) },
    { beforeMs: at(50) },
    { user: 'U3' },
    { words: ['connected', 'u5'], afterMs: at(250) },
  ]) {
    const matches = createAuditMatcher(access.SearchAuditRequest.fromPartial(query));
    const expected = files.flat().filter(matches);
    expected.sort((a, b) => auditLineTime(b) - auditLineTime(a));
    assert.ok(expected.length > 0);
    assert.deepEqual(await find([path], query, 70), { lines: expected, gaps: new Set() });
  }
});

test('an export reads each log once, and a narrow search reads only what can match', async (t) => {
  const dense = [range(0, 2_000), range(2_000, 4_000)].map((hours) => hours.map((hour) => line(hour)));
  const sparse = range(0, 1_000).map((index) => line(4 * index, { actor: 'user/bob' }));
  const paths = [writeLog(t, ...dense), writeLog(t, sparse)];
  await Promise.all(paths.map(indexAuditLog));
  const takeReadBytes = await countReads(t, paths[0]);
  const { lines } = await find(paths);
  assert.equal(lines.length, 5_000);
  assert.ok(takeReadBytes() < 1.15 * lines.join('\n').length);
  assert.equal((await find([paths[0]], { afterMs: at(100), beforeMs: at(124) })).lines.length, 24);
  assert.ok(takeReadBytes() < 150_000);
  assert.equal((await find([paths[0]], { afterMs: at(3_990) })).lines.length, 10);
  assert.ok(takeReadBytes() < 150_000);
  assert.deepEqual([(await find([paths[0]], { user: 'bob' })).lines, takeReadBytes()], [[], 0]);
});

test('a page neither skips nor splits the lines of one moment', async (t) => {
  const [last, crowd] = [line(3), range(0, 200).map((index) => line(1, { subject: `web${index}` }))];
  assert.deepEqual((await find([writeLog(t, [line(2), last], [])], { afterMs: at(3) })).lines, [last]);
  assert.equal((await find([writeLog(t, crowd)], {}, 10)).lines.length, 200);
});

test('a list of users is trusted only if it is complete, also after the file has grown', async (t) => {
  const [filler, bob] = [Array(600).fill(line(1)), line(2, { actor: 'user/bob' })];
  // With ann and bob, the file names 10,000 users or more. Bob is read after the list has filled up.
  for (const others of [9_998, 9_999, 10_000]) {
    const path = writeLog(t, [...range(0, others).map((index) => `{"user":"u${index}"}`), ...filler, bob, ...filler]);
    for (const added of ['', `${line(3)}\n`]) {
      appendFileSync(path, added);
      assert.deepEqual((await find([path], { user: 'bob' })).lines, [bob]);
      assert.equal((await indexAuditLog(path)).files[0].users !== undefined, others === 9_998);
    }
  }
});

test('a search with few matches reads large pieces, each once, and closes its files', async (t) => {
  const path = writeLog(
    t,
    range(0, 1_200).map((hour) => line(hour)),
  );
  const [reads, stats] = [await mockFiles(t, path, 'read'), await mockFiles(t, path, 'stat')];
  for (const read of [() => indexAuditLog(path), () => find([path], { words: ['absent'] })]) {
    await read();
    const sizes = reads.calls.map((call) => call.arguments[2]).filter((bytes) => bytes > 100);
    assert.equal(sizes.reduce((sum, bytes) => sum + bytes) >> 12, readFileSync(path).length >> 12);
    assert.ok(sizes.length <= 4 && Math.max(...sizes) <= 512 * 1024, sizes.join());
    reads.resetCalls();
  }
  assert.deepEqual(
    stats.calls.map((call) => call.this.fd),
    [-1, -1],
  );
});

test('a search asks to be repeated if a file has moved since it was indexed, or if the index is slow', async (t) => {
  const path = writeLog(t, [line(1)]);
  const search = () => searchAudit('p1', path, access.SearchAuditRequest.fromPartial({ beforeMs: at(9), enough: 9 }));
  const fail = (code: string) => () => Promise.reject(Object.assign(new Error(code), { code }));
  const again = { lines: [], sinceMs: at(9), silent: [] };
  await indexAuditLog(path);
  for (const [stat, expected] of [
    [() => ({ ino: -1 }), again],
    [fail('ENOENT'), again],
    [fail('EIO'), { lines: [], sinceMs: 0n, silent: [`p1: cannot read ${path}: EIO`] }],
  ] as const) {
    const mock = await mockFiles(t, path, 'stat', stat);
    assert.deepEqual(await search(), expected);
    mock.restore();
  }
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const slow = search();
  t.mock.timers.tick(3_000);
  assert.deepEqual(await slow, again);
  await indexAuditLog(path);
});

test('the times of a block include every line that a search could find in it', async (t) => {
  const [ms, END] = [(hour: number) => Number(at(hour)), END_OF_TIME_MS];
  const timed = (time: string, more = '') => `{"time":"${time.padEnd(24)}"${more}}`;
  const event = (hour: number, kind: AuditEntry['kind'], details = {}, actor = 'user/ann') =>
    line(hour, { kind, actor, details: { session: 's1', ...details } });
  const [dial, recording] = [event(2, 'dial.allowed'), event(5, 'recording.started')];
  const nextBlock = Array(80).fill(line(4, { kind: 'user.put' }));
  const late = line(1, { details: { resumed: true, occurredAt: new Date(ms(0)).toISOString() } });
  for (const [lines, oldestMs, newestMs, occurredMs, begunMs] of [
    [['damaged'], 0, -1, END, 0],
    [['damaged', dial], ms(2), ms(2), END, ms(2)],
    [[`{"sequence":12,${dial.slice(1)}`], ms(2), ms(2), END, ms(2)],
    [[timed('2026-13-01T00:00:00.000Z')], 0, END - 1, END, 0],
    [[timed('+002026-01-01T00:00:00Z', `,"occurredAt":"${'?'.repeat(24)}"`)], 0, END - 1, 0, 0],
    [[late, ...nextBlock], ms(4), ms(4), END, ms(4)],
    [[line(0), dial, ...nextBlock, recording], ms(4), ms(5), END, ms(2)],
    [[event(2, 'dial.allowed', {}, 'user/bob'), ...nextBlock, recording], ms(4), ms(5), END, 0],
    [[event(2, 'dial.allowed', { resumed: true }), ...nextBlock, recording], ms(4), ms(5), END, 0],
    [[dial, line(5, { kind: 'recording.started' })], ms(2), ms(5), END, 0],
  ] as const) {
    const { files } = await indexAuditLog(writeLog(t, lines));
    assert.deepEqual(files[0].blocks.at(-1).slice(2), [oldestMs, newestMs, occurredMs, begunMs], lines[0]);
  }
});

test('only the end of a file is indexed again as it grows and is rotated, and only a rotation is saved', async (t) => {
  const chained = (hour: number) => line(hour).replace(/\}$/, `,"sequence":${hour},"chain":"${hour}"}`);
  const path = writeLog(t, range(10, 610).map(chained));
  await indexAuditLog(path);
  const takeReadBytes = await countReads(t, path);
  const rotate = () => {
    appendFileSync(path, `${chained(611)}\n`);
    renameSync(path, `${path}.${START_MS}`);
  };
  for (const grow of [
    () => appendFileSync(path, chained(610).slice(0, 20)),
    () => appendFileSync(path, `${chained(610).slice(20)}\n`),
    rotate,
  ]) {
    grow();
    const { files, problems } = await indexAuditLog(path);
    const [{ blocks, size, isContinuation, path: name }, bytes] = [files[0], takeReadBytes()];
    assert.deepEqual([problems, isContinuation, existsSync(findAuditIndex(path))], [[], true, grow === rotate]);
    assert.ok(bytes < 70_000, `${bytes} bytes`);
    const text = readFileSync(name, 'latin1');
    assert.deepEqual([0, ...blocks.map(([, end]) => end)], [...blocks.map(([start]) => start), size]);
    assert.ok(blocks.every(([start]) => text.startsWith('{"time"', start)));
  }
});

test('a file that is rewritten with the same size is indexed again', async (t) => {
  const write = (actor: string) => range(0, 100).map((hour) => `${line(hour).slice(0, -1)},"of":"${actor}"}`);
  const path = writeLog(t, write('bob'));
  await indexAuditLog(path);
  writeFileSync(path, `${write('cid').join('\n')}\n`);
  utimesSync(path, 1, 1);
  assert.equal((await indexAuditLog(path)).files[0].users, '"ann"cid"');
});

test('a log is complete if its oldest file begins a hash chain or has none', async (t) => {
  const chained = (sequence: number) => line(10).replace(/\}$/, `,"sequence":${sequence},"chain":"0"}`);
  for (const lines of [[], range(1, 601).map(chained), [line(10), chained(2)]]) {
    const path = writeLog(t, lines, [chained(700)], [chained(701)]);
    if (lines.length === 0) writeFileSync(`${path}.${START_MS}`, '');
    assert.deepEqual((await find([path], { beforeMs: at(9) })).gaps, new Set());
  }
});

test('a log that is missing is reported, but not a rotated file that has just expired', async (t) => {
  const path = writeLog(t, []);
  rmSync(path);
  symlinkSync('expired', `${path}.${START_MS}`);
  assert.match([...(await find([path])).gaps].join('\n'), /^p1: cannot read .*audit: .*$/);
  const { lines, silent } = await searchAudit('p1', undefined, access.SearchAuditRequest.fromPartial({}));
  assert.deepEqual([lines, silent], [[], ['p1 has no audit file, because its audit.enabled is false']]);
});

test('a search for sessions skips later blocks, unless they can belong to a session that began earlier', async (t) => {
  const dial = (hour: number, details = {}, kind: AuditEntry['kind'] = 'dial.allowed'): string =>
    line(hour, { kind, details: { session: `s${hour}`, ...details } });
  const query = { sessionsOnly: true, startedBeforeMs: at(10) };
  for (const [later, isRead] of [
    [[dial(20), dial(21, { durationMs: HOUR_MS }, 'dial.closed')], false],
    [[dial(20), dial(20, {}, 'recording.started')], false],
    [[dial(20, { durationMs: 15 * HOUR_MS }, 'dial.closed')], true],
    [[dial(20, { resumed: true })], true],
    [[dial(20), dial(21, {}, 'recording.started')], true],
    [[line(20)], true],
  ] as const) {
    const { lines } = await find([writeLog(t, [dial(5)], later)], query);
    assert.deepEqual(lines, isRead ? [later.at(-1), dial(5)] : [dial(5)]);
  }
});

test('the index follows growth, rotation and rewriting', async (t) => {
  const lines = range(0, 200).map((hour) => line(hour));
  const path = writeLog(t, lines);
  const count = async (user: string): Promise<number> => (await find([path], { user })).lines.length;
  assert.equal(await count('bob'), 0);
  appendFileSync(path, `${line(5, { actor: 'user/bob' })}\n`);
  assert.equal(await count('bob'), 1);
  renameSync(path, `${path}.${START_MS}`);
  writeFileSync(path, `${line(6, { details: { requester: 'bob' } })}\n`);
  assert.deepEqual([await count('bob'), await count('ann')], [2, 201]);
  writeFileSync(`${path}.${START_MS}`, [line(7, { actor: 'user/cid' }), ...lines].join('\n'));
  assert.deepEqual([await count('bob'), await count('cid')], [1, 1]);
});

test('the next process uses the saved index, and rebuilds a damaged one', async (t) => {
  const lines = range(0, 500).map((hour) => line(hour));
  const path = writeLog(t, lines, [line(500)]);
  await indexAuditLog(path);
  const takeReadBytes = await countReads(t, path);
  for (const isDamaged of [false, true]) {
    // The same directory under a new name is unknown to this process.
    const alias = join(writeLog(t, []), '..', 'alias');
    symlinkSync(dirname(path), alias, 'junction');
    if (isDamaged) appendFileSync(findAuditIndex(path), ']');
    assert.equal((await find([join(alias, 'audit')], { beforeMs: at(3) })).lines.length, 3);
    assert.equal(takeReadBytes() > 400_000, isDamaged);
  }
});

test('an event that an agent delivered late is found in the period in which it occurred', async (t) => {
  const reported = (hour: number, occurred: number): string =>
    line(hour, { details: { reportedBy: 'berlin/a', occurredAt: new Date(Number(at(occurred))).toISOString() } });
  const path = writeLog(t, [line(12), reported(30, 5), reported(31, 15), reported(32, 32), line(33)]);
  assert.deepEqual((await find([path], { afterMs: at(10), beforeMs: at(20) })).lines, [reported(31, 15), line(12)]);
});

test('a search names a file that it cannot read, and a period that has been deleted', async (t) => {
  const continued = line(10).replace(/\}$/, ',"sequence":7,"chain":"0"}');
  const path = writeLog(t, [continued], [line(20)]);
  for (const [query, isGap] of [
    [{}, false],
    [{ afterMs: at(10) }, false],
    [{ afterMs: at(9) }, true],
    [{ beforeMs: at(9) }, true],
  ] as const) {
    const gaps = isGap ? ['p1 lacks its events from before 2026-01-01T10:00:00.000Z'] : [];
    assert.deepEqual([...(await find([path], query)).gaps], gaps);
  }
  const early = access.SearchAuditRequest.fromPartial({ afterMs: at(9), enough: 9 });
  assert.deepEqual((await searchAudit('p1', path, early, true)).silent, []);
  symlinkSync(path, `${path}.${START_MS + 5}`);
  const { lines, gaps } = await find([path]);
  assert.equal(lines.length, 2);
  assert.match([...gaps].join(), /^p1: cannot read .*audit\.\d+: /);
});

test('a search names a loss of events in its period, also after the file has grown', async (t) => {
  const dropped = line(100, { kind: 'log.dropped', outcome: 'failed', details: { lines: 3 } });
  const path = writeLog(t, [...range(0, 90).map((hour) => line(hour)), line(100), dropped]);
  for (const hours of [[], [101], range(102, 200), [200]]) {
    appendFileSync(path, hours.map((hour) => `${line(hour)}\n`).join(''));
    for (const [query, isLost] of [
      [{}, false],
      [{ afterMs: at(1) }, true],
      [{ afterMs: at(92), beforeMs: at(93) }, true],
      [{ afterMs: at(1), beforeMs: at(89) }, false],
      [{ afterMs: at(100) }, false],
    ] as const) {
      const gaps = isLost ? ['p1 lost some events before 2026-01-05T04:00:00.000Z'] : [];
      assert.deepEqual([...(await find([path], query)).gaps], gaps);
    }
  }
});

test('a word of a description is never required in the JSON of its line', () => {
  for (const more of [
    { kind: 'user.logout', outcome: 'failed', details: { delegation: 'd' } },
    { kind: 'user.logout', details: { delegation: 'd', delegate: 'ci' } },
    { kind: 'identity.refused', actor: 'leaf/a/agent/b', subject: 'leaf/a/agent/b' },
    { kind: 'access.expired', details: { wasApproved: false } },
    { kind: 'access.approved', details: { requester: 'bob' } },
    { details: { resumed: true, publishedKey: 'k' } },
    { details: { delegate: 'ci' } },
    { outcome: 'allowed' },
    { kind: 'user.put', details: { password: 'set', effect: 'changed' } },
    { kind: 'labels.changed', details: { before: '', after: 'a=b' } },
    { kind: 'access.approved', details: { request: 'r1', extends: 'r0', reason: 'outage' } },
    { kind: 'database.login', details: { roles: 'reader', reportedBy: 'a/b', occurredAt: '2020-01-01T00:00:00Z' } },
    { kind: 'request.denied', outcome: 'denied', details: { repeats: 2, from: 'then' } },
  ] as const) {
    const text = line(0, more);
    for (const word of formatAuditSentence(parseAuditLine(text)).split(/[ ()]+/)) {
      const required = findRequiredText(access.SearchAuditRequest.fromPartial({ words: [word] }));
      assert.ok(required?.test(text) ?? true, word);
    }
  }
});

test('the index finds the users whom a change affects, also if they were too many to list', async (t) => {
  for (const [affected, found] of [
    ['user/carol', 1],
    ['user/*', 1],
    ['user/caroline', 0],
  ] as const) {
    const path = writeLog(t, [line(1, { kind: 'policy.set', affected: [affected] }), line(2)]);
    assert.equal((await find([path], { user: 'carol' })).lines.length, found, affected);
  }
});

test('a filtered search of a period with summarized visitors is incomplete', async (t) => {
  const path = writeLog(t, [line(1), line(3, { kind: 'log.summarized', actor: 'root-proxy', details: {} }), line(5)]);
  const words = ['192.0.2.1'];
  for (const [query, hasGap] of [
    [{ words }, true],
    [{ words, afterMs: at(4) }, false],
    [{ words, afterMs: at(3) }, true],
    [{ words, beforeMs: at(3) }, false],
    [{ words: ['log.summarized'] }, false],
    [{}, false],
  ] as const) {
    const { gaps } = await find([path], query);
    assert.equal(/only as totals/.test([...gaps].join()), hasGap);
  }
});

test('a period before the first line is a gap only if the service ran before it had the file', async (t) => {
  const dropped = (details: object): string[] => {
    const entry = { kind: 'log.dropped', actor: 'registry', subject: 'file', outcome: 'failed', details };
    return [...formatAuditLines(Number(at(10)), { service: 'registry', instance: 'p1' }, entry)];
  };
  for (const [first, query, gaps] of [
    [dropped({ untilMs: 1 }), { afterMs: at(9) }, 1],
    [dropped({ untilMs: 1 }), { afterMs: at(10) }, 0],
    [dropped({ untilMs: 1 }), {}, 0],
    [[line(10)], { afterMs: at(9) }, 0],
  ] as const)
    assert.equal([...(await find([writeLog(t, [...first, line(20)])], query)).gaps].length, gaps);
});
