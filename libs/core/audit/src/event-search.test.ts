import assert from 'node:assert/strict';
import { test } from 'node:test';
import { access } from '@xylem/wire/access';
import { describeSearchProgress, searchEvents } from './event-search.ts';
import { formatAuditLines } from './line.ts';

function line(atMs: number, actor: string, details = {}): string {
  const entry = { kind: 'dial.allowed', actor, subject: 'web', outcome: 'done', details } as const;
  return formatAuditLines(atMs, { service: 's', instance: 'i' }, entry)[0];
}

test('an event that an agent reported twice is found once, and gaps are passed on', async () => {
  const reported = (atMs: number) => line(atMs, 'user/ann', { eventId: 'e1', reportedBy: 'berlin/a1' });
  const problems: string[] = [];
  const search = async () => ({ lines: [reported(30), reported(20)], sinceMs: 0n, silent: ['r1 is away'] });
  const query = access.SearchAuditRequest.fromPartial({});
  const pages = searchEvents({ search, onProblem: (text) => void problems.push(text) }, query, 9);
  assert.deepEqual([await pages.next(), problems], [{ value: [reported(30)], done: true }, ['r1 is away']]);
});

test('progress names the minute that a search has reached, once that is in the past', () => {
  assert.deepEqual(
    [0, Date.now() + 60_000, Date.parse('2026-01-02T03:04:05Z')].map((ms) => describeSearchProgress(BigInt(ms))),
    ['searching the audit log', 'searching the audit log', 'searched the audit log back to 2026-01-02 03:04 UTC'],
  );
});
