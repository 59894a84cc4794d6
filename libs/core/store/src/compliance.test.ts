import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { describe, it } from 'node:test';
import type { TestContext } from 'node:test';
import { etcdctl, startEtcd } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { withoutPrograms } from '@xylem/testkit/skips';
import * as fc from 'fast-check';
import type { LeaseId, StoreOperation, StoreOutcome, TxnStep } from './types.ts';
import { MvccStore } from './mvcc/store.ts';
import { openEmbeddedStore } from './embedded/store.ts';
import { openEtcdStore } from './etcd/store.ts';
import type { RecordStore } from './record-store.ts';
import { temporaryDirectory } from './testing/directory.ts';
import { migrateEmbeddedStoreToEtcd } from './migrate-to-etcd.ts';
import { expectDone, put, Recorder, expectResult } from './testing/recorder.ts';

/** Checks that both store backends behave identically for every operation that a registry uses. */

const A = '/xylem/v1/a';
const ALL = { type: 'range', key: '/xylem/v1/', end: '/xylem/v10', revision: 0n, limit: 100 } as const;
const KEPT = '/xylem/authority/v1/trust';
const WITHOUT_ETCD = withoutPrograms('etcd', 'etcdctl');
/** Number of revisions of history that the embedded store retains. */
const KEPT_REVISIONS = 16;

interface Opened {
  readonly client: Recorder;
  /** Compacts the history before this revision, which must be followed by at least KEPT_REVISIONS others. */
  compact(revision: bigint): Promise<unknown>;
}

async function openEmbedded(t: TestContext): Promise<Opened> {
  const directory = await temporaryDirectory();
  const store = openEmbeddedStore({ dataDir: directory.path, keepRevisions: KEPT_REVISIONS });
  t.after(async () => {
    store.close();
    await directory.remove();
  });
  return { client: connect(t, store), compact: () => Promise.resolve() };
}

async function openEtcd(t: TestContext): Promise<Opened> {
  const etcd = await startEtcd();
  t.after(() => etcd.dispose());
  const client = connect(t, openEtcdStore({ endpoints: [etcd.endpoint] }));
  return { client, compact: (revision) => etcdctl(etcd.endpoint, ['compact', `${revision}`]) };
}

async function openMoved(t: TestContext): Promise<Opened> {
  const [directory, etcd] = [await temporaryDirectory(), await startEtcd()];
  t.after(() => Promise.all([directory.remove(), etcd.dispose()]));
  const before = openEmbeddedStore({ dataDir: directory.path });
  const client = connect(t, before);
  const { lease } = expectResult(await client.store.run({ type: 'leaseGrant', ttlMs: 60_000 }, WAIT_MS), 'leaseGrant');
  const newest = await client.write(
    put(KEPT, 'x'),
    put(`${KEPT}/leased`, 'y', lease),
    put('/xylem/v1/proxies/p1', 'z'),
  );
  before.close();

  const options = { endpoints: [etcd.endpoint] };
  await migrateEmbeddedStoreToEtcd(directory.path, options);
  assert.deepEqual(readdirSync(directory.path), ['store.db.moved']);
  const moved = connect(t, openEtcdStore(options));
  const kept = expectDone(await moved.store.run({ ...ALL, key: KEPT, end: `${KEPT}0` }, WAIT_MS));
  assert.ok(kept.header.revision > newest, 'revisions go on');
  assert.ok(kept.result.type === 'range');
  assert.deepEqual(
    kept.result.kvs.map(({ value, lease: own }) => [value, own === 0n]),
    [
      ['x', true],
      ['y', false],
    ],
  );
  const { stdout } = await etcdctl(etcd.endpoint, ['get', '--print-value-only', '/xylem/revisions-after']);
  const base = BigInt(stdout.trim());
  const compact = (revision: bigint): Promise<unknown> => etcdctl(etcd.endpoint, ['compact', `${revision - base}`]);
  return { client: moved, compact };
}

function connect(t: TestContext, store: RecordStore): Recorder {
  const client = new Recorder(store);
  t.after(() => client.store.close());
  return client;
}

function txn(...success: readonly TxnStep[]): StoreOperation {
  return { type: 'txn', compares: [], success, failure: [] };
}

function causeOf(outcome: StoreOutcome): string {
  return outcome.status === 'failed' ? outcome.cause : outcome.status;
}

for (const { name, open } of [
  { name: 'the embedded store', open: openEmbedded },
  { name: 'etcd', open: openEtcd },
  { name: 'an etcd that took over from an embedded store', open: openMoved },
]) {
  describe(`a registry at ${name}`, { skip: open !== openEmbedded && WITHOUT_ETCD }, () => {
    it('compares, writes and reads in one revision', async (t) => {
      const { store } = (await open(t)).client;
      const acquire = (value: string): Promise<StoreOutcome> =>
        store.run(
          {
            type: 'txn',
            compares: [{ key: A, target: 'create', equals: 0n }],
            success: [put(A, value)],
            failure: [{ type: 'get', key: A }],
          },
          WAIT_MS,
        );
      const { revision } = expectDone(await acquire('ünï')).header;
      const second = expectResult(await acquire('two'), 'txn');
      assert.equal(second.succeeded, false);
      const expected = { key: A, value: 'ünï', createRevision: revision, modRevision: revision, lease: 0n };
      assert.deepEqual(second.steps, [expected]);
      const byValue = {
        type: 'txn',
        compares: [{ key: A, target: 'value', equals: 'ünï' }],
        success: [{ type: 'delete', key: A }],
        failure: [],
      } as const;
      assert.equal(expectResult(await store.run(byValue, WAIT_MS), 'txn').succeeded, true);
      assert.equal(expectResult(await store.run(byValue, WAIT_MS), 'txn').succeeded, false, 'no key has no value');
      assert.deepEqual(expectResult(await store.run(ALL, WAIT_MS), 'range').kvs, []);
    });

    it('reads a paginated range at one revision, and reports compacted history', async (t) => {
      const { client, compact } = await open(t);
      await client.write(put('/xylem/v1/a', '1'), put('/xylem/v1/b', '2'), put('/xylem/v1/c', '3'));
      const first = expectDone(await client.store.run({ ...ALL, limit: 2 }, WAIT_MS));
      await client.write(put('/xylem/v1/d', 'later'));
      assert.ok(first.result.type === 'range');
      const [last] = first.result.kvs.slice(-1);
      const page = { ...ALL, key: `${last?.key ?? ''}\0`, revision: first.header.revision, limit: 2 };
      const rest = first.result.more ? expectResult(await client.store.run(page, WAIT_MS), 'range').kvs : [];
      assert.deepEqual(
        [...first.result.kvs, ...rest].map(({ key }) => key),
        ['/xylem/v1/a', '/xylem/v1/b', '/xylem/v1/c'],
      );
      for (let index = 0; index < 2 * KEPT_REVISIONS; index += 1) await client.write(put(A, `${index}`));
      await compact(first.header.revision + 1n);
      assert.equal(causeOf(await client.store.run(page, WAIT_MS)), 'compacted');
      client.store.openWatch(1, first.header.revision);
      await client.until('compaction', (event) => (event.type === 'watchCompacted' ? event : undefined));
    });

    it('deletes keys when their lease ends, and rejects writes under an expired lease', async (t) => {
      const { client } = await open(t);
      const grant = { type: 'leaseGrant', ttlMs: 10_000 } as const;
      const { lease, ttlMs } = expectResult(await client.store.run(grant, WAIT_MS), 'leaseGrant');
      assert.equal(ttlMs, 10_000);
      await client.write(put(A, 'x', lease), put('/xylem/v1/b', 'y', lease));
      expectResult(await client.store.run({ type: 'leaseRevoke', lease }, WAIT_MS), 'leaseRevoke');
      assert.deepEqual(expectResult(await client.store.run(ALL, WAIT_MS), 'range').kvs, []);
      const again = await client.store.run({ type: 'leaseRevoke', lease }, WAIT_MS);
      const late = await client.store.run(txn(put('/xylem/v1/c', 'x'), put(A, 'x', lease)), WAIT_MS);
      assert.deepEqual([again, late].map(causeOf), ['lease-not-found', 'lease-not-found']);
      assert.deepEqual(expectResult(await client.store.run(ALL, WAIT_MS), 'range').kvs, [], 'all or nothing');
    });

    it('keeps a lease alive, and reports an expired lease and its deleted keys', async (t) => {
      const { client } = await open(t);
      const grant = { type: 'leaseGrant', ttlMs: 2_000 } as const;
      const { lease } = expectResult(await client.store.run(grant, WAIT_MS), 'leaseGrant');
      const written = await client.write(put(A, 'x', lease));
      const before = performance.now();
      client.store.keepAlive(lease);
      const answer = (id: LeaseId) =>
        client.until('answer', (event) => (event.type === 'leaseKeptAlive' && event.lease === id ? event : undefined));
      const { sentAt, ttlMs } = await answer(lease);
      assert.ok(sentAt >= before && sentAt <= performance.now());
      assert.equal(ttlMs, 2_000);
      client.store.openWatch(1, written + 1n);
      await client.until('the end of the lease', () => client.told(1).find(({ type }) => type === 'delete'));
      assert.ok(performance.now() - before >= 1_900, 'not before its time');
      client.store.keepAlive(4_711n);
      assert.equal((await answer(4_711n)).ttlMs, 0);
    });

    it('watches from a past revision, and delivers nothing after the watch is closed', async (t) => {
      const { client } = await open(t);
      const first = await client.write(put(A, '1'));
      await client.write(put('/elsewhere', 'x'));
      await client.write({ type: 'delete', key: A });
      client.store.openWatch(1, first);
      await client.opened(1);
      const last = await client.write(put('/xylem/v1/b', '2'), put('/xylem/v1/c', '3'));
      const advanced = (watch: number, to: bigint) =>
        client.until(`revision ${to}`, (event) =>
          event.type === 'watchAdvanced' && event.watch === watch && event.revision >= to ? event : undefined,
        );
      await advanced(1, last);
      assert.deepEqual(
        client
          .told(1)
          .map((event) =>
            event.type === 'put'
              ? `${event.kv.key}=${event.kv.value}@${event.kv.modRevision}`
              : `-${event.key}@${event.modRevision}`,
          ),
        [`${A}=1@${first}`, `-${A}@${first + 2n}`, `/xylem/v1/b=2@${last}`, `/xylem/v1/c=3@${last}`],
      );
      const told = client.told(1).length;
      client.store.closeWatch(1);
      client.store.openWatch(2, last + 1n);
      await advanced(2, await client.write(put(A, '4')));
      assert.equal(client.told(1).length, told);
    });

    it('rejects invalid operations', async (t) => {
      const { store } = (await open(t)).client;
      const many = Array.from({ length: 129 }, (_, index) => put(`/xylem/v1/${index}`, 'x'));
      const wrong = [txn(put(A, '1'), put(A, '2')), txn(put('', 'x')), txn(...many), { ...ALL, revision: 1n << 60n }];
      for (const operation of wrong) assert.equal(causeOf(await store.run(operation, WAIT_MS)), 'refused');
      store.close();
      assert.equal(causeOf(await store.run(ALL, WAIT_MS)), 'unavailable');
    });
  });
}

const keys = fc.constantFrom('/xylem/v1/a', '/xylem/v1/b', '/xylem/v1/b/c');
const step: fc.Arbitrary<TxnStep> = fc.oneof(
  fc.record({ type: fc.constant('get'), key: keys }),
  fc.record({ type: fc.constant('delete'), key: keys }),
  fc.record({ type: fc.constant('put'), key: keys, value: fc.constantFrom('1', '2'), lease: fc.constant(0n) }),
);
const revision = fc.bigInt({ min: 0n, max: 12n });
const operation: fc.Arbitrary<StoreOperation> = fc.oneof(
  fc.record({
    type: fc.constant('txn'),
    compares: fc.array(
      fc.oneof(
        fc.record({ key: keys, target: fc.constantFrom('create', 'mod'), equals: revision }),
        fc.record({ key: keys, target: fc.constant('value'), equals: fc.constantFrom('1', '2') }),
      ),
      { maxLength: 1 },
    ),
    success: fc.array(step, { maxLength: 4 }),
    failure: fc.array(step, { maxLength: 4 }),
  }),
  fc.record({ type: fc.constant('range'), key: keys, end: keys, revision: fc.constant(0n), limit: fc.constant(100) }),
);

it(
  'the core of the embedded store gives the same answers as etcd to the same operations',
  { skip: WITHOUT_ETCD },
  async (t) => {
    const operations = await fc.sample(operation, { numRuns: 600, seed: 42 });
    const { store } = (await openEtcd(t)).client;
    const core = new MvccStore({}, { next: () => 0.5 }, 0);
    for (const each of operations) {
      const result = core.execute(each, 0);
      const outcome = await store.run(each, WAIT_MS);
      assert.deepEqual(
        result.type === 'refusal' ? result.cause : [core.revision, result],
        outcome.status === 'done' ? [outcome.header.revision, outcome.result] : causeOf(outcome),
      );
    }
  },
);
