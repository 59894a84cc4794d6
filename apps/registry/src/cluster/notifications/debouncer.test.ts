import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ProblemDebouncer, createHiddenTest } from './debouncer.ts';

const offline = (count: number, first = 0) =>
  Array.from({ length: count }, (_, index) => ({ problem: 'machine-offline', subject: `m${first + index}`, text: '' }));

/** Runs 400 checks, and returns `check:count` for each change in the number of active problems. */
function listChanges(find: (check: number) => unknown[], { announced = [], incomplete = [] } = {}): string[] {
  const debouncer = new ProblemDebouncer(announced);
  const counts = Array.from(
    { length: 400 },
    (_, check) => debouncer.update(find(check), ({ problem }) => incomplete.includes(problem)).length,
  );
  return counts.flatMap((count, check) =>
    count === (counts[check - 1] ?? announced.length) ? [] : `${check}:${count}`,
  );
}

test('a short outage is not reported, even if it recurs after a while', () => {
  assert.deepEqual(
    listChanges((check) => offline(check % 20 < 4 ? 1 : 0)),
    [],
  );
});

test('a thousand machines that leave and return over several checks change together', () => {
  const count = (check: number) => Math.max(0, Math.min(1_000, 125 * (check + 1), 125 * (50 - check)));
  assert.deepEqual(
    listChanges((check) => offline(count(check))),
    ['11:1000', '59:0'],
  );
});

test('a flapping machine is reported once, until it is stable', () => {
  assert.deepEqual(
    listChanges((check) => offline(check < 300 ? check % 2 : 0)),
    ['9:1', '309:0'],
  );
});

test('a problem that returns soon after it was resolved must stay away for an hour', () => {
  assert.deepEqual(
    listChanges((check) => offline(check < 200 && check % 30 < 6 ? 1 : 0)),
    ['4:1', '15:0', '34:1', '305:0'],
  );
});

test('machines that keep leaving briefly delay the report of another only for a limited time', () => {
  assert.deepEqual(
    listChanges((check) => [...offline(1), ...offline(1, check + 1)]),
    ['14:1'],
  );
});

test('what another registry announced is not repeated, and is not resolved by an incomplete check', () => {
  const announced = offline(2);
  assert.deepEqual(
    listChanges(() => offline(2), { announced }),
    [],
  );
  assert.deepEqual(
    listChanges(() => [], { announced }),
    ['9:0'],
  );
  assert.deepEqual(
    listChanges(() => [], { announced, incomplete: ['machine-offline'] }),
    [],
  );
});

test('a problem is not resolved because its machine went offline or its check failed', () => {
  const parse = (text: string) => ({ problem: text.split(':')[0], subject: text.replace(/.*?:/, ''), text: '' });
  const isHidden = createHiddenTest(['machine-offline:berlin/a1', 'unchecked:API keys'].map(parse), []);
  const hidden = [
    'revocation-unconfirmed:db.berlin',
    'upgrade-failed:berlin/a1',
    'certificate-expiring:agent berlin/a1',
    'api-key-expiring:ci',
    'app-down:wiki.example (https://wiki.berlin:443)',
  ];
  const others = [
    'app-down:wiki.berlin (wiki.oslo:80)',
    'revocation-unconfirmed:db.oslo',
    'machine-offline:berlin/a2',
    'approval-pending:berlin/a1',
  ];
  assert.deepEqual(
    [...hidden, ...others].filter((text) => isHidden(parse(text))),
    hidden,
  );
});
