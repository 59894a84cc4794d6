import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { LeaseId, StoreResult, TxnStep } from '../types.ts';
import type { LeaseIdSource } from './leases.ts';
import { MvccStore } from './store.ts';
import type { MvccHistoryResult, MvccConfig, MvccRejection } from './store.ts';

const END = '~';

function seeded(): LeaseIdSource {
  let draws = 0;
  return { next: () => ((draws += 1) * 0.618_033_988_749_895) % 1 };
}

function storeWith(config: MvccConfig = {}): MvccStore {
  return new MvccStore(config, seeded(), 0);
}

function txn(store: MvccStore, now: number, ...success: readonly TxnStep[]): StoreResult | MvccRejection {
  return store.execute({ type: 'txn', compares: [], success, failure: [] }, now);
}

function put(key: string, value = 'v', lease: LeaseId = 0n): TxnStep {
  return { type: 'put', key, value, lease };
}

function grant(store: MvccStore, seconds: number, now = 0): LeaseId {
  const result = store.execute({ type: 'leaseGrant', ttlMs: seconds * 1_000 }, now);
  assert.ok(result.type === 'leaseGrant');
  return result.lease;
}

function causeOf(result: StoreResult | MvccRejection): string {
  return result.type === 'refusal' ? result.cause : result.type;
}

function changesOf(store: MvccStore, from: bigint): MvccHistoryResult {
  return store.changesSince(from, store.revision, { start: '', end: END });
}

test('a revision jump preserves the keys and discards the history', () => {
  const told: string[] = [];
  const store = storeWith({ onChange: (change) => told.push(change.type === 'committed' ? `${change.revision}` : '') });
  txn(store, 0, put('a'), put('b'));
  const before = store.list('', END);
  store.jump(1_000n);
  assert.deepEqual([store.revision, store.list('', END)], [1_000n, before]);
  assert.equal(changesOf(store, 999n).type, 'compacted');
  txn(store, 0, put('next'));
  assert.deepEqual([store.revision, changesOf(store, 1_000n).type], [1_001n, 'changes']);
  assert.deepEqual(told, ['2', '1000', '1001']);
});

test('a restored snapshot is independent of later writes and of other copies', () => {
  const store = storeWith();
  txn(store, 0, put('a'));
  const lease = grant(store, 10);
  const backup = store.snapshot();
  txn(store, 0, put('b'));
  const restored = new MvccStore({}, seeded(), 0, backup);
  txn(restored, 0, put('x'));
  const twice = new MvccStore({}, seeded(), 0, backup);
  txn(twice, 0, put('y'));
  const keysOf = (each: MvccStore): string =>
    each
      .list('', END)
      .map(({ key }) => key)
      .join('');
  assert.deepEqual([store, restored, twice].map(keysOf), ['ab', 'ax', 'ay']);
  assert.deepEqual([restored.leases(), twice.leases()], [[lease], [lease]]);
});

test('leases expire on time and in order, each in its own revision', () => {
  const store = storeWith();
  txn(store, 0, put('later', 'v', grant(store, 3)));
  txn(store, 0, put('sooner', 'v', grant(store, 2)));
  assert.equal(store.nextTimeout(), 2_000);
  store.advance(1_999);
  assert.equal(store.list('', END).length, 2);
  store.advance(5_000);
  const told = changesOf(store, 4n);
  assert.deepEqual(told.type === 'changes' && told.events, [
    { type: 'delete', key: 'sooner', modRevision: 4n },
    { type: 'delete', key: 'later', modRevision: 5n },
  ]);
  assert.equal(store.nextTimeout(), undefined);
});

test('a keepalive restores the full TTL unless the lease has expired', () => {
  const store = storeWith();
  const lease = grant(store, 2);
  assert.equal(store.keepAlive(lease, 1_900), 2_000);
  assert.equal(store.keepAlive(lease, 3_899), 2_000);
  assert.equal(store.keepAlive(lease, 5_899), 0);
  assert.equal(causeOf(txn(store, 5_899, put('a', 'v', lease))), 'lease-not-found');
});

test('leases get their full TTL again after a restart', () => {
  const store = storeWith();
  txn(store, 0, put('a', 'v', grant(store, 10)));
  const again = new MvccStore({}, seeded(), 9_000, store.snapshot());
  again.advance(18_999);
  assert.equal(again.list('', END).length, 1);
  again.advance(19_000);
  assert.equal(again.list('', END).length, 0);
});

test('history is trimmed to its limits in batches', () => {
  const counted = storeWith({ keepRevisions: 80 });
  for (let index = 0; index < 200; index += 1) txn(counted, 0, put('k'));
  assert.equal(changesOf(counted, counted.revision - 92n).type, 'compacted');
  assert.equal(changesOf(counted, counted.revision - 78n).type, 'changes');
  const crowded = storeWith({ quotaBytes: 100_000 });
  for (let index = 0; index < 1_000; index += 1)
    assert.equal(txn(crowded, 0, put(`k${index % 10}`, 'x'.repeat(1_000))).type, 'txn');
  assert.equal(changesOf(crowded, crowded.revision - 25n).type, 'compacted');
  assert.equal(changesOf(crowded, crowded.revision - 5n).type, 'changes', 'some history is left');
});

test('a store that is full refuses writes until there is room again', () => {
  const store = storeWith({ quotaBytes: 2_000 });
  for (let index = 0; index < 8; index += 1) txn(store, 0, put(`k${index}`));
  assert.equal(causeOf(txn(store, 0, put('k'))), 'no-space');
  assert.equal(causeOf(store.execute({ type: 'leaseGrant', ttlMs: 10_000 }, 0)), 'no-space');
  assert.equal(causeOf(txn(store, 0, { type: 'delete', key: 'k1' })), 'txn');
  assert.equal(causeOf(txn(store, 0, put('k'))), 'txn');
});
