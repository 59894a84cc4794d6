import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { etcdctl, startEtcd } from '@xylem/testkit';
import { restoreEmbeddedStore } from './embedded/restore.ts';
import { openEmbeddedStore } from './embedded/store.ts';
import { restoreEtcdStore } from './etcd/restore.ts';
import { openEtcdStore } from './etcd/store.ts';
import type { RecordStore } from './record-store.ts';
import { revisionAfterRestore } from './restore.ts';
import type { RestoreRequest } from './restore.ts';
import { readSnapshot } from './snapshot.ts';
import type { Snapshot } from './snapshot.ts';
import { temporaryDirectory } from './testing/directory.ts';
import { put, Recorder, expectResult } from './testing/recorder.ts';

const KEY = '/xylem/authority/v1/';

interface Place {
  open(): RecordStore;
  restore(request: RestoreRequest): Promise<unknown>;
}

async function directory(t: TestContext): Promise<string> {
  const scratch = await temporaryDirectory();
  t.after(() => scratch.remove());
  return scratch.path;
}

async function embedded(t: TestContext): Promise<Place> {
  const dataDir = await directory(t);
  return {
    open: () => openEmbeddedStore({ dataDir }),
    restore: (request) => Promise.resolve().then(() => restoreEmbeddedStore(dataDir, request)),
  };
}

async function etcd(t: TestContext): Promise<Place & { readonly endpoint: string; readonly kept: Snapshot[] }> {
  const server = await startEtcd();
  t.after(() => server.dispose());
  const options = { endpoints: [server.endpoint] };
  const kept: Snapshot[] = [];
  const keepPrevious = (snapshot: Snapshot): Promise<void> => Promise.resolve(void kept.push(snapshot));
  return {
    endpoint: server.endpoint,
    kept,
    open: () => openEtcdStore(options),
    restore: (request) => restoreEtcdStore(options, { ...request, sessionsExpireMs: 0, keepPrevious }),
  };
}

async function using<T>(place: Place, work: (recorder: Recorder, store: RecordStore) => Promise<T>): Promise<T> {
  const store = place.open();
  const recorder = new Recorder(store);
  try {
    return await work(recorder, store);
  } finally {
    recorder.store.close();
    store.close();
  }
}

const snapshotOf = (place: Place): Promise<Snapshot> => using(place, (_, store) => readSnapshot(store));
const one = (value: string, force = false): RestoreRequest => ({
  records: [{ key: KEY + value, value }],
  minRevision: 0n,
  force,
});

async function leaseOf({ store }: Recorder, ttlMs: number): Promise<bigint> {
  return expectResult(await store.run({ type: 'leaseGrant', ttlMs }, 10_000), 'leaseGrant').lease;
}

for (const [name, make] of Object.entries({ embedded, etcd })) {
  test(`${name}: a 20 MB snapshot taken under write load is consistent`, async (t) => {
    const place = await make(t);
    const records = Array.from({ length: 2_500 }, (_, n) => ({ key: `${KEY}m/${n}`, value: 'é'.repeat(4_000) }));
    await place.restore({ records, minRevision: 0n, force: false });
    await using(place, async (recorder, store) => {
      const state = { isDone: false };
      // Use the first and the last key, because they are read on different pages.
      const both = (n: number): Promise<bigint> => recorder.write(put(`${KEY}a`, `${n}`), put(`${KEY}z`, `${n}`));
      const first = await both(0);
      const load = (async () => {
        for (let n = 1; !state.isDone; n += 1) await both(n);
      })();
      const snapshot = await readSnapshot(store).finally(() => (state.isDone = true));
      await load;
      assert.equal(snapshot.records.length, 2_502);
      const expected = String(snapshot.revision - first);
      assert.deepEqual([snapshot.records[0]?.value, snapshot.records.at(-1)?.value], [expected, expected]);
    });
  });

  test(`${name}: a restore keeps values and expiry, drops sessions, and continues above the given revision`, async (t) => {
    const [source, target] = await Promise.all([make(t), make(t)]);
    const { records } = await using(source, async (recorder, store) => {
      const lease = await leaseOf(recorder, 600_000);
      await recorder.write(put(`${KEY}a`, 'stays'), put(`${KEY}b`, 'expires', lease), put('/xylem/v1/p', '', lease));
      return readSnapshot(store);
    });
    const minRevision = 9_000_000_000_000n;
    await target.restore({ records, minRevision, force: false });
    const [stays, expires, ...others] = (await snapshotOf(target)).records;
    assert.deepEqual([stays, expires?.value, others], [{ key: `${KEY}a`, value: 'stays' }, 'expires', []]);
    assert.ok(Math.abs((expires?.ttlMs ?? 0) - 600_000) < 60_000);
    assert.ok((await using(target, (recorder) => recorder.write(put(`${KEY}c`, '')))) > minRevision);
  });

  test(`${name}: a deployment is replaced only by force, and its revisions do not decrease`, async (t) => {
    const place = await make(t);
    await place.restore({ ...one('old'), minRevision: 9_000_000_000_000n });
    await assert.rejects(place.restore(one('new')), /already contains a deployment; .*--force/);
    const before = await snapshotOf(place);
    assert.deepEqual(before.records, one('old').records);
    await place.restore(one('new', true));
    const after = await snapshotOf(place);
    assert.deepEqual(after.records, one('new').records);
    assert.ok(after.revision > before.revision);
  });

  test(`${name}: a running deployment is not replaced, even by force`, async (t) => {
    const place = await make(t);
    await using(place, async (recorder, store) => {
      await recorder.write(put(`${KEY}old`, 'old'), put('/xylem/v1/p', '', await leaseOf(recorder, 600_000)));
      await assert.rejects(place.restore(one('new', true)), /is in use; stop/);
      assert.deepEqual((await readSnapshot(store)).records, one('old').records);
    });
  });
}

test('embedded: a damaged file is replaced only by force, and is kept', async (t) => {
  const dataDir = await directory(t);
  writeFileSync(join(dataDir, 'store.db'), 'damaged');
  assert.throws(() => restoreEmbeddedStore(dataDir, one('new')), /is not a Xylem store; add --force/);
  assert.equal(readFileSync(restoreEmbeddedStore(dataDir, one('new', true)) ?? '', 'utf8'), 'damaged');
});

test('etcd: a restore saves the replaced records first, preserves unrelated keys and is detected by a running registry', async (t) => {
  const place = await etcd(t);
  await etcdctl(place.endpoint, ['put', '/other', 'kept']);
  await place.restore(one('old'));
  const maintenance = place.open().maintain();
  t.after(() => maintenance.close());
  assert.equal((await maintenance.check()).kind, 'writable');
  await place.restore({ ...one('new', true), minRevision: 5n });
  assert.deepEqual(
    place.kept.map(({ records }) => records),
    [one('old').records],
  );
  assert.equal((await etcdctl(place.endpoint, ['get', '/other', '--print-value-only'])).stdout, 'kept\n');
  assert.partialDeepStrictEqual(await maintenance.check(), { kind: 'unwritable', cause: 'replaced' });
});

test('etcd: an interrupted restore is unusable until it is repeated', async (t) => {
  const place = await etcd(t);
  const tooLarge = { key: `${KEY}z`, value: 'x'.repeat(1_800_000) };
  await assert.rejects(
    place.restore({ ...one('a'), records: [...one('a').records, tooLarge] }),
    /cannot restore into etcd/,
  );
  await assert.rejects(snapshotOf(place), /a restore is running or was interrupted/);
  await place.restore(one('b'));
  assert.deepEqual((await snapshotOf(place)).records, one('b').records);
});

test('the revision after a restore grows with time, also for a source that is ahead of the clock', () => {
  assert.equal(revisionAfterRestore(7n, 1_000, 5_000), 5_000n);
  assert.equal(revisionAfterRestore(90_000n, 1_000, 5_000), 94_000n);
  assert.equal(revisionAfterRestore(7n, 5_000, 1_000), 1_000_005_000n);
});
