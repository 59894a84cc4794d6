import assert from 'node:assert/strict';
import { test } from 'node:test';
import { advanceSignInLimits, findSignInLimitMs } from './sign-in-limits.ts';

const DAY_MS = 86_400_000;
const lasting = (days, port = 80) => ({ leaf: 'berlin', node: 'web', port, signInTtlMs: days * DAY_MS });
const PLAIN = { leaf: 'berlin', node: 'web', port: 80 };

/** Sets the app's versions on days 1, 2 and so on, beside an app that never changes. */
function follow(versions) {
  const toApps = (app) => new Map([['wiki', lasting(30)], ...(app === undefined ? [] : [['photos', app]])]);
  const changes = versions.slice(1).map((app, index) => [toApps(versions[index]), toApps(app)]);
  return changes.reduce(
    (limits, change, index) => advanceSignInLimits(limits, change, (index + 1) * DAY_MS),
    undefined,
  );
}

test('a login that has expired keeps the shortest signInTtl that its app has had since', () => {
  for (const [name, versions, expiredOnDay, expectedDays] of [
    ['unchanged', [lasting(30), lasting(30)], 0, Infinity],
    ['shortened', [lasting(30), lasting(7)], 0, Infinity],
    ['setting removed and restored', [lasting(30), PLAIN, lasting(30)], 0, 0],
    ['app removed and added again', [lasting(30), undefined, lasting(30)], 0, 0],
    ['upstream changed', [lasting(30), lasting(30, 81)], 0, Infinity],
    ['shortened and lengthened', [lasting(30), lasting(7), lasting(30)], 0, 7],
    ['a later change keeps the limit', [lasting(30), PLAIN, lasting(30), lasting(30)], 0, 0],
    ['a later, longer limit keeps it too', [lasting(30), PLAIN, lasting(7), lasting(30)], 0, 0],
    ['a login between two limits', [lasting(30), PLAIN, lasting(7), lasting(30)], 2.5, 7],
    ['a login that was valid when the setting returned', [lasting(30), PLAIN, lasting(30)], 2, Infinity],
  ]) {
    const limits = follow(versions);
    assert.equal(findSignInLimitMs(limits, 'photos', expiredOnDay * DAY_MS) / DAY_MS, expectedDays, name);
    assert.equal(findSignInLimitMs(limits, 'wiki', 0), Infinity, name);
  }
});

test('limits are dropped when they are superseded, or older than any sign-in', () => {
  assert.equal(follow([lasting(7), lasting(30), lasting(7), lasting(30)]).length, 1);
  assert.equal(follow([PLAIN, ...Array(30).fill(lasting(30))]).length, 1);
  assert.equal(follow([PLAIN, ...Array(31).fill(lasting(30))]).length, 0);
});
