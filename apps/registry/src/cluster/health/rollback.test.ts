import assert from 'node:assert/strict';
import { appendFileSync, copyFileSync, cpSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { LOGINS_PATH, LOGOUT_PATH, PUBLISH_PATH, renewIdentity } from '@xylem/api';
import { API_KEY_LOGIN_PATH } from '@xylem/api/workloads';
import { findAuditLogs } from '@xylem/audit';
import { GrpcChannel } from '@xylem/grpc';
import { createCsr, generatePrivateKey, memoryTlsSource, signRequest, userKey } from '@xylem/pki';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, WorkloadService, admin } from '@xylem/wire/admin';
import { prepareBackup, readRolledBackStore, restoreBackup } from '../../backup/index.ts';
import { readHistory } from '../../backup/replay/events.ts';
import { CHECKPOINT_FILE, ROLLBACK_KEY, STAMPS_PREFIX, findRollback } from '../../store/checkpoints.ts';
import { StoreDownError, openRegistryStore } from '../../store/registry-store.ts';
import { DOMAIN, enrol, getEnrolmentAddresses, makeToken } from '../../testing/enrolment.ts';
import { PASSWORD, openRestoreBench, startBenchRegistry } from '../../testing/restore-bench.ts';
import type { BenchRegistry } from '../../testing/restore-bench.ts';
import { STORES, createTempDir, createTestSettings } from '../../testing/world.ts';
import { RollbackDetector } from './rollback-detector.ts';

const POLICY = `admins: [group:admins]
rules:
  - { name: all, allow: [everyone], leaves: ['*'], nodes: [web], publish: [20000-20009] }
`;

const setPolicy = (at: BenchRegistry, yaml: string, expectedVersion = 0n) =>
  at.call(AdminService.setPolicy, { yaml, expectedVersion, checkOnly: false });
const logInAll = async (at: BenchRegistry, ...names: string[]) =>
  (await Promise.all(names.map((name) => at.logIn(name)))).map(({ status }) => status);
const disableBob = (at: BenchRegistry) => at.putUser('bob', { disabled: true });
const describeRollback = async (at: BenchRegistry) =>
  (await at.call(AdminService.getHealth, {})).problems.find(({ component }) => component === 'rollback')?.detail;

/** Starts a lone registry with the administrator ada and the user bob, and copies its store. */
async function openLoneRegistry(
  t: TestContext,
  beforeCopy: (at: BenchRegistry) => unknown = () => undefined,
  afterCopy = disableBob,
) {
  const [dataDir, store, copy] = [await createTempDir(t), await createTempDir(t), await createTempDir(t)];
  const [log, checkpoint] = [join(dataDir, 'r1.audit'), join(dataDir, CHECKPOINT_FILE)];
  const start = (keys = {}) =>
    startBenchRegistry(t, 'r1', { kind: 'embedded', dataDir: store }, dataDir, keys, dataDir);
  let at = await start();
  const restart = async (whileStopped: () => unknown, keys = {}) => {
    await at.registry.kill();
    await whileStopped();
    at = await start(keys);
    await at.registry.services.rollbackResolver.settle();
    return at;
  };
  await setPolicy(at, POLICY);
  await at.putUser('ada', { password: PASSWORD, groups: ['admins'] });
  await at.putUser('bob');
  await beforeCopy(at);
  await restart(() => {
    cpSync(store, copy, { recursive: true });
    for (const file of [log, checkpoint]) copyFileSync(file, `${file}-copy`);
  });
  await afterCopy(at);
  const putBack = () => {
    rmSync(store, { recursive: true });
    cpSync(copy, store, { recursive: true });
  };
  const rollBack = (also: () => unknown = () => undefined) => restart(() => [putBack(), also()]);
  const settings = { ...createTestSettings('r1', { kind: 'embedded', dataDir: store }), dataDir };
  return { first: at, log, checkpoint, settings, restart, rollBack };
}

test('a lone registry repeats the logged withdrawals on an old copy of its store', async (t) => {
  let key;
  const { first, log, restart, rollBack } = await openLoneRegistry(t, async (at) => {
    await at.call(WorkloadService.addServiceAccount, { name: 'ci', groups: [] });
    key = await at.call(WorkloadService.addApiKey, { account: 'ci', ttlSeconds: 0 });
  });
  await first.call(WorkloadService.revokeApiKey, { id: key.key.id });
  await setPolicy(first, 'admins: [group:admins]\nrules: []\n', 1n);
  const stampOfRootProxy = first.registry.services.rollbacks.signCheckpoint();
  for (const start of [rollBack, () => restart(() => undefined), rollBack]) {
    const at = await start();
    await at.registry.services.rollbacks.checkRootProxy(stampOfRootProxy);
    assert.equal(await describeRollback(at), undefined);
    assert.deepEqual(await logInAll(at, 'ada', 'bob'), [200, 403]);
    const request = createCsr(generatePrivateKey()).request;
    assert.equal((await at.send(API_KEY_LOGIN_PATH, { key: key.secret, request })).status, 401);
    assert.deepEqual(at.registry.services.activePolicy.rules.policy.rules, []);
  }
  assert.equal(readFileSync(log, 'utf8').match(/"backup\.restored"/g)?.length, 2);
});

test('a lone registry also replays its log on a copy from right after a restore', async (t) => {
  const { log, settings, restart } = await openLoneRegistry(t);
  const [store, copy] = [Object(settings.store).dataDir, await createTempDir(t)];
  const restored = await restart(async () => {
    const backup = await readRolledBackStore(settings, { force: true, snapshotAtMs: undefined });
    const prepared = await prepareBackup(backup, await findAuditLogs([log]));
    await restoreBackup(prepared, { target: settings, force: true, file: 'store', actor: 'tester' });
    cpSync(store, copy, { recursive: true });
  });
  await setPolicy(restored, 'admins: [group:admins]\nrules: []\n', 1n);
  await restored.putUser('ada', { disabled: true });
  const at = await restart(() => [rmSync(store, { recursive: true }), cpSync(copy, store, { recursive: true })]);
  assert.deepEqual([await describeRollback(at), await logInAll(at, 'ada')], [undefined, [403]]);
  assert.deepEqual(at.registry.services.activePolicy.rules.policy.rules, []);
});

test('a lone registry replays its log after a restore of its first backup, which has no policy', async (t) => {
  const [dataDir, copy] = [await createTempDir(t), await createTempDir(t)];
  const store = { kind: 'embedded', dataDir: await createTempDir(t) } as const;
  const start = () => startBenchRegistry(t, 'r1', store, dataDir, {}, dataDir);
  let at = await start();
  const backup = await at.takeBackup();
  await setPolicy(at, 'rules: []\n');
  await setPolicy(at, POLICY, 1n);
  const target = { ...createTestSettings('r1', store), dataDir };
  for (const attempt of ['first', 'second']) {
    await at.registry.kill();
    const prepared = await prepareBackup(backup, await findAuditLogs([join(dataDir, 'r1.audit')]));
    assert.deepEqual([prepared.unprovenPolicy, prepared.report.undecided], [undefined, []], attempt);
    await restoreBackup(prepared, { target, force: true, file: 'backup', actor: 'tester' });
    cpSync(store.dataDir, copy, { recursive: true });
    at = await start();
    await at.putUser('bob');
    assert.equal(await describeRollback(at), undefined);
    await at.registry.kill();
    rmSync(store.dataDir, { recursive: true });
    cpSync(copy, store.dataDir, { recursive: true });
    at = await start();
    await at.registry.services.rollbackResolver.settle();
    assert.equal(await describeRollback(at), undefined);
  }
});

test('a lone registry replays a log whose last line a crash tore, and says that nothing is left to do', async (t) => {
  const { log, settings, restart, rollBack } = await openLoneRegistry(t);
  const at = await rollBack(() => appendFileSync(log, '{"time":"20'));
  assert.deepEqual([await describeRollback(at), await logInAll(at, 'ada', 'bob')], [undefined, [200, 403]]);
  const [wentBack, ...more] = at.registry.lines.filter((line) => line.includes('"store.went_back"'));
  assert.deepEqual(more, []);
  assert.match(
    wentBack,
    /replays its audit log; if store\.replayed follows, only repeat the changes that store\.change_lost names"/,
  );
  const replayed = /no rollback to accept.*accepted at .*, when registry r1 replayed its audit log/;
  await assert.rejects(at.call(AdminService.acceptRollback, { checkOnly: false }), replayed);
  await restart(() =>
    assert.rejects(readRolledBackStore(settings, { force: false, snapshotAtMs: undefined }), replayed),
  );
});

test('the audit log reveals a rollback that took the checkpoint file with it', async (t) => {
  const { checkpoint, rollBack } = await openLoneRegistry(t, undefined, (at) =>
    sleep(1_100).then(() => disableBob(at)),
  );
  const at = await rollBack(() => renameSync(`${checkpoint}-copy`, checkpoint));
  assert.deepEqual([await describeRollback(at), await logInAll(at, 'ada', 'bob')], [undefined, [200, 403]]);
});

test('a change that was logged but never stored, as in a crash, is no rollback', async (t) => {
  let token;
  const { log, restart } = await openLoneRegistry(t, undefined, async (at) => {
    token = await makeToken(at.registry, { leaf: 'oslo', name: 'a1' });
    await sleep(1_100);
    await logUnsignedPolicy(at, POLICY);
  });
  const at = await restart(() => undefined);
  assert.deepEqual([await describeRollback(at), await logInAll(at, 'bob')], [undefined, [200]]);
  await enrol(t, at.registry, token);
  assert.doesNotMatch(readFileSync(log, 'utf8'), /"backup\.restored"/);
});

test("a root proxy's stamp reveals a rollback to a running registry, which replays its log", async (t) => {
  let session;
  const { first, checkpoint, rollBack } = await openLoneRegistry(
    t,
    async (at) => (session = { accessToken: (await at.logIn('bob')).accessToken }),
    (at) => at.send(LOGOUT_PATH, session),
  );
  const stamp = await eventually(() => first.registry.services.rollbacks.signCheckpoint());
  // The search of the log at the start ignores logouts.
  const at = await rollBack(() => rmSync(checkpoint));
  assert.equal((await at.send(LOGINS_PATH, session)).status, 200);
  await at.registry.services.rollbacks.checkRootProxy(stamp);
  await at.registry.services.rollbackResolver.settle();
  assert.deepEqual([await describeRollback(at), (await at.send(LOGINS_PATH, session)).status], [undefined, 401]);
});

for (const [name, spoil] of [
  ['deleted', (log) => rmSync(log)],
  ['rolled back too', (log) => renameSync(`${log}-copy`, log)],
  ['edited', (log) => writeFileSync(log, readFileSync(log, 'utf8').replace('"disabled":true', '"disabled":false'))],
] as const) {
  test(`a lone registry admits nobody if its log was ${name}, and the host can still accept`, async (t) => {
    const { log, settings, restart, rollBack } = await openLoneRegistry(t);
    const disabledAtMs = Date.now();
    for (const start of [() => rollBack(() => spoil(log)), () => restart(() => undefined)]) {
      const at = await start();
      assert.match(await describeRollback(at), /refused; the audit log of registry r1 is incomplete .*accept-rollback/);
      assert.deepEqual(await logInAll(at, 'ada', 'bob'), [503, 503]);
      await eventually(() => at.registry.lines.join(), /store\.went_back.*is incomplete .*--accept-rollback --online/);
    }
    const at = await restart(async () => {
      const backup = await readRolledBackStore(settings, { force: false, snapshotAtMs: Date.now() });
      // A time that is too late would skip withdrawals.
      assert.ok(findRollback(backup.records).sinceMs < disabledAtMs);
      const prepared = await prepareBackup(backup, await findAuditLogs([log]), { path: 'policy', yaml: POLICY });
      assert.match(prepared.report.undecided[0].text, /the audit log is incomplete/);
      await restoreBackup(prepared, { target: settings, force: true, file: 'store', actor: 'tester' });
    });
    assert.deepEqual([await describeRollback(at), await logInAll(at, 'ada')], [undefined, [200]]);
  });
}

test('a policy that the log does not prove holds the store until a lasting administrator accepts', async (t) => {
  let [agent, revoked, token, carol, eve] = [];
  const { first, rollBack } = await openLoneRegistry(t, async (at) => {
    await at.putUser('eve', { password: PASSWORD, groups: ['admins'] });
    eve = await at.logIn('eve');
    await at.putUser('carol');
    carol = await at.logIn('carol');
    const signer = { ca: '', cert: carol.certificate, key: carol.key };
    await at.send(PUBLISH_PATH, signRequest(PUBLISH_PATH, signer, '{"at":"20001","to":"web.berlin:80"}'));
    assert.equal(at.registry.services.activePolicy.rules.published.size, 1);
    agent = await enrol(t, at.registry, await makeToken(at.registry, { leaf: 'berlin', name: 'a1' }));
    revoked = await enrol(t, at.registry, await makeToken(at.registry, { leaf: 'rome', name: 'a1' }));
    token = await makeToken(at.registry, { leaf: 'oslo', name: 'a1' });
  });
  await first.putUser('eve', { groups: [] });
  await first.call(AdminService.revoke, { identity: 'leaf/rome/agent/a1', reason: '' });
  await logUnsignedPolicy(first, POLICY.replace('web', 'db'));
  const at = await rollBack();
  const { activePolicy, broadcaster } = at.registry.services;
  assert.match(await describeRollback(at), /except for the logins of ada; the replay .* needs a decision/);
  assert.deepEqual(await logInAll(at, 'ada', 'eve', 'bob', 'carol'), [200, 503, 503, 503]);
  assert.equal((await at.send(LOGINS_PATH, { accessToken: carol.accessToken })).status, 503);
  await assert.rejects(at.putUser('mallory'), /the store was rolled back to its state of/);
  await assert.rejects(enrol(t, at.registry, token), /the store was rolled back/);
  await renewIdentity(agent.directory, getEnrolmentAddresses(at.registry));
  await assert.rejects(renewIdentity(revoked.directory, getEnrolmentAddresses(at.registry)), /revoked/);

  const { admins, rules } = activePolicy.rules.policy;
  const onlyAda = [{ kind: 'user', user: 'ada' }];
  assert.deepEqual([admins, rules.map(({ subjects }) => subjects)], [onlyAda, [onlyAda]]);
  let sent;
  broadcaster.subscribe(({ kind }) => (sent = kind.value))();
  assert.deepEqual([sent.published, sent.isRolledBack], [[], true]);
  const question = admin.CheckPolicyRequest.fromPartial({ user: 'carol', leaf: 'berlin', node: 'web', port: 80 });
  assert.match((await at.call(AdminService.checkPolicy, question)).reason, /^the store was rolled back/);
  assert.deepEqual(sent.revocations.map(({ identity }) => identity).sort(), ['leaf/rome/agent/a1', 'user/bob']);

  const accept = async (login, policy?: string, checkOnly = false) => {
    const tls = memoryTlsSource({
      ca: at.registry.authority.tls.current().ca,
      cert: login.certificate,
      key: login.key,
    });
    const channel = new GrpcChannel({
      address: `127.0.0.1:${at.registry.port}`,
      tls,
      serverName: `registry.${DOMAIN}`,
    });
    t.after(() => channel.close());
    return channel.unary(AdminService.acceptRollback, { policy, checkOnly }, WAIT_MS);
  };
  const ada = await at.logIn('ada');
  await assert.rejects(accept(eve, POLICY), /the store was rolled back/);
  await assert.rejects(accept(ada, 'rules: 1'), /INVALID_ARGUMENT: invalid policy/);
  const { logged } = (await accept(ada)).unprovenPolicy;
  await accept(ada, logged, true);
  assert.deepEqual(await logInAll(at, 'carol'), [503]);
  assert.ok((await accept(ada, logged)).withdrawn.includes('user/eve: removed the group admins'));
  assert.deepEqual([await describeRollback(at), await logInAll(at, 'bob', 'carol')], [undefined, [403, 200]]);
  await eventually(() => activePolicy.rules.distributed, /everyone.*"db/s);
  await assert.rejects(accept(ada), /no rollback to accept/);
});

for (const failsAt of [1, 2, 3]) {
  test(`a replay whose write ${failsAt} fails leaves the store held, and the next start completes it`, async (t) => {
    const { first, restart, rollBack } = await openLoneRegistry(t);
    await setPolicy(first, 'admins: [group:admins]\nrules: []\n', 1n);
    const prototype = Object.getPrototypeOf(first.registry.services.store);
    const { commit } = prototype;
    let writes = 0;
    const failing = t.mock.method(prototype, 'commit', function (plan) {
      const isOfRollback = plan.steps.some(({ key }) => key === ROLLBACK_KEY || key === userKey('bob'));
      if (isOfRollback && ++writes >= failsAt) return Promise.reject(new StoreDownError('the disk is full'));
      return commit.call(this, plan);
    });
    let at = await rollBack();
    assert.match(await describeRollback(at), /the replay of the audit log failed .*the disk is full/);
    assert.notEqual((await at.logIn('bob')).status, 200);
    at = await restart(() => failing.mock.restore());
    assert.deepEqual([await describeRollback(at), await logInAll(at, 'ada', 'bob')], [undefined, [200, 403]]);
    assert.deepEqual(at.registry.services.activePolicy.rules.policy.rules, []);
  });
}

/** Logs a change of the policy as release 0.8 does. */
function logUnsignedPolicy({ registry }: BenchRegistry, yaml: string) {
  const event = { kind: 'policy.set', actor: 'user/ada', subject: 'policy', outcome: 'done' };
  return registry.services.audit.commit({ ...event, details: { version: 2 }, change: { yaml } });
}

test("the revisions in the logs order the registries' changes after a backup", async (t) => {
  const { r1, r2, logs, stop } = await openRestoreBench(t, STORES[0]);
  await r1.putUser('bob');
  const backup = await r1.takeBackup();
  await r2.putUser('bob', { disabled: false });
  await r1.logIn('bob');
  await r2.putUser('bob', { disabled: true });
  await stop();
  const { events } = await readHistory(await findAuditLogs([logs]), backup);
  const later = events.filter(({ isAfterBackup, subject }) => isAfterBackup && subject === 'user/bob');
  assert.deepEqual(
    later.map(({ kind, instance }) => `${instance} ${kind}`),
    ['r2 user.put', 'r1 user.login', 'r2 user.put'],
  );
  assert.ok(later[0].revision < later[1].revision && later[1].revision < later[2].revision);
  assert.ok(later[1].values.issuedAtMs < later[1].values.notAfterMs);
});

test('a root proxy cannot invent a rollback', async (t) => {
  const store = openRegistryStore(await STORES[0].open(t), () => undefined, 'r1');
  t.after(() => store.close());
  const detector = new RollbackDetector({
    store,
    settings: { dataDir: await createTempDir(t), store: { kind: 'embedded' } },
    telemetry: { metrics: { observe: () => undefined }, log: { error: () => undefined } },
    keyring: { secrets: [Buffer.alloc(32)] },
    replica: { rollbackError: '' },
    ownLog: { saveCheckpoint: () => undefined },
  } as never);
  store.mirror.start();
  await store.commit({ compares: [], steps: [{ type: 'delete', key: `${STAMPS_PREFIX}none` }] });
  const signed = await eventually('a checkpoint', () => detector.signCheckpoint());
  for (const text of [signed, signed.replace('"revision":"', '"revision":"9'), '', 'a b'])
    await detector.checkRootProxy(text);
  assert.deepEqual(detector.problems(), []);
});
