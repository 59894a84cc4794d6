import assert from 'node:assert/strict';
import { test } from 'node:test';
import { GrpcChannel } from '@xylem/grpc';
import { USERS_PREFIX, memoryTlsSource } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, ResourceService, admin, resources } from '@xylem/wire/admin';
import {
  declareUsers,
  interceptProgress,
  listChanges,
  listStoredValues,
  openResourceBench,
} from '../testing/resource-bench.ts';
import { prepareBackup } from '../backup/replay/replay.ts';
import { openRestoreBench } from '../testing/restore-bench.ts';
import { PASSWORD, changeRecords } from '../testing/user-bench.ts';
import { STORES, embedded } from '../testing/world.ts';
import { StoreDownError } from '../store/registry-store.ts';
import { APPLY_PROGRESS_KEY, JOURNALS_PREFIX } from '../store/records/apply-records.ts';

type Bench = Awaited<ReturnType<typeof openResourceBench>>;

/** More than fit in three transactions. */
const USERS = 150;
const policy = (group: string, site: string): string =>
  `rules:\n  - { name: r, allow: ['group:${group}'], sites: [${site}], nodes: [web] }\n`;
const inGroup = (group: string): string => declareUsers(USERS, () => `groups: [${group}]`);

async function mayReach({ call }: Bench, user: string, leaf: string): Promise<boolean> {
  const request = admin.CheckPolicyRequest.fromPartial({ user, leaf, node: 'web', port: 22 });
  return (await call(AdminService.checkPolicy, request)).allowed;
}

/** Returns a hook that holds the transaction with this index until `release` is called. */
function holdAt(index: number) {
  const [reached, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const hook = (current: number): Promise<void> | void => {
    if (current !== index) return;
    reached.resolve();
    return released.promise;
  };
  return { hook, reached: reached.promise, release: released.resolve };
}

for (const { name, open } of STORES) {
  test(`${name}: a registry that starts after a crash finishes the run before it serves`, async (t) => {
    const store = await open(t);
    const hold = holdAt(3);
    const first = await openResourceBench(t, interceptProgress(store, hold.hook));
    const files = policy('ops', 'berlin') + inGroup('ops');
    const applying = assert.rejects(first.tryApply(files));
    await hold.reached;
    await first.registry.kill();
    await applying;
    const written = (await listStoredValues(store, USERS_PREFIX)).length;
    assert.ok(written > 0 && written < USERS);

    const second = await openResourceBench(t, store);
    assert.equal((await listStoredValues(store, USERS_PREFIX)).length, USERS);
    assert.deepEqual(listChanges(await second.diff(files)), []);
    assert.equal(second.readAudit().filter(({ kind }) => kind === 'user.put').length, USERS - written);
    assert.deepEqual(await listStoredValues(store, JOURNALS_PREFIX), []);
  });

  test(`${name}: two runs at different registries do not interleave`, async (t) => {
    const store = await open(t);
    const hold = holdAt(0);
    const [first, second] = [
      await openResourceBench(t, interceptProgress(store, hold.hook)),
      await openResourceBench(t, store),
    ];
    // The first run has planned to create the users, and is accepted only after the second has done so.
    const applying = first.apply(inGroup('first'));
    await hold.reached;
    await second.apply(inGroup('second'));
    hold.release();
    assert.ok(listChanges(await applying).every((change) => change.startsWith('update')));
    await Promise.all([first.apply(inGroup('a')), second.apply(inGroup('b'))]);
    const groups = (await listStoredValues(store, USERS_PREFIX)).map((text) => JSON.parse(text).groups.join());
    assert.equal(new Set(groups).size, 1);
    assert.deepEqual(await listStoredValues(store, JOURNALS_PREFIX), []);
  });
}

test('decisions change all at once, and another registry takes over a stalled run', async (t) => {
  const store = await embedded(t);
  const other = await openResourceBench(t, store);
  await other.apply(policy('old', 'staging') + inGroup('old'));
  const hold = holdAt(2);
  const stalled = await openResourceBench(t, interceptProgress(store, hold.hook));
  // Under the new policy, the old group of the last user would reach production.
  const applying = assert.rejects(stalled.tryApply(policy('old', 'production') + inGroup('new')));
  await hold.reached;
  const last = `user${USERS - 1}`;
  assert.deepEqual([(await other.findUser('user0'))?.groups, (await other.findUser(last))?.groups], [['new'], ['old']]);
  await stalled.registry.kill();
  await applying;
  let checks = 0;
  await eventually(
    async () => {
      assert.equal(await mayReach(other, last, 'production'), false);
      checks += 1;
      return !(await mayReach(other, 'user0', 'staging'));
    },
    { intervalMs: 25 },
  );
  assert.ok(checks > 1);
  assert.deepEqual((await other.findUser(last))?.groups, ['new']);
});

test('a command during a run takes effect and is not overwritten', async (t) => {
  const store = await embedded(t);
  const other = await openResourceBench(t, store);
  await other.apply(inGroup('old'));
  await other.putUser('user140', { password: PASSWORD, keepGroups: true });
  const hold = holdAt(1);
  const bench = await openResourceBench(t, interceptProgress(store, hold.hook));
  const applying = bench.tryApply(inGroup('new'));
  await hold.reached;
  await other.putUser('user140', { disabled: true, keepGroups: true });
  await other.call(AdminService.removeUser, { name: 'user141' });
  assert.equal((await other.logIn('user140')).status, 403);
  hold.release();
  assert.deepEqual((await applying).skipped, ['User user141 was not changed: another command removed it']);
  const { disabled, groups } = (await other.findUser('user140')) ?? {};
  assert.deepEqual([disabled, groups, await other.findUser('user141')], [true, ['new'], undefined]);
});

test('A140: a user whose groups a run holds back cannot log in until it ends', async (t) => {
  const store = await embedded(t);
  const hold = holdAt(1);
  const bench = await openResourceBench(t, interceptProgress(store, hold.hook));
  await bench.putUser('unchanged');
  const applying = bench.apply(inGroup('ops'));
  await hold.reached;
  await bench.putUser('contractor', { password: PASSWORD, groups: ['restricted'] });
  const during = [(await bench.logIn('contractor')).status, (await bench.logIn('unchanged')).status];
  hold.release();
  await applying;
  assert.deepEqual([...during, (await bench.logIn('contractor')).status], [503, 200, 200]);
});

test('A141: a run that waits behind the one that removes its administrator changes nothing', async (t) => {
  const hold = holdAt(1);
  const bench = await openResourceBench(t, interceptProgress(await embedded(t), hold.hook));
  await bench.setPolicy('admins: [mallory]\nrules: []');
  await bench.putUser('mallory');
  const { certificate: cert, trust: ca, key } = await bench.logIn('mallory');
  const tls = memoryTlsSource({ ca, cert, key: key.reveal() });
  const channel = new GrpcChannel({
    address: `127.0.0.1:${bench.registry.port}`,
    tls,
    serverName: 'registry.xylem.internal',
  });
  t.after(() => channel.close());
  const applying = bench.apply(`admins: [alice]\nrules: []\n${inGroup('ops')}`);
  await hold.reached;
  const request = resources.ApplyResourcesRequest.fromPartial({
    desired: { files: [{ text: 'admins: [mallory]\nrules: []' }] },
  });
  await channel.connect();
  const refused = assert.rejects(
    channel.unary(ResourceService.applyResources, request, 60_000),
    /while the request was queued/,
  );
  // The calls of one channel arrive in order.
  await channel.unary(AdminService.getPolicy, { version: 0n }, 60_000);
  hold.release();
  await Promise.all([applying, refused]);
  assert.match((await bench.call(AdminService.getPolicy, { version: 0n })).yaml, /alice/);
});

test('a restore reports a run that the backup interrupted, and does not continue it', async (t) => {
  const bench = await openRestoreBench(t, { name: 'embedded store', open: embedded });
  const backup = await bench.r1.takeBackup();
  const value = JSON.stringify({ journal: '1-0', parts: 1, next: 0, owner: 'x', actor: 'y' });
  const { records, report } = await prepareBackup(
    { ...backup, records: [...backup.records, { key: APPLY_PROGRESS_KEY, value }] },
    [],
  );
  assert.ok(records.every(({ key }) => key !== APPLY_PROGRESS_KEY));
  assert.match(report.undecided.map(({ text }) => text).join(), /taken during a large xylem apply/);
});

test('a run that the store interrupts names the cause, as do later calls, and ends once the store recovers', async (t) => {
  let isFull = true;
  const store = interceptProgress(await embedded(t), (index) => {
    if (index > 1 && isFull) throw new StoreDownError('the disk is full');
  });
  const bench = await openResourceBench(t, store);
  const { plan, accepted, finished } = await bench.tryApply(inGroup('ops'));
  assert.deepEqual([accepted, finished], [true, false]);
  assert.match(plan?.warnings.join() ?? '', /the disk is full/);
  await assert.rejects(bench.diff(inGroup('ops')), /an earlier xylem apply cannot be finished: .*the disk is full/);
  isFull = false;
  assert.deepEqual(listChanges(await bench.diff(inGroup('ops'))), []);
});

test('a run whose journal is damaged does not block later runs', async (t) => {
  const store = await embedded(t);
  const bench = await openResourceBench(t, store);
  await changeRecords(store, { [APPLY_PROGRESS_KEY]: { journal: '1-0', parts: 1, next: 0, owner: 'x', actor: 'y' } });
  await bench.apply(declareUsers(1, () => ''));
  assert.match(bench.registry.lines.join(''), /abandoned the apply of owner x/);
});
