import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { StatementCache } from './statement-cache.ts';

const VALID_MS = 15 * 60_000;

test('statements are fetched again when the wall clock jumps past their expiry', async (t) => {
  let fetches = 0;
  const cache = new StatementCache({
    fetchStatement: async () => ({ statement: `statement ${(fetches += 1)}`, validMs: VALID_MS }),
    renewed: () => undefined,
    onProblem: (_key, detail) => assert.fail(detail),
  });
  t.after(() => cache.close());
  assert.equal(await cache.obtain('berlin', VALID_MS), 'statement 1');
  const realNow = Date.now;
  t.mock.method(Date, 'now', () => realNow() + 2 * VALID_MS);
  while (cache.get('berlin') !== 'statement 2') await sleep(20, undefined, { signal: t.signal });
});
