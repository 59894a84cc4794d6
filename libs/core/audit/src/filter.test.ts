import assert from 'node:assert/strict';
import { test } from 'node:test';
import { access } from '@xylem/wire/access';
import { chainLine, INITIAL_CHAIN_HEAD, parseChainedLine } from './chain.ts';
import { formatAuditCsvRow } from './csv.ts';
import { createAuditMatcher, parseAuditLine, parseAuditTime, parsePeriodEnd } from './filter.ts';
import { formatAuditLines } from './line.ts';
import type { AuditEntry } from './types.ts';
import { formatAuditSentence } from './wording.ts';

const NOW = Date.parse('2026-03-10T12:00:00Z');

function line(entry: Partial<AuditEntry> = {}): string {
  const dial = { kind: 'dial.allowed', actor: 'user/ann', subject: 'db.berlin:5432', outcome: 'failed' } as const;
  return formatAuditLines(NOW, { service: 'root-proxy', instance: 'p1' }, { ...dial, ...entry })[0];
}

function matches(request: Partial<access.SearchAuditRequest>, text = line()): boolean {
  return createAuditMatcher(access.SearchAuditRequest.fromPartial(request))(text);
}

test('times are durations, dates or ISO 8601 times', () => {
  for (const text of [
    '2h',
    '2 hours ago',
    '-2h',
    '2026-03-10T10:00Z',
    '2026-03-10 11:00:00+0100',
    '2026-03-10 10:00 utc',
  ])
    assert.equal(parseAuditTime(text, NOW), NOW - 7_200_000, text);
  assert.equal(parseAuditTime('2026-03-01', NOW), new Date(2026, 2, 1).getTime());
  assert.equal(parseAuditTime('yesterday', new Date(2026, 2, 1, 9).getTime()), new Date(2026, 1, 28).getTime());
  for (const text of ['', '5', 'soon', '2026-02-30', '2026-13-01', '2026-03-10T25:00', '03/10/2026'])
    assert.equal(parseAuditTime(text, NOW), undefined, text);
});

test('words match the description as well as the JSON', () => {
  assert.ok(matches({ words: ['Ann', 'could', 'not', 'connect', '"kind":"dial.'] }));
  assert.ok(!matches({ words: ['connected'] }));
  assert.ok(matches({ words: ['berlin/a1'] }, line({ actor: 'leaf/berlin/agent/a1' })));
  assert.ok(matches({ words: ['ZÜRICH'] }, line({ details: { cause: 'Zürich' } })));
});

test('the user filter matches whole names as actor, subject or owner', () => {
  assert.deepEqual([matches({ user: 'ann' }), matches({ user: 'an' }), matches({ user: 'db' })], [true, false, false]);
  assert.ok(matches({ user: 'bob' }, line({ subject: 'user/bob' })));
  assert.ok(matches({ user: 'bob' }, line({ kind: 'access.approved', details: { requester: 'bob' } })));
  assert.ok(matches({ user: 'bob' }, line({ details: { of: 'bob' } })));
});

test('the end of a period includes a day, but not a moment', () => {
  for (const [text, endMs] of [
    ['2026-02-28', new Date(2026, 2, 1).getTime()],
    [' Today', new Date(2026, 2, new Date(NOW).getDate() + 1).getTime()],
    ['2026-02-28 00:00', new Date(2026, 1, 28).getTime()],
    ['1d', NOW - 86_400_000],
    ['2026-02-30', undefined],
  ] as const)
    assert.equal(parsePeriodEnd(text, NOW), endMs, text);
});

const GRANT = {
  kind: 'policy.set',
  subject: 'policy',
  outcome: 'done',
  details: { version: 7 },
  summary: ['user:carol gains web.berlin'],
  affected: ['user/carol'],
  change: { yaml: 'admins: [dave]' },
} as const;

test('a change is found by what is shown of it, and by the users whom it affects', () => {
  const { text, head } = chainLine(INITIAL_CHAIN_HEAD, line(GRANT));
  const sentence = 'ann set the policy (version 7; user:carol gains web.berlin)';
  assert.equal(formatAuditSentence(parseAuditLine(text)), sentence);
  assert.ok(formatAuditCsvRow(parseAuditLine(text)).endsWith(`,"${sentence}"\r\n`));
  assert.ok(matches({ words: sentence.split(' ') }, text) && matches({ user: 'carol' }, text));
  for (const request of [{ words: ['dave'] }, { user: 'dave' }, { user: 'caro' }])
    assert.ok(!matches(request, text), JSON.stringify(request));
  assert.ok(matches({ words: ['dave'] }, line({ ...GRANT, summary: undefined })));
  assert.ok(!matches({ words: [head.chain.slice(0, 12)] }, `${line().slice(0, -1)},"chain":"${head.chain}"}`));
  assert.doesNotMatch(formatAuditSentence(parseAuditLine(line({ ...GRANT, outcome: 'failed' }))), /gains/);
});

test('a long summary is cut and says so, and its line stays within the limit of every release', () => {
  const many = Array.from({ length: 5_000 }, (_, index) => `user/\u00fc${index}`);
  const large = Object.fromEntries(many.slice(0, 20).map((name) => [name, '\u00fc'.repeat(256)]));
  for (const [details, characters] of [
    [{}, 16_000],
    [large, 16_000],
    [{}, 100_000],
  ] as const) {
    const change = { yaml: 'x'.repeat(characters) };
    const entry = { ...GRANT, actor: 'user/ann', details, change, summary: many, diff: many, affected: many };
    const lines = formatAuditLines(NOW, { service: 'registry', instance: 'r1' }, entry);
    assert.ok(lines.every((text) => parseChainedLine(chainLine(INITIAL_CHAIN_HEAD, text).text) !== undefined));
    const { summary = [], diff = [], affected } = parseAuditLine(lines.at(-1) ?? '');
    assert.equal(summary.at(-1), `and ${5_001 - summary.length} more, too many to log`);
    assert.match(diff.at(-1) ?? '', /more, too many to log$/);
    assert.deepEqual(affected, ['user/*']);
  }
});

test('a line whose summary is damaged is shown as unreadable', () => {
  assert.equal(parseAuditLine(line(GRANT).replace(/"summary":\[.*?\]/, '"summary":7')).kind, 'log.unreadable');
});

test('a period includes its start and excludes its end', () => {
  assert.ok(matches({ afterMs: BigInt(NOW), beforeMs: BigInt(NOW + 1) }));
  assert.ok(!matches({ afterMs: BigInt(NOW + 1) }) && !matches({ beforeMs: BigInt(NOW) }));
});

test('a partial line is shown as unreadable', () => {
  const { kind, time, details } = parseAuditLine(line().slice(0, 50));
  assert.deepEqual([kind, Date.parse(time), details], ['log.unreadable', NOW, { text: line().slice(0, 50) }]);
});

test('no CSV cell can become a formula', () => {
  for (const [subject, cell] of [
    ['=1+1', `"'=1+1"`],
    ['  @SUM(A1)', `"'  @SUM(A1)"`],
    ['-2', `"'-2"`],
    ['＋1', `"'＋1"`],
    ['a;=1', `"a;'=1"`],
    ['\t=1', String.raw`"\u{9}=1"`],
    ['a\r\n=1', String.raw`"a\u{d}\u{a}=1"`],
    ['a",=1', '"a"",=1"'],
  ] as const) {
    assert.ok(formatAuditCsvRow(parseAuditLine(line({ subject }))).includes(`"user/ann",${cell},"failed"`), subject);
  }
});
