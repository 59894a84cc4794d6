import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { readSnapshot } from '@xylem/store';
import { startEtcd } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { ops } from '../testing/observe.ts';
import { startRegistryWithCa, connectToEtcd } from '../testing/world.ts';

const SITES = 100_000;
const SITES_PER_TRANSACTION = 25;
const CLAIM = JSON.stringify({ agent: 'a1', nonce: 'n', incarnation: '1' });
const put = (key: string, value: string) => ({ type: 'put', key, value, lease: 0n });

test('a backup and a second registry get through 400,000 keys at 300 writes a second', async (t) => {
  const etcd = await startEtcd();
  t.after(() => etcd.dispose());
  const first = await startRegistryWithCa(t, 'r1', connectToEtcd(etcd.endpoint));
  const store = connectToEtcd(etcd.endpoint);
  const client = store.connect({ watched: { start: 'a', end: 'b' }, now: () => 0, onNotification: () => undefined });
  t.after(() => client.close());
  const write = (success) => client.run({ type: 'txn', compares: [], success, failure: [] }, LONG_WAIT.timeoutMs);
  for (let start = 0; start < SITES; start += SITES_PER_TRANSACTION) {
    const steps = Array.from({ length: SITES_PER_TRANSACTION }, (_, index) => `s${start + index}`).flatMap((site) => [
      put(`/xylem/authority/v1/load/${site}`, 'x'.repeat(800)),
      ...['p1', 'p2', 'p3'].map((proxy) => put(`/xylem/v1/claims/${site}/${proxy}`, CLAIM)),
    ]);
    assert.equal((await write(steps)).status, 'done');
  }
  const done = new AbortController();
  const writing = (async () => {
    while (!done.signal.aborted)
      await Promise.all([delay(100), ...Array.from({ length: 30 }, (_, n) => write([put(`/xylem/load/${n}`, '')]))]);
  })();
  try {
    let startedAt = performance.now();
    const { records } = await readSnapshot(store);
    assert.equal(records.filter(({ key }) => key.includes('/v1/load/')).length, SITES);
    t.diagnostic(`the snapshot took ${Math.round(performance.now() - startedAt)} ms`);
    startedAt = performance.now();
    const second = await startRegistryWithCa(t, 'r2', connectToEtcd(etcd.endpoint));
    await eventually(() => ops(second, '/metrics'), /^xylem_store_reachable 1$/m, LONG_WAIT);
    t.diagnostic(`the second registry was ready after ${Math.round(performance.now() - startedAt)} ms`);
    assert.doesNotMatch([...first.lines, ...second.lines].join(''), /compacted before|has been compacted/);
  } finally {
    done.abort();
    await writing;
  }
});
