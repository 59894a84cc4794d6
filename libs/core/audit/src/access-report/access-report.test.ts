import assert from 'node:assert/strict';
import { test } from 'node:test';
import { admin } from '@xylem/wire/admin';
import { CsvTooLongError, countCsvLines, exportReportCsv, formatReportCsv } from './csv.ts';
import { fetchAccessReport } from './fetch-report.ts';
import { readReportTimes } from './times.ts';

const hour = (value: number): string => `2026-03-01T${String(value).padStart(2, '0')}:00:00Z`;
const summary = admin.AccessReportSummary.fromPartial({
  since: hour(0),
  until: hour(23),
  notices: [{ code: 'history-gap' }],
});

function toRecords(row: object, detail: 'nodes' | 'summary'): Record<string, string>[] {
  const { users, targets, ...rest } = admin.AccessReportRow.fromPartial(row);
  const report = { summary, rows: [{ ...rest, users, targets, userCount: users.length, targetCount: targets.length }] };
  const [header, ...lines] = [...formatReportCsv(report, detail)].join('').trimEnd().split('\r\n');
  assert.equal(lines.length, countCsvLines(report, detail));
  return lines.map((line) => {
    const cells = line.slice(1, -1).split('","');
    assert.equal(cells.length, header.split(',').length);
    return Object.fromEntries(header.split(',').map((name, index) => [name, cells[index]]));
  });
}

test('a CSV line states when that user could reach that node, and what the report lacks', () => {
  const row = {
    until: hour(20),
    accounts: ['{user}', 'deploy'],
    users: [
      { name: 'bob', ownAccounts: ['bob'] },
      { name: 'eve', ownAccounts: ['pi'], since: hour(9) },
    ],
    targets: [
      { site: 'oslo', node: 'db', since: hour(5), until: hour(10) },
      { site: 'oslo', node: 'db', since: hour(12) },
    ],
  };
  assert.deepEqual(
    toRecords(row, 'nodes').map(({ user, accounts, from, until, notices }) => [user, accounts, from, until, notices]),
    [
      ['bob', 'bob deploy', hour(5), hour(10), 'history-gap'],
      ['bob', 'bob deploy', hour(12), hour(20), 'history-gap'],
      ['eve', 'pi deploy', hour(9), hour(10), 'history-gap'],
      ['eve', 'pi deploy', hour(12), hour(20), 'history-gap'],
    ],
  );
  assert.deepEqual(
    toRecords(row, 'summary').map((line) => [line.user, line.node_count, line.from, line.until]),
    [
      ['bob', '1', hour(5), hour(20)],
      ['eve', '1', hour(9), hour(20)],
    ],
  );
});

test('no CSV cell is a formula or spans lines', () => {
  const row = { reason: '=1+1;@A1\r\n', users: [{ name: '-bob' }], targets: [{ site: 'oslo', node: '+db' }] };
  const [{ reason, user, node }] = toRecords(row, 'nodes');
  assert.deepEqual([reason, user, node], [String.raw`'=1+1;'@A1\u{d}\u{a}`, "'-bob", "'+db"]);
});

test('waits for a report that is being computed, and joins the parts of a long row', async () => {
  const part = (name: string, site: string) => ({ users: [{ name }], targets: [{ site }], targetCount: 1 });
  const pages = [
    { nextPageToken: '1' },
    { summary, rows: [part('bob', 'a')], nextPageToken: '2' },
    { rows: [part('bob', 'b'), part('eve', 'c')] },
  ];
  const report = await fetchAccessReport(
    async ({ pageToken }) => admin.GetAccessReportResponse.fromPartial(pages[Number(pageToken)]),
    admin.GetAccessReportRequest.fromPartial({}),
  );
  assert.deepEqual(
    report.rows.map(
      ({ users, targets, targetCount }) => `${users[0].name} ${targets.map(({ site }) => site).join()} ${targetCount}`,
    ),
    ['bob a,b 2', 'eve c 1'],
  );
});

test('a CSV of several pages has one header, and is refused before its first line if it is too long', async () => {
  const row = (name: string, targetCount: number) => ({ users: [{ name }], userCount: 1, targets: [{}], targetCount });
  const written: string[] = [];
  const run = (nodes: number) => {
    const pages = [{ summary, rows: [row('bob', 1)], nextPageToken: '1' }, { rows: [row('eve', nodes)] }];
    const send = async ({ pageToken }) => admin.GetAccessReportResponse.fromPartial(pages[Number(pageToken)]);
    return exportReportCsv(send, admin.GetAccessReportRequest.fromPartial({}), 'nodes', (text) => written.push(text));
  };
  await assert.rejects(run(1_000_000), CsvTooLongError);
  assert.deepEqual(written, []);
  await run(1);
  assert.deepEqual(
    written.map((line) => line.split(',')[2]),
    ['user', '"bob"', '"eve"'],
  );
});

test('a CSV that an error cuts short ends in a field that no strict parser accepts', async () => {
  const rows = ['bob', 'eve'].map((name) => ({ users: [{ name }], targets: [{}] }));
  const send = async ({ pageToken, maxListed }) => {
    if (pageToken !== '') throw new Error('the registry is down');
    return admin.GetAccessReportResponse.fromPartial({ summary, rows, nextPageToken: maxListed === 0 ? '1' : '' });
  };
  let text = '';
  const question = admin.GetAccessReportRequest.fromPartial({});
  await assert.rejects(
    exportReportCsv(send, question, 'nodes', (added) => (text += added)),
    /registry is down/,
  );
  assert.match(text, /"bob".*\r\n"error: [^"]*incomplete[^"]*$/);
});

test('a day stands for all of that day, and a time for one moment', () => {
  const nowMs = new Date(2026, 2, 30, 12).getTime();
  const day = { at: '', since: new Date(2026, 2, 29).toISOString(), until: new Date(2026, 2, 30).toISOString() };
  assert.deepEqual(readReportTimes({ at: '2026-03-29' }, nowMs), day);
  assert.deepEqual(readReportTimes({ at: 'Yesterday' }, nowMs), day);
  assert.deepEqual(readReportTimes({ since: '2026-03-29', until: '2026-03-29' }, nowMs), day);
  assert.deepEqual(readReportTimes({ since: '2026-03-29', until: '2026-03-30' }, nowMs), day);
  assert.equal(readReportTimes({ since: '9d', until: '2026-03-29' }, nowMs, true).until, day.until);
  assert.equal(readReportTimes({ at: '2026-03-29 10:00+02:00' }, nowMs).at, '2026-03-29T08:00:00.000Z');
  assert.deepEqual(readReportTimes({ at: 'now' }, nowMs), { at: '', since: '', until: '' });
  for (const at of ['', '2026-02-30', 'soon']) assert.throws(() => readReportTimes({ at }, nowMs), /invalid time/);
  assert.throws(() => readReportTimes({ until: '1d' }, nowMs), /no start/);
  assert.throws(() => readReportTimes({ at: '1d', since: '2d' }, nowMs), /only one/);
});

test('the columns for databases come last, so that the others keep their positions', () => {
  const row = { users: [{ name: 'bob' }], targets: [{}], databaseRoles: ['read only', 'writer'], databases: ['shop'] };
  assert.deepEqual(Object.entries(toRecords(row, 'nodes')[0]).slice(-3), [
    ['notices', 'history-gap'],
    ['database_roles', 'read only, writer'],
    ['databases', 'shop'],
  ]);
});
