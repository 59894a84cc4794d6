import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ActivityWatch } from './activity-watch.ts';

const PATIENCE_MS = 9_000;
const one = (state, bytes = 0, id = 'a') => [{ id, state, bytes, isApp: true }];
const query = (id = 'a') => [{ id, state: 'waiting', bytes: 0 }];

for (const [name, connectionsAt, expectedMs] of [
  ['no connection', () => [], 0],
  ['an idle stream', () => one('open', 500), 1_000],
  ['a request that is answered after 3 s', (ms) => (ms < 3_000 ? one('waiting') : []), 3_750],
  ['a long poll', () => one('waiting'), PATIENCE_MS],
  ['a query that is answered after 20 s', (ms) => (ms <= 20_000 ? query() : []), 23_000],
  ['a query that begins later', (ms) => (ms === 0 ? one('open') : query('b')), PATIENCE_MS],
  ['a stream of small events', (ms) => one('open', ms / 10), PATIENCE_MS],
  ['a download of 20 s', (ms) => one('open', 100 * Math.min(ms, 20_000)), 23_000],
  ['a download whose reader is slow for 20 s', (ms) => one(ms <= 20_000 ? 'blocked' : 'open'), 23_000],
  ['a download that begins later', (ms) => (ms === 0 ? one('open') : one('open', 100 * ms, 'b')), PATIENCE_MS],
  ['a reused connection', (ms) => (ms === 250 ? [] : one('open', 100 * ms)), PATIENCE_MS],
] as const) {
  test(`with ${name}, the root proxy is quiet after ${expectedMs} ms`, () => {
    let ms = 0;
    const watch = new ActivityWatch(() => connectionsAt(ms));
    while (ms < 60_000 && !watch.isQuiet(ms, PATIENCE_MS)) ms += 250;
    assert.equal(ms, expectedMs);
  });
}
