import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import {
  AUTHORITY_PREFIX,
  createUnknownIdentity,
  decodeIdentity,
  decodeRevocation,
  encodeRecord,
  identityKey,
  inventoryKey,
  revocationKey,
} from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { returnKey } from '../../certificates/identities/return-records.ts';
import { ACME_KEYS, decodeAcmeFailures } from '../../certificates/web/acme/records.ts';
import { isRemovedEphemeralDevice } from '../../machines/fleet/sweeper.ts';
import { decodeInventoryEntry } from '../../machines/inventory/inventory.ts';
import { writeRawRecords } from '../../testing/records.ts';
import { embedded } from '../../testing/world.ts';
import { ROLLBACK_KEY } from '../../store/checkpoints.ts';
import { openRegistryStore } from '../../store/registry-store.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { planDeletion } from '../../store/transaction.ts';
import { planLeftoverDeletions } from './leftover-records.ts';
import { RecordMigration } from './record-migration.ts';
import { planRevocations } from './short-revocations.ts';
import { planReasonCodes } from './text-reasons.ts';

const agent = (leaf: string) => `leaf/${leaf}/agent/a`;
const identity = (leaf: string, reason?: string): [string, string] => {
  const revoked = reason === undefined ? undefined : { atMs: Date.now(), reason };
  return [identityKey(agent(leaf)), encodeRecord({ ...createUnknownIdentity(agent(leaf), Date.now()), revoked })];
};
const entry = (leaf: string, detail: string): [string, string] => [
  inventoryKey(agent(leaf)),
  JSON.stringify({ leaf, agent: 'a', nodes: [], seenAtMs: 1, proxy: 'p1', detail }),
];
const failures = [
  { detail: 'too many certificates (rateLimited)' },
  { detail: 'new host names are deferred to stay within the ACME rate limit' },
  { detail: 'no such host (dns)' },
  { detail: 'not (rateLimited)', isRateLimited: false },
].map((each) => ({ name: 'a.test', count: 1, failedAtMs: 0, retryAtMs: 1, ...each }));
const OLD_RECORDS = new Map([
  identity('ephemeral', 'the ephemeral device was offline'),
  identity('stolen', 'stolen'),
  identity('stopped'),
  identity('lost'),
  entry('stopped', 'the agent was stopped'),
  entry('lost', 'the tunnel timed out'),
  entry('stolen', ''),
  entry('gone', ''),
  [returnKey(agent('gone')), '{}'],
  [revocationKey('user/carol'), encodeRecord({ identity: 'user/carol', beforeMs: Date.now(), reason: '' })],
  [ACME_KEYS.backoff, JSON.stringify({ failures })],
]);

async function open(t: TestContext, records: ReadonlyMap<string, string> = OLD_RECORDS) {
  const backend = await embedded(t);
  await writeRawRecords(backend, records);
  const store = openRegistryStore(backend, () => undefined);
  const errors: unknown[] = [];
  const migration = new RecordMigration({ store, hasExternalCa: false, onError: (error) => errors.push(error) });
  t.after(() => (migration.close(), store.close()));
  const start = async (): Promise<void> => {
    await migration.start();
    store.mirror.start();
    await eventually('the mirror to load', () => store.mirror.revision > 0n);
  };
  return { backend, store, errors, start };
}

const countPlans = async (store: RegistryStore): Promise<number[]> =>
  (await Promise.all([planRevocations(store, false), planReasonCodes(store), planLeftoverDeletions(store)])).map(
    ({ length }) => length,
  );
const completion = (store: RegistryStore) =>
  eventually('the migration to end', async () => (await countPlans(store)).every((count) => count === 0));

test('old records are converted, and leave nothing for a second run', async (t) => {
  const { store, errors, start } = await open(t);
  assert.deepEqual(await countPlans(store), [3, 3, 3]);
  await start();
  await completion(store);
  const all = new Map((await store.list(AUTHORITY_PREFIX, String)).map(({ key, record }) => [key, record ?? '']));
  const isEphemeral = (leaf: string) => isRemovedEphemeralDevice(decodeIdentity(all.get(identityKey(agent(leaf)))));
  assert.deepEqual(['ephemeral', 'stolen'].map(isEphemeral), [true, false]);
  const wasStopped = (leaf: string) => decodeInventoryEntry(all.get(inventoryKey(agent(leaf))))?.presence?.wasStopped;
  assert.deepEqual(['stopped', 'lost'].map(wasStopped), [true, undefined]);
  const limits = decodeAcmeFailures(all.get(ACME_KEYS.backoff))?.map(({ isRateLimited }) => isRateLimited);
  assert.deepEqual(limits, [true, true, undefined, false]);
  for (const name of ['user/carol', agent('stolen')])
    assert.ok(decodeRevocation(all.get(revocationKey(name)))?.untilMs > Date.now(), name);
  assert.deepEqual(errors, []);
});

test('a held store gets only the revocations, and the rest when the rollback is accepted', async (t) => {
  const { store, start } = await open(t, new Map([...OLD_RECORDS, [ROLLBACK_KEY, '{}']]));
  await start();
  assert.deepEqual(await countPlans(store), [0, 3, 3]);
  await store.commit(planDeletion(ROLLBACK_KEY, revocationKey(agent('stolen'))));
  await completion(store);
});

test('a record that another registry writes during the migration is kept', async (t) => {
  const { backend, store, start } = await open(t);
  const rejoined = new Map([identity('ephemeral'), identity('stolen'), identity('gone')]);
  const commit = store.commit.bind(store);
  t.mock.method(store, 'commit').mock.mockImplementationOnce(async (plan) => {
    await writeRawRecords(backend, rejoined);
    return commit(plan);
  }, 1);
  await start();
  await completion(store);
  for (const [key, value] of rejoined) assert.equal((await store.read(key, String)).record, value);
  assert.notEqual((await store.read(inventoryKey(agent('gone')), String)).record, undefined);
});

test('an unwritable store does not fail the start, is reported once, and is migrated later', async (t) => {
  const { store, errors, start } = await open(t);
  const timers = t.mock.method(globalThis, 'setTimeout');
  const full = t.mock.method(store, 'commit', () => Promise.reject(new Error('no space')));
  await start();
  const retry = await eventually('a retry', () =>
    timers.mock.calls.find(({ arguments: [callback] }) => callback.name === 'resume'),
  );
  assert.deepEqual([full.mock.callCount(), errors.length], [2, 1]);
  full.mock.restore();
  retry.arguments[0]();
  await completion(store);
});
