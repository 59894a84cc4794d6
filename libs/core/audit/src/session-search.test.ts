import assert from 'node:assert/strict';
import { test } from 'node:test';
import { access } from '@xylem/wire/access';
import { formatSessionCsvRow } from './csv.ts';
import { auditLineTime, createAuditMatcher, UNLABELLED_EVENTS } from './filter.ts';
import type { AuditQuery } from './filter.ts';
import { formatAuditLines } from './line.ts';
import { searchSessions } from './session-search.ts';
import type { AuditSession } from './session.ts';
import type { AuditEntry } from './types.ts';

type Details = NonNullable<AuditEntry['details']>;

const START = Date.now() - 3_600_000;
const at = (minute: number): number => START + minute * 60_000;
const GRANT = { session: 's1', path: 'client', source: '192.0.2.1:1', labels: 'env=prod', rules: 'ops' };

function event(minute: number, instance: string, kind: AuditEntry['kind'], details: Details, more = {}): string {
  const entry = { kind, actor: 'user/ann', subject: 'web.berlin:22', outcome: 'done', details, ...more } as const;
  return formatAuditLines(at(minute), { service: 'root-proxy', instance }, entry)[0];
}

/** Returns the two events that one root proxy writes for a connection. */
function leg(from: number, to: number, proxy: string, given: Details = {}, shared: Details = GRANT): string[] {
  const details = { connection: `${proxy}-${from}`, ...shared, ...given };
  const end = { reason: 'clean', upBytes: 10, downBytes: 20, durationMs: (to - from) * 60_000 };
  return [event(from, proxy, 'dial.allowed', details), event(to, proxy, 'dial.closed', { ...end, ...details })];
}

interface Options {
  readonly open?: readonly string[];
  readonly problems?: string[];
  /** Replaces parts of the root proxy's answers. */
  readonly page?: object;
  readonly listing?: () => object;
  readonly requests?: access.SearchAuditRequest[];
  readonly batches?: AuditSession[][];
}

/** Searches a log that returns the events of one moment per page. */
async function find(
  log: readonly string[],
  query: Partial<AuditQuery> = {},
  { open = [], problems = [], page, listing, requests, batches }: Options = {},
): Promise<AuditSession[]> {
  const connections = open.map((id) => ({ id, ageMs: 3_600_000n, upBytes: 7n }));
  const pages = searchSessions(
    {
      async search(request) {
        requests?.push(request);
        const silent: string[] = [];
        const found = log.filter(createAuditMatcher(request, () => void silent.push(UNLABELLED_EVENTS)));
        const sinceMs = Math.max(0, ...found.map(auditLineTime));
        return {
          lines: found.filter((text) => auditLineTime(text) === sinceMs),
          sinceMs: BigInt(sinceMs),
          silent,
          ...page,
        };
      },
      listOpen: async () => access.ListConnectionsResponse.fromPartial({ connections, ...listing?.() }),
      onProblem: (problem) => void problems.push(problem),
    },
    { words: [], afterMs: 0n, beforeMs: 0n, user: '', ...query },
  );
  const sessions: AuditSession[] = [];
  for (;;) {
    const { value, done } = await pages.next();
    sessions.push(...value);
    batches?.push(value);
    if (done === true) return sessions;
  }
}

const listIds = (sessions: readonly AuditSession[]): string[] => sessions.map(({ id }) => id);
const summarize = (sessions: readonly AuditSession[]): string[] =>
  sessions.map(({ id, state, durationMs, upBytes }) => `${id} ${state} ${Number(durationMs) / 60_000}m ${upBytes}B`);

test('the four events of a forwarded connection are one session, also from a release without session IDs', async () => {
  for (const shared of [GRANT, { source: '192.0.2.1:1' }]) {
    const log = [...leg(0, 5, 'p1', { way: 'peer p2' }, shared), ...leg(0, 5, 'p2', { source: 'proxy/p1' }, shared)];
    const sessions = await find(log);
    assert.deepEqual(
      sessions.map(({ source, upBytes, durationMs }) => [source, upBytes, durationMs]),
      [['192.0.2.1:1', 10, 300_000]],
    );
  }
});

test('a session that resumes after its root proxy crashed stays one session', async () => {
  const log = [leg(0, 5, 'p1')[0], ...leg(5, 9, 'p2', { resumed: true })];
  const sessions = await find(log);
  assert.deepEqual(summarize(sessions), ['s1 closed 9m 10B']);
  assert.deepEqual(sessions[0].rootProxies, ['p1', 'p2']);
});

test('a session without an end is open only if a root proxy lists it', async () => {
  const log = leg(0, 5, 'p1').slice(0, 1);
  assert.deepEqual(summarize(await find(log)), ['s1 unknown 0m 0B']);
  assert.deepEqual(summarize(await find(log, {}, { open: ['p1-0'] })), ['s1 open 60m 7B']);
});

test('a period finds every session that was open during it, even without an event in it', async () => {
  const log = [
    ...leg(0, 5, 'p1', { session: 'before' }),
    ...leg(1, 40, 'p1', { session: 'around' }),
    leg(2, 3, 'p1', { session: 'lasting' })[0],
    ...leg(12, 13, 'p1', { session: 'within' }),
    ...leg(30, 31, 'p1', { session: 'after' }),
  ];
  const sessions = await find(log, { afterMs: BigInt(at(10)), beforeMs: BigInt(at(20)) }, { open: ['p1-2'] });
  assert.deepEqual(summarize(sessions), ['within closed 1m 10B', 'lasting open 60m 7B', 'around closed 39m 10B']);
});

test('a period includes its start but not its end, and every word must occur in a session', async () => {
  const log = [
    ...leg(5, 9.9, 'p1', { session: 'ended', way: 'peer p2' }),
    ...leg(5, 10.1, 'p2', { session: 'ended', source: 'proxy/p1' }),
    ...leg(6, 10, 'p1', { session: 'first' }),
    ...leg(19.9, 21, 'p1', { session: 'last', reason: 'timeout' }),
    ...leg(20, 22, 'p1', { session: 'late' }),
  ];
  const period = { afterMs: BigInt(at(10)), beforeMs: BigInt(at(20)) };
  for (const [words, expected] of [
    [[], ['last', 'first']],
    [['BERLIN', 'timed out'], ['last']],
  ])
    assert.deepEqual(listIds(await find(log, { ...period, words })), expected);
});

test('sessions are returned as soon as no earlier event can belong to them, latest first', async () => {
  const batches: AuditSession[][] = [];
  const log = [...leg(0, 5, 'p1', { session: 'a' }), ...leg(5.5, 9, 'p1', { session: 'b' })];
  await find([...log, ...leg(5.6, 10, 'p1', { session: 'c' })], {}, { batches });
  assert.deepEqual(batches.map(listIds), [[], [], [], [], ['c', 'b'], [], ['a']]);
});

test('open connections are listed again, once, if a session may have begun since the first listing', async () => {
  const [closed, begun] = [leg(0, 5, 'p1', { session: 'closed' }), leg(5, 9, 'p1')[0]];
  for (const [log, states, expected] of [
    [closed, ['closed'], 1],
    [[...closed, begun], ['open', 'closed'], 2],
    [[...closed, leg(1, 9, 'p1')[0]], ['unknown', 'closed'], 1],
  ]) {
    let listings = 0;
    const sessions = await find(log, {}, { listing: () => ({ connections: listings++ ? [{ id: 'p1-5' }] : [] }) });
    assert.deepEqual([sessions.map(({ state }) => state), listings], [states, expected]);
  }
});

test('a search looks up only the sessions that may have events outside it, and only as far as needed', async (t) => {
  t.mock.timers.enable({ apis: ['Date'], now: at(60) });
  const [after10, before50, labels] = [
    { afterMs: BigInt(at(10)) },
    { beforeMs: BigInt(at(50)) },
    { labels: 'env=prod' },
  ];
  const [within, resumed] = [leg(12, 13, 'p1'), leg(20, 25, 'p2', { resumed: true })];
  const recording = (minute: number) => event(minute, 'p1', 'recording.started', { session: 's1', connection: 'p1-2' });
  const earlier = [...leg(8, 15, 'p1'), recording(7.9), recording(7.5), ...leg(12, 13, 'p1', { session: 's2' })];
  const lasting = [leg(2, 3, 'p1')[0], leg(4, 5, 'p1', { session: 's2' })[0]];
  const toMinute = (ms: bigint): string => (ms === 0n ? '' : String(Math.round((Number(ms) - START) / 6_000) / 10));
  // Each page of a lookup is shown with its IDs and its period in minutes.
  for (const [query, log, open, expected] of [
    [{}, resumed, ['unlogged'], []],
    [after10, [...within, recording(14).replace('s1', 'alone')], [], []],
    [after10, leg(10, 13, 'p1').slice(0, 1), ['p1-10'], []],
    [after10, earlier, [], ['s1 7.5..15', 's1 7.5..15', 's1 7.5..8', 's1 7.5..7.9']],
    [
      after10,
      lasting,
      ['p1-2', 'p1-4'],
      ['p1-2,p1-4 -1440..10', 'p1-2,p1-4 -1440..4', 's2,s1 1.5..10', 's2,s1 1.5..4', 's2,s1 1.5..2'],
    ],
    [{ ...after10, ids: 's1' }, lasting, ['p1-2'], ['s1 -1440..10', 's1 1.5..10', 's1 1.5..2']],
    [before50, resumed, [], ['s1 ..20', 's1 ..20']],
    [labels, within, [], []],
    [labels, within.slice(0, 1), [], ['s1 12..']],
    [labels, leg(12, 13, 'p1', { extends: 'r1' }), [], []],
    [{ request: 'r1' }, leg(12, 13, 'p1', { requests: 'r1' }), [], []],
  ]) {
    const requests: access.SearchAuditRequest[] = [];
    await find(log, query, { open, requests });
    const firstLookup = requests.findIndex(
      ({ ids, afterMs }) => ids !== query.ids || afterMs !== (query.afterMs ?? 0n),
    );
    const lookups = firstLookup < 0 ? [] : requests.slice(firstLookup);
    assert.deepEqual(
      lookups.map(({ ids, afterMs, beforeMs }) => `${ids} ${toMinute(afterMs)}..${toMinute(beforeMs)}`),
      expected,
    );
  }
});

test('a lookup names at most 1,000 sessions', async () => {
  const requests: access.SearchAuditRequest[] = [];
  const log = Array.from({ length: 1_001 }, (_, index) => leg(0, 20, 'p1', { session: `s${index}` })[1]);
  await find(log, { afterMs: BigInt(at(10)) }, { requests });
  assert.deepEqual([...new Set(requests.flatMap(({ ids }) => ids?.split(',').length ?? []))], [1_000, 1]);
});

test('each reason why sessions may be missing is reported once', async () => {
  const recordings = (length: number) =>
    Array.from({ length }, (_, index) => event(index + 1, 'p1', 'recording.started', { session: 's1' }));
  for (const [log, options, expected] of [
    [[], { page: { silent: ['p2 is away'] } }, /^p2 is away$/],
    [[], { listing: () => ({ leftOut: 3 }) }, /^3 open connections exceed the listing limit.*$/],
    [recordings(13), {}, /^$/],
    [recordings(14), {}, /^some session events were not read.*$/],
  ] as const) {
    const problems: string[] = [];
    await find([...leg(0, 40, 'p1'), ...log], { afterMs: BigInt(at(30)) }, { problems, ...options });
    assert.match(problems.join('\n'), expected);
  }
});

test('without session IDs, a forwarded connection is a copy only of a dial within 30 s', async () => {
  const forwarded = leg(0.5, 5, 'p2', { source: 'proxy/p1' }, {});
  assert.equal((await find([...leg(0, 5, 'p1', { way: 'peer p2' }, {}).slice(0, 1), ...forwarded])).length, 2);
});

test('a session stays one if it names its port only when it resumes', async () => {
  const begun = leg(0, 5, 'p1').map((text) => text.replace('berlin:22', 'berlin'));
  assert.deepEqual(summarize(await find([...begun, ...leg(5, 9, 'p2', { resumed: true })])), ['s1 closed 9m 20B']);
});

test('a label or a request finds the whole session, although it resumed under others', async () => {
  const log = [
    ...leg(0, 5, 'p1', { reason: 'tunnel-lost', requests: 'r1' }),
    ...leg(5, 9, 'p2', { resumed: true, labels: 'env=test', requests: 'r2' }),
    ...leg(10, 11, 'p1', { session: 'other', labels: 'env=production', requests: 'r11' }),
  ];
  for (const query of [{ labels: 'env=prod' }, { labels: 'env=test' }, { request: 'r1' }, { request: 'r2' }])
    assert.deepEqual(summarize(await find(log, query)), ['s1 closed 9m 20B'], JSON.stringify(query));
});

test('a session on a host with several nodes is found by the labels of each', async () => {
  const log = leg(0, 5, 'p1', { labels: 'env=prod,role=db,env=test' });
  const count = async (labels: string) => (await find(log, { labels })).length;
  const selectors = ['env=prod', 'env=test', 'env=prod,role=db', 'team!=a', 'env=dev', 'role!=db'];
  assert.deepEqual(await Promise.all(selectors.map(count)), [1, 1, 1, 1, 0, 0]);
});

test('a request finds the sessions of its extensions, with their recordings', async () => {
  const recorded = event(1, 'p1', 'recording.started', { session: 's1', requests: 'r2', recording: 'rec1' });
  const sessions = await find([...leg(0, 5, 'p1', { requests: 'r2', extends: 'r1' }), recorded], { request: 'r1' });
  assert.deepEqual(
    sessions.map(({ requests, recordings }) => [requests, recordings]),
    [[['r2'], ['rec1']]],
  );
});

test('a search by label says that it cannot find connections whose labels are not on record', async () => {
  const problems: string[] = [];
  assert.deepEqual(await find(leg(0, 5, 'p1', {}, {}), { labels: 'env!=test' }, { problems }), []);
  assert.deepEqual(problems, [UNLABELLED_EVENTS]);
});

test('standby channels and checks of access are no sessions, but watching a terminal is one', async () => {
  const log = [
    ...leg(0, 1, 'p1', { session: 'a', standby: true }),
    ...leg(2, 3, 'p1', { session: 'b', grantOnly: true, path: 'web-app' }),
    ...leg(4, 5, 'p1', { session: 'c', grantOnly: true, path: 'terminal-watch' }),
  ];
  assert.deepEqual(summarize(await find(log)), ['c closed 1m 10B']);
});

test("a recording's account replaces the one that the client announced", async () => {
  const log = leg(0, 5, 'p1', { account: 'guest' });
  const recorded = event(1, 'p2', 'recording.started', { session: 's1', recording: 'rec1', account: 'root' });
  const read = async (lines: readonly string[]) =>
    (await find(lines)).map(({ account, isAccountAnnounced, recordings }) => [account, isAccountAnnounced, recordings]);
  assert.deepEqual(await read(log), [['guest', true, []]]);
  assert.deepEqual(await read([...log, recorded]), [['root', false, ['rec1']]]);
  assert.deepEqual((await find([...log, recorded], { labels: 'env=prod' }))[0].recordings, ['rec1']);
});

test('a request is unused only if the session is known to have used an account of another rule', async () => {
  const log = leg(0, 5, 'p1', { account: 'deploy', requests: 'r1', standingAccounts: 'app,deploy' });
  const isUnused = async (...accounts: string[]) => {
    const recorded = accounts.map((account) => event(1, 'p1', 'recording.started', { session: 's1', account }));
    return (await find([...log, ...recorded]))[0].isRequestUnused;
  };
  assert.equal(await isUnused('deploy'), true);
  for (const accounts of [[], ['root'], ['deploy', 'root']]) assert.equal(await isUnused(...accounts), false);
});

test('a database session has the roles of its login, or else those of its grant', async () => {
  const log = leg(0, 5, 'p1', { databaseRoles: 'reader,writer' });
  const recorded = event(1, 'p1', 'recording.started', { session: 's1', account: 'ann_1f', roles: 'reader' });
  assert.deepEqual((await find(log))[0].databaseRoles, ['reader', 'writer']);
  assert.partialDeepStrictEqual(await find([...log, recorded]), [{ account: 'ann_1f' }]);
  assert.deepEqual((await find([...log, recorded]))[0].databaseRoles, ['reader']);
});

test('A196: a reused session ID neither hides a session nor adds to that of another user or site', async () => {
  const foreign = { session: 's1', recording: 'planted', account: 'root' };
  const log = [
    ...leg(0, 5, 'p1'),
    ...leg(1, 2, 'p1'),
    event(3, 'p1', 'recording.started', foreign, { subject: 'web.paris:22' }),
    event(3, 'p1', 'recording.started', foreign, { actor: 'user/mallory' }),
  ];
  const sessions = await find(log);
  assert.deepEqual(summarize(sessions), ['s1 closed 1m 10B', 's1 closed 5m 10B']);
  assert.deepEqual(
    sessions.flatMap(({ recordings }) => recordings),
    [],
  );
});

test('text that a user chose stays text in a spreadsheet', async () => {
  const [session] = await find(leg(0, 5, 'p1', { account: '@SUM(1)', requestReason: '=1+1",\r\n\u001b[2J' }));
  const row = formatSessionCsvRow(session);
  assert.match(row, /,"'@SUM\(1\)",.*,"'=1\+1"",/);
  assert.match(row, /^[ -~]+\r\n$/);
});
