import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { IDENTITIES_PREFIX, decodeIdentity, encodeRecord, identityKey } from '@xylem/pki';
import type { IdentityRecord, VersionedRecord } from '@xylem/pki';
import { startEtcd } from '@xylem/testkit';
import { STORES, connectToEtcd } from '../testing/world.ts';
import { openRegistryStore, RecordError, StoreDownError } from './registry-store.ts';
import type { RegistryStore } from './registry-store.ts';
import { pruneExpiredIdentities } from '../certificates/identities/prune-identities.ts';

const DAY_MS = 24 * 60 * 60_000;
const NOW = Date.now();

function record(identity: string, change: Partial<IdentityRecord> = {}): IdentityRecord {
  return {
    identity,
    generation: 1,
    key: 'k',
    previousKey: '',
    issuedAtMs: NOW,
    notAfterMs: NOW,
    root: 'r',
    trust: 1,
    address: '',
    revoked: undefined,
    ...change,
  };
}

function write(store: RegistryStore, before: VersionedRecord<unknown>, value: IdentityRecord): Promise<boolean> {
  return store.commit({
    compares: [{ key: before.key, modRevision: before.modRevision }],
    steps: [{ type: 'put', key: before.key, value: encodeRecord(value), lease: 0n }],
  });
}

function read(store: RegistryStore, identity: string): Promise<VersionedRecord<IdentityRecord>> {
  return store.read(identityKey(identity), decodeIdentity);
}

/** Resolves when the mirror has the value. Only the test's timeout limits the wait. */
async function mirrored(store: RegistryStore, key: string, wanted: string | undefined): Promise<void> {
  while (store.mirror.get(key) !== wanted) {
    await new Promise<void>((resolve) => {
      const stop = store.mirror.onChange(() => {
        stop();
        resolve();
      });
    });
  }
}

for (const kind of STORES) {
  describe(`registry records in the ${kind.name}`, () => {
    it('are written only if they have not changed since they were read', async (t) => {
      const store = openRegistryStore(await kind.open(t), () => undefined);
      t.after(() => store.close());
      const before = await read(store, 'proxy/p1');
      assert.equal(before.record, undefined);
      assert.ok(await write(store, before, record('proxy/p1')));
      assert.equal(await write(store, before, record('proxy/p1', { generation: 2 })), false);
      const after = await read(store, 'proxy/p1');
      assert.equal(after.record?.generation, 1);
      assert.ok(await write(store, after, record('proxy/p1', { generation: 2 })));
    });

    it('expire after their TTL, and the mirror reflects every change', async (t) => {
      const store = openRegistryStore(await kind.open(t), () => undefined);
      t.after(() => store.close());
      store.mirror.start();
      const key = `${IDENTITIES_PREFIX}proxy/short`;
      const value = encodeRecord(record('proxy/short'));
      assert.ok(await store.commit({ compares: [], steps: [{ type: 'putFor', key, value, ttlMs: 1_000 }] }));
      await mirrored(store, key, value);
      assert.deepEqual(store.mirror.under(IDENTITIES_PREFIX), [value]);
      await mirrored(store, key, undefined);
    });

    it('that are invalid cause an error when read, and are omitted from lists', async (t) => {
      const store = openRegistryStore(await kind.open(t), () => undefined);
      t.after(() => store.close());
      const put = (key: string, value: string) => ({ type: 'put' as const, key, value, lease: 0n });
      const key = identityKey('proxy/bad');
      await store.commit({
        compares: [],
        steps: [put(key, '{"half'), put(identityKey('proxy/p1'), encodeRecord(record('proxy/p1')))],
      });
      await assert.rejects(read(store, 'proxy/bad'), RecordError);
      const all = await store.list(IDENTITIES_PREFIX, decodeIdentity);
      assert.deepEqual(
        all.map((each) => each.record?.identity),
        ['proxy/p1'],
      );
    });

    it('are deleted only once the identity has been expired too long to renew, even with approval', async (t) => {
      const store = openRegistryStore(await kind.open(t), () => undefined);
      t.after(() => store.close());
      const revoked = { atMs: NOW, reason: '' };
      for (const each of [
        record('proxy/away', { notAfterMs: NOW - 760 * DAY_MS, latestExpiryMs: NOW - 760 * DAY_MS }),
        record('proxy/gone', { notAfterMs: NOW - 762 * DAY_MS, latestExpiryMs: NOW - 762 * DAY_MS }),
        record('proxy/removed', { notAfterMs: NOW - 40 * DAY_MS, latestExpiryMs: NOW - 40 * DAY_MS, revoked }),
        record('user/alice', { notAfterMs: NOW - 40 * DAY_MS, latestExpiryMs: NOW - 40 * DAY_MS }),
        record('proxy/revoked', { notAfterMs: NOW - 29 * DAY_MS, latestExpiryMs: NOW - 29 * DAY_MS, revoked }),
        record('proxy/superseded', { notAfterMs: NOW - 40 * DAY_MS, latestExpiryMs: NOW, revoked }),
        record('proxy/here'),
      ]) {
        await write(store, await read(store, each.identity), each);
      }
      assert.equal(await pruneExpiredIdentities(store, NOW, 30 * DAY_MS), 3);
      const left = await store.list(IDENTITIES_PREFIX, decodeIdentity);
      assert.deepEqual(
        left.map((each) => each.record?.identity),
        ['proxy/away', 'proxy/here', 'proxy/revoked', 'proxy/superseded'],
      );
    });
  });
}

it('operations fail instead of hanging while the store is unreachable, and the mirror resumes afterwards', async (t) => {
  const etcd = await startEtcd();
  t.after(() => etcd.dispose());
  const lost: string[] = [];
  const store = openRegistryStore(connectToEtcd(etcd.endpoint), (detail) => void lost.push(detail));
  t.after(() => store.close());
  store.mirror.start();
  const before = await read(store, 'proxy/p1');
  const value = encodeRecord(record('proxy/p1'));
  await write(store, before, record('proxy/p1'));
  await mirrored(store, before.key, value);
  etcd.stop();
  await assert.rejects(read(store, 'proxy/p1'), StoreDownError);
  await assert.rejects(write(store, before, record('proxy/p1')), StoreDownError);
  etcd.resume();
  const after = await read(store, 'proxy/p1');
  const changed = record('proxy/p1', { generation: 9 });
  assert.ok(await write(store, after, changed));
  await mirrored(store, before.key, encodeRecord(changed));
});
