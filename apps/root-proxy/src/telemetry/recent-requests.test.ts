import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RecentRequests, summarizeCounts } from './recent-requests.ts';

const MINUTE_MS = 60_000;

test('percentiles come from the sum of all root proxies, and are accurate to a tenth', () => {
  for (const slowMs of [7, 130, 3_000, 3_000_000]) {
    const [p1, p2] = [new RecentRequests(), new RecentRequests()];
    for (let count = 0; count < 94; count += 1) p1.add('wiki', 0.3, 0);
    for (let count = 0; count < 6; count += 1) p2.add('wiki', slowMs, 0);
    for (const proxy of [p1, p2]) proxy.addError('wiki', 0);
    const [{ p95Ms, ...rest }] = summarizeCounts([...p1.list(0), ...p2.list(0)]);
    assert.deepEqual(rest, { app: 'wiki', requests: 100, errors: 2, medianMs: 1 });
    assert.ok(Math.abs(p95Ms / slowMs - 1) < 0.1, `${p95Ms} for ${slowMs}`);
  }
});

test('a request is forgotten after 15 minutes', () => {
  const recent = new RecentRequests();
  recent.add('wiki', 5, 0);
  recent.add('wiki', 5, 5 * MINUTE_MS);
  const countAt = (minute: number) => summarizeCounts(recent.list(minute * MINUTE_MS))[0]?.requests;
  assert.deepEqual([14.9, 15, 19.9, 20].map(countAt), [2, 1, 1, undefined]);
});

test('a download that is cut off long after its request has no latency', () => {
  assert.deepEqual(summarizeCounts([{ app: 'wiki', buckets: [], errors: 1 }]), [
    { app: 'wiki', requests: 0, errors: 1, medianMs: 0, p95Ms: 0 },
  ]);
});

test('absurd counts from one proxy still fit the response', () => {
  const absurd = { app: 'wiki', buckets: Array(500).fill(2 ** 32 - 1), errors: 2 ** 32 - 1 };
  const [{ app: _app, ...figures }] = summarizeCounts([absurd, absurd]);
  assert.ok(Object.values(figures).every((figure) => figure < 2 ** 32));
});
