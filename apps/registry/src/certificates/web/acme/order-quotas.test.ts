import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findPublisherWait, interleaveByUser } from './order-quotas.ts';
import { HOUR_MS, WEEK_MS } from './schedule.ts';

/** Each order is a user's, or with an empty name an app's. They are one millisecond apart. */
function afterOrders(users: readonly string[], hasFailed = false) {
  const charges = users.map((user, atMs) => ({ user, atMs, hasFailed }));
  const orderedMs = hasFailed ? [] : charges.map(({ atMs }) => atMs);
  return { charges, certificate: { names: [], cert: '', key: '', notBeforeMs: 0, notAfterMs: 0, orderedMs } };
}

test('each user gets at most half of the orders that remain for publications', () => {
  const orders: string[] = [];
  const counts = ['a', 'b', 'c', 'd', 'e', 'f'].map((user) => {
    while (findPublisherWait(afterOrders(orders), user, 100) === undefined) orders.push(user);
    return orders.filter((each) => each === user).length;
  });
  assert.deepEqual(counts, [15, 8, 4, 2, 1, 0]);
});

test('a wait ends when enough orders no longer count', () => {
  const repeat = (user: string, count: number): string[] => Array.from({ length: count }, () => user);
  const cases = [
    [afterOrders(repeat('ci', 14)), undefined],
    [afterOrders(repeat('ci', 15)), WEEK_MS],
    [afterOrders(repeat('bob', 15)), undefined],
    [afterOrders(repeat('', 29)), undefined],
    [afterOrders(repeat('', 38)), WEEK_MS + 8],
    [afterOrders([...repeat('ci', 15), ...repeat('', 10)]), WEEK_MS + 5],
    [afterOrders(repeat('ci', 5), true), undefined],
    [afterOrders(repeat('ci', 6), true), HOUR_MS],
    [afterOrders(repeat('bob', 6), true), undefined],
  ] as const;
  assert.deepEqual(
    cases.map(([state]) => findPublisherWait(state, 'ci', 100)?.untilMs),
    cases.map(([, untilMs]) => untilMs),
  );
});

test("a user's first name comes before another user's second, so that nobody fills the certificate", () => {
  const published = ['a1', 'a2', 'a3', 'b1', 'c1', 'b2'].map((at) => ({ at, user: at.charAt(0) }));
  assert.deepEqual(interleaveByUser(published), ['a1', 'b1', 'c1', 'a2', 'b2', 'a3']);
});
