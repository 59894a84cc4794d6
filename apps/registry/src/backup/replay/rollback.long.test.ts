/** Uses withdrawn credentials on a rolled-back store, accepts the rollback, and checks that nothing of it is left. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ACCOUNT_PATH, LOGINS_PATH, LOGIN_PATH, PUBLISH_PATH, renewIdentity } from '@xylem/api';
import { API_KEY_LOGIN_PATH } from '@xylem/api/workloads';
import { GrpcChannel } from '@xylem/grpc';
import {
  createCsr,
  decodeRevocation,
  generatePrivateKey,
  memoryTlsSource,
  parseJoinToken,
  readIdentityDirectory,
  revocationKey,
  signRequest,
} from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, WorkloadService, admin } from '@xylem/wire/admin';
import { ROLLBACK_KEY, readCheckpointFile } from '../../store/checkpoints.ts';
import { DOMAIN, enrol, getEnrolmentAddresses, makeToken } from '../../testing/enrolment.ts';
import { PASSWORD, createEmptyStore, openRollbackBench, startBenchRegistry } from '../../testing/restore-bench.ts';
import type { BenchRegistry } from '../../testing/restore-bench.ts';
import { createTempDir } from '../../testing/world.ts';

const POLICY = `admins: [group:admins]
rules:
  - { name: all, allow: [everyone], leaves: ['*'], nodes: [web], publish: [20000-20009] }
`;
const NEW_PASSWORD = 'chosen by the intruder';

const newRequest = (): string => createCsr(generatePrivateKey()).request;
const isLoggedIn = async (at: BenchRegistry, { accessToken }: Record<string, unknown>) =>
  (await at.send(LOGINS_PATH, { accessToken })).status === 200;
const logIn = (at: BenchRegistry, user: string, password: string) =>
  at.send(LOGIN_PATH, { user, password, request: newRequest() });
const useKey = (at: BenchRegistry, { secret }) => at.send(API_KEY_LOGIN_PATH, { key: secret, request: newRequest() });
const publish = (at: BenchRegistry, { certificate: cert, key }, request: object) =>
  at.send(PUBLISH_PATH, signRequest(PUBLISH_PATH, { ca: '', cert, key }, JSON.stringify(request)));
const renew = (at: BenchRegistry, directory: string) => renewIdentity(directory, getEnrolmentAddresses(at.registry));
/** Applies the revocation as a root proxy does when an agent connects. */
async function isAccepted({ registry }: BenchRegistry, identity: string, directory: string): Promise<boolean> {
  const { record } = await registry.authority.store.read(revocationKey(identity), decodeRevocation);
  return readIdentityDirectory(directory).facts.issuedAtMs >= (record?.beforeMs ?? 0);
}

for (const isDetected of [true, false]) {
  test(`accepting ${isDetected ? 'a detected' : 'an undetected'} rollback ends what it let in`, async (t) => {
    const bench = await openRollbackBench(t);
    let at = bench.first;
    const joinAs = async (leaf: string, token?) =>
      (await enrol(t, at.registry, token ?? (await makeToken(at.registry, { leaf, name: 'a1' })))).directory;
    await at.call(AdminService.setPolicy, { yaml: POLICY, expectedVersion: 0n, checkOnly: false });
    for (const name of ['bob', 'carol', 'dave']) await at.putUser(name);
    await at.putUser('boss', { password: PASSWORD, groups: ['admins'] });
    await at.call(WorkloadService.addServiceAccount, { name: 'ci', groups: [] });
    const leaked = await at.call(WorkloadService.addApiKey, { account: 'ci', ttlSeconds: 0 });
    const [old, untouched] = [await joinAs('berlin'), await joinAs('rome')];
    const spare = await makeToken(at.registry, { leaf: 'oslo' });

    at = await bench.takeSnapshot();
    await at.call(AdminService.resetUser, { name: 'bob', ttlSeconds: 0 });
    await at.call(AdminService.revoke, { identity: 'user/dave', reason: '' });
    await at.putUser('boss', { groups: [] });
    await at.call(WorkloadService.revokeApiKey, { id: leaked.key.id });
    const replacement = await joinAs('berlin');
    const honest = await enrol(t, at.registry, spare, { role: 'agent', name: 'a2' });

    at = await bench.rollBack();
    const [bob, dave, carol, boss] = await Promise.all(['bob', 'dave', 'carol', 'boss'].map((name) => at.logIn(name)));
    const job = await useKey(at, leaked);
    for (const login of [bob, dave, job]) assert.equal(await isLoggedIn(at, login), true);
    assert.equal((await publish(at, dave, { at: '20001', to: 'web.berlin:80' })).status, 200);
    assert.equal((await publish(at, carol, { at: '20002', to: 'web.berlin:80' })).status, 200);
    const change = { change: { action: 'set-password', password: NEW_PASSWORD }, currentPassword: PASSWORD };
    assert.equal((await at.send(ACCOUNT_PATH, { accessToken: dave.accessToken, ...change })).status, 200);
    const channel = new GrpcChannel({
      address: `127.0.0.1:${at.registry.port}`,
      tls: memoryTlsSource({ ca: at.registry.authority.tls.current().ca, cert: boss.certificate, key: boss.key }),
      serverName: `registry.${DOMAIN}`,
    });
    t.after(() => channel.close());
    const asBoss = (method, request) => channel.unary(method, request, 20_000);
    const planted = await asBoss(WorkloadService.addApiKey, { account: 'ci', ttlSeconds: 0 });
    await asBoss(AdminService.putUser, admin.PutUserRequest.fromPartial({ name: 'eve', password: PASSWORD }));
    await asBoss(
      AdminService.putUser,
      admin.PutUserRequest.fromPartial({ name: 'boss', groups: ['admins'], replace: true }),
    );
    await asBoss(AdminService.updateLabels, { leaf: 'rome', node: '', set: ['env=test'], remove: [] });
    const fleet = admin.AddFleetTokenRequest.fromPartial({ leaf: 'lima', shared: true, maxUses: 5, ttlSeconds: 600 });
    const fleetToken = parseJoinToken((await asBoss(AdminService.addFleetToken, fleet)).token);
    const intruders = { lima: await joinAs('lima', fleetToken), oslo: await joinAs('oslo', spare), berlin: old };
    for (const directory of [old, untouched]) await renew(at, directory);

    const accepted = await bench.accept(isDetected);
    at = accepted;
    for (const login of [bob, dave, job]) assert.equal(await isLoggedIn(at, login), false);
    assert.equal((await at.send(ACCOUNT_PATH, { accessToken: bob.accessToken, ...change })).status, 401);
    const refused = [
      logIn(at, 'bob', PASSWORD),
      logIn(at, 'dave', NEW_PASSWORD),
      logIn(at, 'eve', PASSWORD),
      useKey(at, leaked),
      useKey(at, planted),
    ];
    for (const { status } of await Promise.all(refused)) assert.equal(status, 401);
    await assert.rejects(enrol(t, at.registry, fleetToken, { role: 'agent', name: 'a9' }), { code: 'token-refused' });
    for (const [leaf, directory] of Object.entries(intruders)) {
      assert.equal(await isAccepted(at, `leaf/${leaf}/agent/a1`, directory), false, leaf);
      await assert.rejects(renew(at, directory), /revoked|approv/, leaf);
    }

    assert.equal(await isLoggedIn(at, carol), true);
    const users = await at.registry.services.users.list();
    assert.deepEqual(users.find(({ name }) => name === 'boss')?.groups, []);
    assert.deepEqual(
      users.flatMap(({ published }) => published.map((each) => each.at)),
      // Without the time of the rollback, a new publication looks like a lost change.
      isDetected ? ['20002'] : [],
    );
    assert.equal(await isAccepted(at, 'leaf/rome/agent/a1', untouched), true);
    assert.equal(await isAccepted(at, 'leaf/oslo/agent/a2', honest.directory), true);
    await renew(at, replacement);
    assert.equal(await isAccepted(at, 'leaf/berlin/agent/a1', replacement), true);
    await assert.rejects(renew(at, old), /approv/);
    const { undecided, lost } = accepted.report;
    assert.match(JSON.stringify(undecided), /user\/boss may have used .*labels.changed of rome/);
    assert.match(JSON.stringify(lost), /leaf\/berlin\/agent\/a1 is offline until/);
  });
}

test('a change on the rolled-back store hides no withdrawal', async (t) => {
  const bench = await openRollbackBench(t);
  await bench.first.putUser('ada', { groups: ['ops'] });
  await (await bench.takeSnapshot()).putUser('ada', { groups: [] });
  await (await bench.rollBack()).putUser('ada', { groups: ['ops', 'dev'] });
  const { report } = await bench.accept(true);
  assert.ok(report.withdrawn.includes('user/ada: removed the group ops'), JSON.stringify(report));
  assert.match(report.undecided[0].text, /granted after the rollback .*user\/admin@r1/);
});

test("a cluster admits only the administrators whom no registry's log shows as withdrawn", async (t) => {
  const [etcd, logs] = [await createEmptyStore(t, { name: 'etcd' }), await createTempDir(t)];
  const [r1, r2] = [await startBenchRegistry(t, 'r1', etcd, logs), await startBenchRegistry(t, 'r2', etcd, logs)];
  const { store, settings } = r1.registry.services;
  await r1.call(AdminService.setPolicy, { yaml: POLICY, expectedVersion: 0n, checkOnly: false });
  for (const name of ['ada', 'eve', 'joe']) await r1.putUser(name, { password: PASSWORD, groups: ['admins'] });
  await r1.putUser('bob');
  const snapshot = await r1.takeBackup();
  await r1.putUser('joe', { groups: [] });
  await r2.putUser('eve', { disabled: true });

  // Debian's etcd cannot restore a snapshot with a higher revision, so write the old records back.
  const lost = await eventually(() => {
    const checkpoint = readCheckpointFile(settings.dataDir);
    return checkpoint?.registry === 'r2' && checkpoint;
  });
  const rollback = { sinceMs: snapshot.createdAtMs, lost, isFromRootProxy: false, repeatsRevisions: false };
  const records = [
    ...snapshot.records.filter(({ key }) => /\/(?:eve|joe)$/.test(key)),
    { key: ROLLBACK_KEY, value: JSON.stringify({ ...rollback, detectedAtMs: Date.now() }) },
  ];
  const puts = records.map(({ key, value }) => ({ type: 'put', key, value, lease: 0n }));
  await store.commit({ compares: [], steps: [...puts, { type: 'delete', key: revocationKey('user/eve') }] });
  for (const at of [r1, r2]) {
    const { rollbacks } = at.registry.services;
    await eventually(() => rollbacks.problems()[0]?.detail ?? '', /rolled back(?!.*has not checked)/);
    const { admins, revoked, doubts } = rollbacks.hold;
    assert.deepEqual([admins, revoked, doubts], [['ada'], ['eve'], []]);
    const logins = await Promise.all(['ada', 'eve', 'joe', 'bob'].map((name) => at.logIn(name)));
    assert.deepEqual(
      logins.map(({ status }) => status),
      [200, 503, 503, 503],
    );
  }
  await assert.rejects(r1.call(AdminService.acceptRollback, { checkOnly: false }), /other registries' audit logs/);
});
