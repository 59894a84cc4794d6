// @test-alone: a command chooses the transport of the whole process.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { chooseDefaultLimit, readPeriodOptions } from '@xylem/client/options/search';
import { failIfPartial } from '@xylem/client/terminal/partial';
import { describeFailure } from '../../program/base-program.ts';
import { markUnconfirmed } from '../../program/partial-option.ts';
import { createProgram } from '../../program/program.ts';
import { FEATURES } from '../../testing/run.ts';
import { listApiGaps } from '../api/gaps.ts';
import { explainNoSessions, formatSessionTable } from './sessions.ts';
import { concludeSearch } from './source.ts';

async function audit(...args: readonly string[]): Promise<{ readonly status: number; readonly output: string }> {
  let output = '';
  const print = (text: string): void => void (output += text);
  const program = createProgram({ out: print, note: print, color: false, rows: undefined }, FEATURES);
  const { status, text } = await program
    .parseAsync(['audit', ...args], { from: 'user' })
    .then(() => ({ status: 0, text: '' }), describeFailure);
  return { status, output: output + text };
}

test('an incomplete search never looks empty, and fails unless a part is accepted', (t) => {
  const before = process.env['XYLEM_ALLOW_PARTIAL'] ?? '';
  t.after(() => (process.env['XYLEM_ALLOW_PARTIAL'] = before));
  const silent = ['p2 did not respond'];
  for (const [rows, gaps, options, variable, note, failure] of [
    [0, [], {}, '', 'none', undefined],
    [1, [], { requireComplete: true }, '', '', undefined],
    [0, silent, {}, '', '', /incomplete.*nothing matched in the part.*--allow-partial/],
    [1, silent, {}, '0', '', /incomplete.*more may match/],
    [1, silent, { allowPartial: true }, '', '', undefined],
    [1, silent, {}, '1', '', undefined],
    [1, silent, { requireComplete: true }, '1', '', /more may match$/],
  ] as const) {
    process.env['XYLEM_ALLOW_PARTIAL'] = variable;
    assert.equal(concludeSearch(rows, new Set(gaps), 'none'), note);
    const end = () => failIfPartial({ optsWithGlobals: () => options });
    if (failure === undefined) end();
    else assert.throws(end, { status: 69, message: failure });
  }
});

test('only text on a terminal has a default limit', () => {
  for (const [options, rows, expected] of [
    [{}, 24, 100],
    [{}, undefined, Infinity],
    [{ csv: true }, 24, Infinity],
    [{ json: true }, 24, Infinity],
  ] as const)
    assert.equal(chooseDefaultLimit(options, { rows }), expected);
});

test('--until excludes its day, unless --since names the same day', () => {
  const [sinceMs, untilMs] = [new Date(2026, 2, 1).getTime(), new Date(2026, 2, 2).getTime()];
  for (const until of ['2026-03-01', '2026-03-02'])
    assert.deepEqual(readPeriodOptions({ since: '2026-03-01', until }), { sinceMs, untilMs });
  assert.deepEqual(readPeriodOptions({}), { sinceMs: 0, untilMs: 0 });
});

test('an unconfirmed change fails, unless it only adds access', () => {
  for (const [parent, name, replace, fails] of [
    ['users', 'disable', undefined, true],
    ['xylem', 'apply', undefined, true],
    ['users', 'add', true, true],
    ['users', 'add', undefined, false],
    ['xylem', 'delegate', undefined, false],
  ] as const) {
    markUnconfirmed({ name: () => name, parent: { name: () => parent }, getOptionValue: () => replace });
    const end = () => failIfPartial({ optsWithGlobals: () => ({}) });
    if (fails) assert.throws(end, { status: 75, message: /is stored/ });
    else end();
  }
});

test('xylem api finds the gaps of a response, and counts a further page only if none was asked for', () => {
  for (const [answer, url, expected] of [
    [{ users: [], nextPageToken: '' }, '/v1/users', /^$/],
    [{ nextPageToken: 'b' }, '/v1/users', /add --paginate/],
    [{ nextPageToken: 'b' }, '/v1/users?pageSize=1', /^$/],
    [{ sinceMs: '5' }, '/v1/audit-events', /add --paginate/],
    [{ sinceMs: '5' }, '/v1/other', /^$/],
    [{ sinceMs: '0', silent: ['p2 is lost'] }, undefined, /^p2 is lost$/],
    [{ omission: 'p2 is lost', leftOut: 3 }, '/v1/connections', /^p2 is lost,3 entries/],
    [{ summary: { isComplete: false } }, undefined, /history/],
  ] as const)
    assert.match(listApiGaps(answer, url).join(), expected);
});

test('invalid filters are usage errors', async () => {
  for (const [args, message] of [
    [['--since', 'soon'], /invalid --since "soon"; write a duration/],
    [['--until', '2026-02-30'], /invalid --until/],
    [['--since', '1h', '--until', '2h'], /--since 1h is not before --until 2h/],
    [['--since', '1h', '--until', '1h'], /is not before --until/],
    [['--user', 'a b'], /invalid --user "a b"/],
    [['--label', '=prod'], /invalid label/],
    [['--request', 'a b'], /invalid --request "a b"; use an ID from: xylem access ls/],
    [['--session', '1,2'], /invalid --session/],
    [['--sessions', '--events'], /cannot be used with/],
    [['--admin-dir', '/nonexistent'], /no readable administrator credentials in \/nonexistent/],
    [['--limit', 'many'], /invalid --limit/],
    [['--json', '--csv'], /cannot be used with/],
  ] as const) {
    const { status, output } = await audit(...args);
    assert.equal(status, 2, output);
    assert.match(output, message);
  }
});

test('an empty list of sessions says how to check the filter', () => {
  assert.equal(explainNoSessions(undefined, undefined), 'no matching sessions\n');
  assert.match(
    explainNoSessions(undefined, ['env=production']),
    /spelling of the label: +xylem machines ls --all-labels$/m,
  );
  assert.match(explainNoSessions('87a9e5', undefined), /xylem access ls --all\n.*--events --request 87a9e5$/m);
});

test('verification fails for an emptied file and for a directory without segments', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-audit-command-'));
  t.after(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, 'audit'), '');
  const emptied = await audit('verify', join(directory, 'audit'), '--json');
  assert.equal(emptied.status, 1);
  assert.match(emptied.output, /"sound": false.*the file is empty/s);
  assert.match((await audit('verify', directory)).output, /has no matching audit segments/);
});

test('the session table fits a terminal, shows database roles and marks an unused request', () => {
  const shell = {
    id: '0123456789abcdef',
    user: 'bob',
    delegate: '',
    publishedKey: '',
    node: 'web.berlin:22',
    account: 'deploy',
    databaseRoles: [],
    path: 'client',
    state: 'closed',
    startedAt: '2026-03-01T12:00:00Z',
    durationMs: 5_000,
    endReason: 'clean',
    endDetail: '',
    upBytes: 1,
    downBytes: 2,
    rules: ['production-shell', 'production-root'],
    requests: ['3f9c2a71d0'],
    isRequestUnused: true,
    requestReason: 'disk full',
    recordings: ['20260301T120000-0123abcd'],
  };
  const sessions = [shell, { ...shell, account: 'bob_1f', databaseRoles: ['reader'] }];
  const table = formatSessionTable(sessions, 120);
  assert.ok(
    table.split('\n').every(({ length }) => length <= 120),
    table,
  );
  assert.match(
    table,
    /deploy +\w+\(unused\) .* role:reader .*to also see SENT, RECEIVED, VIA, RULE, SESSION, DURATION, pipe/s,
  );
  assert.doesNotMatch(table, /bob_1f/);
  assert.match(formatSessionTable(sessions), /VIA +RULE +REQUEST +SENT +RECEIVED +RECORDING +SESSION/);
});
