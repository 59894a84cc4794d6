import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AcmeFailure } from './records.ts';
import {
  activeAcmeFailures,
  isRetryingEarly,
  nextAcmeFailure,
  planAcmeOrder,
  planEarlyRetry,
  pruneAcmeFailures,
} from './schedule.ts';

const HOUR_MS = 3_600_000;
const wanted = ['root.test', 'wiki.test'];
const certificate = { names: wanted, cert: '', key: '', notBeforeMs: 0, notAfterMs: 90 * HOUR_MS, orderedMs: [] };

function failure(name: string, failedAtMs: number, retryAtMs: number): AcmeFailure {
  return { name, count: 1, failedAtMs, retryAtMs, detail: '' };
}

test('the delay doubles up to a day for an app, and up to four hours for the main name', () => {
  const delays = (name: string): readonly number[] => {
    let failures: readonly AcmeFailure[] = [];
    return Array.from({ length: 9 }, () => {
      const next = nextAcmeFailure({ wanted, certificate, failures }, { name, detail: '', retryAfterMs: 0 }, 0);
      failures = [next];
      return next.retryAtMs / HOUR_MS;
    });
  };
  assert.deepEqual(delays('wiki.test'), [0.25, 0.5, 1, 2, 4, 8, 16, 24, 24]);
  assert.deepEqual(delays('root.test'), [0.25, 0.5, 1, 2, 4, 4, 4, 4, 4]);
});

test('after an outage, the first order includes the covered names that are still waiting', () => {
  const failures = [failure('root.test', 61 * HOUR_MS, 65 * HOUR_MS), failure('wiki.test', 61 * HOUR_MS, 85 * HOUR_MS)];
  assert.deepEqual(planAcmeOrder({ wanted, certificate, failures }, 64 * HOUR_MS), []);
  assert.deepEqual(planAcmeOrder({ wanted, certificate, failures }, 65 * HOUR_MS), wanted);
});

test('a certificate that expired while the server was off is ordered again, whatever failed before', () => {
  const failures = [failure('root.test', 61 * HOUR_MS, 65 * HOUR_MS), failure('', 61 * HOUR_MS, 65 * HOUR_MS)];
  assert.deepEqual(planAcmeOrder({ wanted, certificate, failures }, 365 * 24 * HOUR_MS), wanted);
});

test('a removed name is no longer reported, but keeps its delay', () => {
  const state = { wanted, certificate: undefined, failures: [failure('old.test', 0, HOUR_MS)] };
  assert.deepEqual(activeAcmeFailures(state, 0), []);
  assert.deepEqual(pruneAcmeFailures(state, 0), state.failures);
  assert.deepEqual(pruneAcmeFailures(state, HOUR_MS), []);
});

test('a name that gets passthrough leaves the certificate at once', () => {
  const state = { wanted: ['a'], certificate: { ...certificate, names: ['a', 'b'] }, failures: [] };
  assert.deepEqual([planAcmeOrder(state, 1), planAcmeOrder({ ...state, excluded: ['b'] }, 1)], [[], ['a']]);
});

test('an early retry makes due what blocks the app, unless the CA or the hourly allowance forbids it', () => {
  const now = 2 * HOUR_MS;
  const waiting = (name: string, more = {}) => ({ ...failure(name, 0, 3 * HOUR_MS), isRateLimited: false, ...more });
  const cases = [
    [
      [waiting('wiki.test'), waiting('root.test'), waiting('other.test')],
      ['wiki.test', 'root.test'],
    ],
    [[waiting('')], ['']],
    [[waiting('wiki.test'), waiting('root.test', { isRateLimited: true })], ['wiki.test']],
    [[waiting('wiki.test', { earlyMs: [HOUR_MS, now - 1], notBeforeMs: now })], ['wiki.test']],
    [[waiting('wiki.test', { earlyMs: [HOUR_MS + 1, now - 1] })], undefined],
    [[waiting('wiki.test', { notBeforeMs: now + 1 })], undefined],
    [[waiting('wiki.test', { isRateLimited: true })], undefined],
    [[waiting('wiki.test', { isRateLimited: undefined })], undefined],
    [[waiting('wiki.test'), waiting('', { isRateLimited: true })], undefined],
    [[waiting('root.test')], undefined],
  ];
  for (const [failures, expected] of cases) {
    const planned = planEarlyRetry({ wanted, certificate: undefined, failures }, 'wiki.test', now);
    assert.deepEqual(
      planned?.filter(isRetryingEarly).map(({ name }) => name),
      expected,
      JSON.stringify(failures),
    );
  }
  assert.equal(planEarlyRetry({ wanted, certificate, failures: [waiting('wiki.test')] }, 'wiki.test', now), undefined);
});

test('a retry requested every minute causes at most five failed validations in any hour', () => {
  let failures: readonly AcmeFailure[] = [];
  const attempts: number[] = [];
  for (let minute = 0; minute < 240; minute += 1) {
    const [now, base] = [minute * 60_000, { wanted, certificate: { ...certificate, names: ['root.test'] } }];
    const state = { ...base, failures: planEarlyRetry({ ...base, failures }, 'wiki.test', now) ?? failures };
    if (planAcmeOrder(state, now).length === 0) continue;
    attempts.push(minute);
    failures = [nextAcmeFailure(state, { name: 'wiki.test', detail: '', isRateLimited: false, retryAfterMs: 0 }, now)];
  }
  assert.deepEqual(attempts.slice(0, 5), [0, 1, 2, 17, 47]);
  assert.ok(
    attempts.slice(5).every((minute, index) => minute - attempts[index] >= 60),
    attempts.join(),
  );
});

test('if a supplied certificate covers the main name, the first app does not take its place', () => {
  const state = { wanted, certificate, failures: [failure('root.test', 61 * HOUR_MS, 85 * HOUR_MS)] };
  assert.deepEqual(planAcmeOrder(state, 61 * HOUR_MS), []);
  assert.deepEqual(planAcmeOrder({ ...state, isMainSupplied: true }, 61 * HOUR_MS), ['wiki.test']);
});
