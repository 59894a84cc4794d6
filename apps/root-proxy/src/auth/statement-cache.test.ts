import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises';
import { eventually } from '@xylem/testkit/eventually';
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
  await eventually(() => cache.get('berlin') === 'statement 2');
});

test('a request that outlasts a failover and then fails is repeated at once', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const requests: PromiseWithResolvers<{ statement: string; validMs: number }>[] = [];
  const cache = new StatementCache({
    fetchStatement: () => {
      const request = Promise.withResolvers<{ statement: string; validMs: number }>();
      requests.push(request);
      return request.promise;
    },
    renewed: () => undefined,
    onProblem: () => undefined,
  });
  t.after(() => cache.close());
  const first = cache.obtain('berlin', VALID_MS);
  cache.fill();
  requests[0]?.reject(new Error('deadline exceeded'));
  await assert.rejects(first, /deadline exceeded/);
  assert.equal(requests.length, 2);
  requests[1]?.resolve({ statement: 'signed', validMs: VALID_MS });
  await sleep(0);
  assert.equal(cache.get('berlin'), 'signed');

  cache.renewAll();
  cache.fill();
  requests[2]?.reject(new Error('deadline exceeded'));
  await sleep(0);
  assert.equal(requests.length, 4, 'a renewal is repeated too');
  requests[3]?.resolve({ statement: 'renewed', validMs: VALID_MS });
  await sleep(0);
  assert.deepEqual([cache.get('berlin'), requests.length], ['renewed', 4]);
});

test('a statement from a registry whose clock was wrong is soon fetched again', async (t) => {
  const expired = `.${Buffer.from('{"iat":1,"exp":2}').toString('base64url')}.`;
  const statements = [expired, 'timely'];
  const cache = new StatementCache({
    fetchStatement: async () => ({ statement: statements.shift(), validMs: VALID_MS }),
    renewed: () => undefined,
    onProblem: (_key, detail) => assert.fail(detail),
  });
  t.after(() => cache.close());
  assert.equal(await cache.obtain('berlin', VALID_MS), expired);
  const realNow = performance.now.bind(performance);
  t.mock.method(performance, 'now', () => realNow() + 10_000);
  await eventually(() => cache.get('berlin') === 'timely');
});

const signed = (key: string) => ({ statement: `for ${key}`, validMs: VALID_MS });

for (const [name, answer, expected] of [
  ['statements that are due together share a request', (keys) => keys.map(signed), ['a+b+c']],
  ['those that a batch leaves out are requested alone', ([key]) => [signed(key)], ['a+b+c', 'b', 'c']],
  ['all are requested alone if the batch fails', () => assert.fail('unimplemented'), ['a+b+c', 'a', 'b', 'c']],
] as const) {
  test(name, async (t) => {
    t.mock.timers.enable({ apis: ['setTimeout', 'setInterval'] });
    const requests: string[] = [];
    const cache = new StatementCache({
      fetchStatement: async (key) => (requests.push(key), signed(key)),
      fetchBatch: async (keys) => (requests.push(keys.join('+')), answer(keys)),
      renewed: () => undefined,
      onProblem: (_key, detail) => assert.fail(detail),
    });
    t.after(() => cache.close());
    for (const key of 'abc') cache.keep(key, true);
    for (const round of ['first', 'renewal']) {
      cache.renewAll();
      await turn();
      assert.deepEqual(requests.splice(0), expected, round);
      for (const key of 'abc') assert.equal(cache.get(key), `for ${key}`);
    }
  });
}
