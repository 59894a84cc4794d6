import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { etcdctl, startEtcd } from '@xylem/testkit';
import { CompactionPlanner } from './etcd/compaction.ts';
import { openEtcdStore } from './etcd/store.ts';
import { put, Recorder } from './testing/recorder.ts';

const MINUTE_MS = 60_000;

async function etcdWith(t: TestContext, flags: readonly string[] = []) {
  const etcd = await startEtcd({ flags });
  const store = openEtcdStore({ endpoints: [etcd.endpoint] });
  const [recorder, maintenance] = [new Recorder(store), store.maintain()];
  t.after(async () => {
    recorder.store.close();
    maintenance.close();
    await etcd.dispose();
  });
  return { etcd, recorder, maintenance };
}

test('compaction keeps five minutes of history, at most 6,000 revisions, and none in a full store', () => {
  const planner = new CompactionPlanner();
  assert.equal(planner.due(100n, 0, false), 1n);
  planner.compacted(1n);
  assert.equal(planner.due(200n, 4 * MINUTE_MS, false), undefined);
  assert.equal(planner.due(300n, 5 * MINUTE_MS, false), 100n);
  planner.compacted(100n);
  assert.equal(planner.due(6_099n, 6 * MINUTE_MS, false), undefined);
  assert.equal(planner.due(6_100n, 6 * MINUTE_MS, false), 1_100n);
  planner.compacted(1_100n);
  assert.equal(planner.due(6_200n, 11 * MINUTE_MS, false), undefined);
  assert.equal(planner.due(6_200n, 11 * MINUTE_MS, true), 6_200n);
  planner.compacted(6_200n);
  assert.equal(planner.due(6_200n, 11 * MINUTE_MS, true), undefined);
});

test('a large store keeps one revision per key, but none that is old', () => {
  const planner = new CompactionPlanner();
  planner.counted(400_000n);
  planner.compacted(1n);
  assert.equal(planner.due(90_000n, 0, false), undefined);
  assert.equal(planner.due(402_000n, MINUTE_MS, false), 2_000n);
  assert.equal(planner.due(402_000n, 5 * MINUTE_MS, false), 90_000n);
  planner.counted(10n);
  assert.equal(planner.due(402_000n, 5 * MINUTE_MS, false), 397_000n);
});

test('the write check adds no revision', async (t) => {
  const { recorder, maintenance } = await etcdWith(t);
  const before = await recorder.write(put('/xylem/v1/a', '1'));
  assert.deepEqual(await maintenance.check(), { kind: 'writable' });
  assert.equal(await recorder.write(put('/xylem/v1/a', '2')), before + 1n);
});

test('an etcd that ran out of space is reported, and the remedy it names makes it writable', async (t) => {
  const { etcd, recorder, maintenance } = await etcdWith(t, ['--quota-backend-bytes=2097152']);
  recorder.store.openWatch(1, await recorder.write(put('/xylem/v1/a', 'first')));
  await recorder.opened(1);
  const fill = { type: 'txn', compares: [], success: [put('/xylem/big', 'x'.repeat(100_000))], failure: [] } as const;
  while ((await recorder.store.run(fill, 10_000)).status === 'done');
  const condition = await maintenance.check();
  assert.ok(condition.kind === 'unwritable');
  assert.equal(condition.cause, 'quota');
  assert.match(condition.remedy, /etcdctl defrag --cluster.*etcdctl alarm disarm/);
  await recorder.until('the first event', () => recorder.told(1)[0]);
  const compacted = await maintenance.compact();
  assert.ok(compacted !== undefined);
  // etcd frees the space in the background.
  while ((await maintenance.sizeBytes()) > 1_000_000)
    assert.equal((await etcdctl(etcd.endpoint, ['defrag', '--cluster'])).code, 0);
  await etcdctl(etcd.endpoint, ['alarm', 'disarm']);
  assert.deepEqual(await maintenance.check(), { kind: 'writable' });
  await recorder.write(put('/xylem/v1/a', 'second'));
  await recorder.until('the second event on the same watch', () => recorder.told(1)[1]);
});

test('a watch that resumes exactly at a compacted deletion reports the missed event', async (t) => {
  const { etcd, recorder } = await etcdWith(t);
  await recorder.write(put('/xylem/v1/a', '1'));
  const deleted = await recorder.write({ type: 'delete', key: '/xylem/v1/a' });
  await recorder.write(put('/xylem/v1/b', '1'));
  assert.equal((await etcdctl(etcd.endpoint, ['compact', '--physical', String(deleted)])).code, 0);
  recorder.store.openWatch(1, deleted);
  const first = await recorder.until('a result', ({ type }) => (type === 'watchOpened' ? undefined : type));
  assert.equal(first, 'watchCompacted');
});
