import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { TRUST_KEY } from '@xylem/pki';
import { OwnLog } from '../../backup/own-log.ts';
import { KEPT_STAMPS, ROLLBACK_KEY, STAMPS_PREFIX, findRollback, readCheckpointFile } from '../../store/checkpoints.ts';
import { REGISTRIES_PREFIX } from '../../store/records/roster-record.ts';
import { StoreDownError } from '../../store/registry-store.ts';
import { VERDICTS_PREFIX } from '../../store/rollback-hold.ts';
import { RollbackDetector } from './rollback-detector.ts';

const [SECRET, OTHER_SECRET] = [Buffer.alloc(32, 1), Buffer.alloc(32, 2)];
/** A stamp whose time equals its revision. */
const stamp = (atMs: number, name = 'a') => ({
  key: STAMPS_PREFIX + name,
  modRevision: BigInt(atMs),
  value: JSON.stringify({ registry: 'r1', atMs }),
});
const rollback = (changes = {}) => ({
  key: ROLLBACK_KEY,
  value: JSON.stringify({ sinceMs: 1, isFromRootProxy: false, repeatsRevisions: false, detectedAtMs: 2, ...changes }),
});

/** Returns a detector whose mirror has loaded `records`. `stored` is what the store has if the mirror lags. */
async function load(t: TestContext, records: object[], options = {}) {
  const { revision = 100n, kind = 'embedded', secrets = [SECRET], stored = records, isDown, ...settings } = options;
  const { dataDir = mkdtempSync(join(tmpdir(), 'xylem-rollback-')) } = options;
  t.after(() => rmSync(dataDir, { recursive: true, force: true }));
  const [writes, onKeysChanged, observe, error] = [[], t.mock.fn(), t.mock.fn(), t.mock.fn()];
  const entry = (key: string) => records.findLast((each) => each.key === key);
  const get = (key: string) => entry(key)?.value;
  const range = (prefix: string) => records.filter(({ key }) => key.startsWith(prefix));
  const store = {
    mirror: { revision, entry, get, keys: () => records.map(({ key }) => key), range, onKeysChanged },
    scan: () => stored,
    read: async (key, decode) => ({ key, record: decode(get(key) ?? '') }),
    commit: async ({ steps }) => (isDown ? Promise.reject(new StoreDownError('down')) : writes.push(steps) > 0),
  };
  const replica = { rollbackError: '', feed: ({ detail }) => (replica.rollbackError = detail) };
  const telemetry = { metrics: { observe }, log: { error } };
  const detector = new RollbackDetector({
    store,
    replica,
    telemetry,
    keyring: { secrets },
    ownLog: new OwnLog({ dataDir, store: { kind } }),
    settings: { ...settings, id: 'r1', dataDir, store: { kind } },
  });
  const [notify] = onKeysChanged.mock.calls[0].arguments;
  notify(undefined);
  await settle();
  return {
    ...{ detector, dataDir, writes, error, notify },
    state: () => (observe.mock.calls[0].arguments[1]() === 0 ? 'healthy' : detector.hold ? 'held' : 'stopped'),
    checkpoint: () => readCheckpointFile(dataDir)?.atMs,
    change: (record: object) => {
      records.push(record);
      notify([record.key]);
    },
  };
}

test('a lost write holds the store, and stops the registry if revisions can repeat', async (t) => {
  for (const [name, records, options, expected] of [
    ['nothing lost', [stamp(20)], {}, 'healthy'],
    ['restored from a backup', [{ key: TRUST_KEY, createRevision: 21n }], {}, 'healthy'],
    ['accepted while running', [stamp(10), stamp(21, 'accepted')], {}, 'healthy'],
    ['accepted before the write', [stamp(10), stamp(19, 'accepted')], {}, 'held'],
    ['revision advanced', [stamp(10)], { revision: 21n }, 'held'],
    ['revision repeats', [stamp(10)], { revision: 20n }, 'stopped'],
    ['etcd with a bump', [stamp(10)], { kind: 'etcd', revision: 1_000_021n }, 'held'],
    ['etcd without a bump', [stamp(10)], { kind: 'etcd', revision: 1_000_020n }, 'stopped'],
    ['configured to stop', [stamp(10)], { stopAfterRollback: true }, 'stopped'],
  ] as const) {
    const { dataDir } = await load(t, [stamp(20)]);
    assert.equal((await load(t, records, { ...options, dataDir })).state(), expected, name);
  }
});

test('the stored rollback starts at the earliest loss that has not been accepted', async (t) => {
  for (const [records, expected, message] of [
    [[], [undefined, 20], /an earlier state/],
    [[stamp(10), stamp(30, 'b')], [10, 20], /00\.010Z/],
    [[stamp(10), rollback({ detectedAtMs: 19 })], [1, 20], /00\.001Z/],
    [[stamp(10), rollback({ detectedAtMs: 20 })], [1, undefined], /00\.001Z/],
  ]) {
    const { dataDir } = await load(t, [stamp(20)]);
    const { writes, detector, error } = await load(t, records, { dataDir });
    const { sinceMs, lost, isFromRootProxy } = findRollback(writes[0]);
    assert.deepEqual([sinceMs, lost?.atMs], expected);
    assert.deepEqual([isFromRootProxy, writes.length, error.mock.callCount()], [false, 1, 1]);
    assert.match(detector.problems()[0].detail, message);
  }
});

test('the checkpoint is kept as evidence until the rollback is accepted', async (t) => {
  for (const [options, expected] of [
    [{}, 20],
    [{ isDown: true }, 20],
    [{ stopAfterRollback: true }, 20],
  ]) {
    const { dataDir } = await load(t, [stamp(20)]);
    const { change, checkpoint } = await load(t, [stamp(10)], { ...options, dataDir });
    change(stamp(30, 'b'));
    assert.equal(checkpoint(), expected, JSON.stringify(options));
  }
});

test('a running registry follows new stamps, and adopts the rollback that another has stored', async (t) => {
  const records = [stamp(10)];
  const { change, checkpoint, state, detector, notify, writes } = await load(t, records);
  for (const [record, expected] of [
    [stamp(20, 'b'), ['healthy', 20]],
    [{ ...stamp(21), key: 'users/ada' }, ['healthy', 20]],
    [{ ...stamp(22), value: 'damaged' }, ['healthy', 20]],
    [rollback(), ['held', 20]],
    [rollback({ repeatsRevisions: true }), ['stopped', 20]],
  ]) {
    change(record);
    assert.deepEqual([state(), checkpoint()], expected, record.value);
  }
  assert.match(detector.signCheckpoint(), /"atMs":20/);
  records.length = 0;
  notify(undefined);
  await settle();
  assert.deepEqual(writes, [], 'a stopped registry does not write while the store is being restored');
  assert.equal((await load(t, [stamp(10), rollback({ repeatsRevisions: true })])).checkpoint(), undefined);
});

test('the hold admits the administrators for whom every registry vouches, and ends with the record', async (t) => {
  const lost = { registry: 'r3', atMs: 1, key: '', revision: '1' };
  const records = [stamp(10), rollback({ lost }), { key: `${REGISTRIES_PREFIX}r2`, value: '' }];
  const { change, detector, state, checkpoint } = await load(t, records);
  for (const [registry, verdict, admins, problem] of [
    ['r1', { admins: ['ada', 'eve'] }, [], /r3 has not checked.*r2 has not checked/],
    ['r2', { admins: ['ada', 'bob'] }, [], /r3 has not checked/],
    ['r3', { admins: ['ada'], detectedAtMs: 1 }, [], /r3 has not checked/],
    ['r3', { admins: [], gap: 'a line is damaged' }, [], /refused; a line is damaged; stop/],
    ['r3', { admins: ['ada', 'bob', 'eve'] }, ['ada'], /refused, except for the logins of ada; stop/],
  ] as const) {
    change({ key: VERDICTS_PREFIX + registry, value: JSON.stringify({ detectedAtMs: 2, revoked: [], ...verdict }) });
    assert.deepEqual(detector.hold.admins, admins);
    assert.match(detector.problems()[0].detail, problem);
  }
  change({ key: ROLLBACK_KEY, value: undefined });
  change(stamp(30));
  assert.deepEqual([state(), checkpoint()], ['healthy', 30]);
});

test("a root proxy's checkpoint counts if it is authentic and the store itself lacks the write", async (t) => {
  const signed = (await load(t, [stamp(20)])).detector.signCheckpoint();
  for (const [name, text, records, options, isReported] of [
    ['lost', signed, [stamp(10)], {}, true],
    ['during a rotation', signed, [stamp(10)], { secrets: [OTHER_SECRET, SECRET] }, true],
    ['in the mirror', signed, [stamp(20)], { stored: [] }],
    ['lagging mirror', signed, [stamp(10)], { stored: [stamp(20)] }],
    ['already stopped', signed, [rollback({ repeatsRevisions: true })]],
    ['another deployment', signed, [stamp(10)], { secrets: [OTHER_SECRET] }],
    ['altered', signed.replace('"20"', '"21"'), [stamp(10)]],
    ['truncated code', signed.slice(4), [stamp(10)]],
  ]) {
    const { detector, writes } = await load(t, records, options);
    await detector.checkRootProxy(text);
    await settle();
    assert.equal(findRollback(writes.flat())?.isFromRootProxy, isReported, name);
  }
  await assert.rejects((await load(t, [], { revision: 0n })).detector.checkRootProxy(signed), StoreDownError);
});

test('a start deletes a bounded number of the oldest stamps', async (t) => {
  for (const [count, deleted] of [
    [KEPT_STAMPS, 0],
    [KEPT_STAMPS + 1, 1],
    [3 * KEPT_STAMPS, KEPT_STAMPS],
  ]) {
    const stamps = Array.from({ length: count }, (_, index) => stamp(index + 1, String(index)));
    const { writes, checkpoint } = await load(t, stamps);
    const steps = stamps.slice(0, deleted).map(({ key }) => ({ type: 'delete', key }));
    assert.deepEqual([writes, checkpoint()], [deleted === 0 ? [] : [steps.toReversed()], count]);
  }
});
