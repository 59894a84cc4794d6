/** Backs up real registries, withdraws access, restores, and checks that the access has not come back. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { appendFileSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it, test } from 'node:test';
import type { TestContext } from 'node:test';
import { LocalWorkloadIssuer } from '@xylem/testkit';
import { chainLine, findAuditLogs } from '@xylem/audit';
import {
  createCsr,
  decodeRevocation,
  generatePrivateKey,
  memoryTlsSource,
  parseJoinToken,
  revocationKey,
  signRequest,
  userKey,
} from '@xylem/pki';
import {
  renewIdentity,
  ACCESS_REQUESTS_PATH,
  ACCOUNT_PATH,
  DEVICE_POLL_PATH,
  DEVICE_START_PATH,
  INVITATION_PATH,
  LOGINS_PATH,
  LOGOUT_PATH,
  MFA_PATH,
  PUBLISH_PATH,
} from '@xylem/api';
import { API_KEY_LOGIN_PATH, WORKLOAD_LOGIN_PATH } from '@xylem/api/workloads';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, WorkloadService, admin, workload } from '@xylem/wire/admin';
import { TOTP } from 'otpauth';
import { decodeUser } from '../../store/records/user-record.ts';
import { decodeUserState, userStateKey } from '../../store/records/user-state-record.ts';
import { enrol, getEnrolmentAddresses, makeToken } from '../../testing/enrolment.ts';
import { ProxyClient } from '../../testing/proxy-client.ts';
import { PASSWORD, openRestoreBench } from '../../testing/restore-bench.ts';
import type { BenchRegistry } from '../../testing/restore-bench.ts';
import { STORES, createTempDir } from '../../testing/world.ts';
import { prepareBackup } from './replay.ts';

const [EMBEDDED] = STORES;
const PAGE = { pageSize: 0, pageToken: '' };
const POLICY = `admins: [root]
requireMfa: [coded, replaced]
rules:
  - { name: team, allow: [group:team], leaves: ['*'], nodes: [web], publish: [20000-20009] }
  - { name: prod, allow: [group:ops], labels: { env: prod } }
  - { name: barred, deny: [group:barred], leaves: ['*'], nodes: ['*'] }
  - { name: quarantine, deny: [everyone], labels: { quarantine: 'yes' } }
  - { name: ask, allow: [group:team], leaves: [berlin], nodes: [db], requestable: { approvers: [root], maxDuration: 2h } }
`;

const newRequest = (): string => createCsr(generatePrivateKey()).request;
const setPolicy = (at: BenchRegistry, yaml = POLICY, expectedVersion = 0n) =>
  at.call(AdminService.setPolicy, { yaml, expectedVersion, checkOnly: false });
const publish = (at: BenchRegistry, { certificate: cert, key }, request: object) =>
  at.send(PUBLISH_PATH, signRequest(PUBLISH_PATH, { ca: '', cert, key }, JSON.stringify(request)));
const updateUser = (at: BenchRegistry, change: Partial<admin.UpdateUserRequest>) =>
  at.call(AdminService.updateUser, admin.UpdateUserRequest.fromPartial(change));
const readUser = async ({ registry }: BenchRegistry, name: string) =>
  (await registry.authority.store.read(userKey(name), decodeUser)).record;
const isRevoked = async ({ registry }: BenchRegistry, identity: string) =>
  (await registry.authority.store.read(revocationKey(identity), decodeRevocation)).record !== undefined;
const isLoggedIn = async (at: BenchRegistry, { accessToken }: Record<string, unknown>) =>
  (await at.send(LOGINS_PATH, { accessToken })).status === 200;
const listAgents = async (at: BenchRegistry) =>
  (await at.call(AdminService.listAgents, PAGE)).agents.map(({ leaf, agent }) => `${leaf}/${agent}`);
const invite = async (at: BenchRegistry, name: string) =>
  (await at.call(AdminService.inviteUser, { name, groups: [], logins: [], ttlSeconds: 0 })).link?.path.split('#')[1];

async function newSshKey(t: TestContext): Promise<string> {
  const file = join(await createTempDir(t), 'key');
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', 'laptop', '-f', file]);
  return readFileSync(`${file}.pub`, 'utf8').trim();
}

/** Logs in for the first time, which enrols an authenticator app. */
async function enrolTotp(at: BenchRegistry, user: string) {
  const { ticket, enrolment } = (await at.logIn(user)).mfa;
  return at.send(MFA_PATH, { ticket, code: new TOTP({ secret: enrolment.secret }).generate() });
}

const useCode = async (at: BenchRegistry, user: string, code: string) =>
  (await at.send(MFA_PATH, { ticket: (await at.logIn(user)).mfa.ticket, code })).status;

for (const kind of STORES) {
  describe(`a restore into the ${kind.name}`, () => {
    it('A117: takes away again what users and workloads lost, at any registry, and grants nothing', async (t) => {
      const { r1, r2, logs, stop, restore } = await openRestoreBench(t, kind);
      const issuer = await LocalWorkloadIssuer.start();
      t.after(() => issuer.close());
      await setPolicy(r1);
      const [kept, lost] = [await newSshKey(t), await newSshKey(t)];
      const names = ['root', 'disabled', 'removed', 'changed', 'revoked', 'paused', 'alice', 'replaced'];
      for (const name of names) await r1.putUser(name, { password: PASSWORD, groups: ['team'] });
      await r1.putUser('bob', {
        groups: ['team', 'ops'],
        sshKeys: { lines: [kept, lost] },
        logins: { names: ['root'] },
      });
      const logins = Object.fromEntries(await Promise.all(names.map(async (name) => [name, await r1.logIn(name)])));
      const send = (user: string, path: string, body: object) =>
        r1.send(path, { accessToken: logins[user].accessToken, ...body });
      for (const [user, at] of [
        ['alice', '20001'],
        ['alice', '20002'],
        ['changed', '20003'],
        ['revoked', '20004'],
      ])
        assert.equal((await publish(r1, logins[user], { at, to: 'web.berlin:80' })).status, 200);
      const command = { action: 'request', target: 'db.berlin', duration: '1h', reason: 'work' };
      const [{ id }] = (await send('alice', ACCESS_REQUESTS_PATH, { command })).requests;
      await send('root', ACCESS_REQUESTS_PATH, { command: { action: 'approve', id } });
      await r1.call(WorkloadService.addServiceAccount, { name: 'ci', groups: [] });
      const addKey = () => r1.call(WorkloadService.addApiKey, { account: 'ci', ttlSeconds: 0 });
      const keys = [await addKey(), await addKey(), await addKey()];
      const putRule = (name: string, ...patterns: string[]) => {
        const fields = { name, issuer: issuer.url, account: 'ci', claims: [{ claim: 'sub', patterns }] };
        return r1.call(WorkloadService.putWorkloadRule, {
          rule: workload.WorkloadRule.fromPartial(fields),
          replace: true,
        });
      };
      for (const name of ['kept', 'removed', 'narrowed']) await putRule(name, name, 'other');
      const backup = await r1.takeBackup();

      await r2.putUser('disabled', { disabled: true });
      await r2.putUser('paused', { disabled: true });
      await r1.putUser('paused', { disabled: false });
      await r2.call(AdminService.removeUser, { name: 'removed' });
      await r1.putUser('removed');
      await r2.call(AdminService.revoke, { identity: 'user/revoked', reason: '' });
      const change = { change: { action: 'set-password', password: 'another password' }, currentPassword: PASSWORD };
      assert.equal((await send('changed', ACCOUNT_PATH, change)).status, 200);
      const groups = { removeGroups: ['ops'], addGroups: ['barred', 'new'] };
      await updateUser(r2, { name: 'bob', ...groups, removeSshKeys: [lost], removeLogins: ['root'] });
      await publish(r1, logins['alice'], { remove: '20001' });
      await send('root', ACCESS_REQUESTS_PATH, { command: { action: 'revoke', id } });
      await send('alice', LOGOUT_PATH, {});
      await enrolTotp(r1, 'replaced');
      await r1.putUser('newcomer');
      await r1.logIn('newcomer');
      await r2.call(WorkloadService.revokeApiKey, { id: keys[0].key.id });
      await r2.call(WorkloadService.rotateApiKey, { id: keys[1].key.id, ttlSeconds: 0, graceSeconds: 0 });
      await r1.call(WorkloadService.removeWorkloadRule, { name: 'removed' });
      await putRule('narrowed', 'narrowed');
      const useIdToken = (at: BenchRegistry, idToken: string) =>
        at.send(WORKLOAD_LOGIN_PATH, { idToken, request: newRequest() });
      const sign = (sub: string): string => issuer.sign({ aud: 'root.example.com', sub });
      const used = sign('kept');
      assert.equal((await useIdToken(r1, used)).status, 200);
      await stop();

      const r3 = await restore(backup, [logs]);
      assert.deepEqual([r3.report.gaps, r3.report.undecided], [[], []]);
      for (const name of ['disabled', 'removed', 'changed', 'revoked', 'paused', 'alice'])
        assert.equal(await isLoggedIn(r3, logins[name]), false, name);
      assert.equal(await isLoggedIn(r3, logins['root']), true);
      const statuses = await Promise.all(names.map(async (name) => `${name} ${String((await r3.logIn(name)).status)}`));
      assert.equal(
        statuses.join(),
        'root 200,disabled 403,removed 401,changed 401,revoked 200,paused 200,alice 200,replaced 401',
      );
      assert.equal((await r3.logIn('replaced')).mfa.enrolment, undefined);
      const bob = await readUser(r3, 'bob');
      assert.deepEqual([bob?.groups, bob?.sshKeys, bob?.logins], [['barred', 'team'], [kept], []]);
      const { published } = await publish(r3, logins['root'], {});
      assert.deepEqual(published.map(({ at }) => at).sort(), ['20002', '20003']);
      const query = { user: 'alice', leaf: 'berlin', node: 'db', port: 22, groups: [] };
      assert.equal((await r3.call(AdminService.checkPolicy, query)).allowed, false);
      assert.equal(await isRevoked(r3, 'user/newcomer'), true);
      const useKey = async ({ secret }) =>
        (await r3.send(API_KEY_LOGIN_PATH, { key: secret, request: newRequest() })).status;
      assert.deepEqual(await Promise.all(keys.map(useKey)), [401, 401, 200]);
      const { rules } = await r3.call(WorkloadService.listWorkloadRules, {});
      assert.deepEqual(
        rules.map(({ name }) => name),
        ['kept'],
      );
      assert.equal((await useIdToken(r3, used)).code, 'id-token-replayed');
      assert.equal((await useIdToken(r3, sign('kept'))).status, 200);
      assert.deepEqual(r3.report.lost.map((item) => item.command).sort(), [
        'xylem api-keys add ci',
        'xylem users invite newcomer',
        'xylem users invite removed',
        'xylem users reset changed --keep-publications',
        'xylem users reset-mfa replaced',
        'xylem workload-rules add narrowed --replace ...',
      ]);
    });

    it('A118: invalidates single-use secrets, with or without the audit log', async (t) => {
      const { r1, logs, stop, restore } = await openRestoreBench(t, kind);
      await setPolicy(r1);
      for (const name of ['coded', 'replaced', 'reset']) await r1.putUser(name);
      const [spender, other] = [await enrolTotp(r1, 'coded'), await enrolTotp(r1, 'replaced')];
      const reset = await r1.call(AdminService.resetUser, { name: 'reset', ttlSeconds: 0 });
      const links = [await invite(r1, 'invited'), reset.link?.path.split('#')[1]];
      const joinToken = await makeToken(r1.registry);
      const device = { machine: 'box', account: 'me', system: 'linux', request: newRequest() };
      const { userCode, deviceCode } = await r1.send(DEVICE_START_PATH, device);
      const poll = (at: BenchRegistry) => at.send(DEVICE_POLL_PATH, { userCode, deviceCode });
      const pending = await poll(r1);
      const backup = await r1.takeBackup();
      for (const token of links)
        assert.equal((await r1.send(INVITATION_PATH, { token, password: PASSWORD })).status, 200);
      await enrol(t, r1.registry, joinToken);
      assert.equal(await useCode(r1, 'coded', spender.recoveryCodes[0]), 200);
      await stop();

      for (const paths of [[logs], []]) {
        const r3 = await restore(backup, paths);
        for (const token of links)
          assert.match((await r3.send(INVITATION_PATH, { token, password: PASSWORD })).error, /invalid or has already/);
        await assert.rejects(enrol(t, r3.registry, joinToken, { role: 'agent', name: 'a2' }), {
          code: 'token-refused',
        });
        assert.notDeepEqual(await poll(r3), pending);
        assert.equal(await useCode(r3, 'coded', spender.recoveryCodes[0]), 403);
        assert.equal(await useCode(r3, 'replaced', other.recoveryCodes[0]), paths.length > 0 ? 200 : 403);
        assert.equal(r3.report.undecided.length > 0, paths.length === 0);
      }
    });

    it('A119: keeps machines revoked and labels removed, and lists the agents that joined later', async (t) => {
      const { r1, r2, logs, stop, restore } = await openRestoreBench(t, kind);
      await setPolicy(r1);
      const joinAs = async (leaf: string, name: string, labels: string[] = []) =>
        (await enrol(t, r1.registry, await makeToken(r1.registry, { leaf, name, labels }), { role: 'agent', name }))
          .directory;
      const addFleetToken = async (leaf: string) => {
        const terms = { shared: true, maxUses: 2, ttlSeconds: 3_600, requireApproval: false, ephemeralSeconds: 0 };
        return r1.call(AdminService.addFleetToken, { leaf, ...terms, sources: [], labels: ['env=prod'] });
      };
      const joinFleet = (at: BenchRegistry, { token }: { token: string }, name: string) =>
        enrol(t, at.registry, parseJoinToken(token), { role: 'agent', name });
      const relabel = (leaf: string, set: string[], remove: string[]) =>
        r2.call(AdminService.updateLabels, { leaf, node: '', set, remove });
      const out = [
        await joinAs('berlin', 'revoked'),
        await joinAs('oslo', 'a1', ['env=prod']),
        await joinAs('rome', 'a1'),
      ];
      const working = [await joinAs('berlin', 'kept', ['env=prod', 'ring=1'])];
      await relabel('rome', ['quarantine=yes'], []);
      const [fleet, removedFleet] = [await addFleetToken('berlin'), await addFleetToken('paris')];
      const backup = await r1.takeBackup();

      await r2.call(AdminService.revoke, { identity: 'leaf/berlin/agent/revoked', reason: 'stolen' });
      await r2.call(AdminService.removeSite, { leaf: 'oslo', agent: '', checkOnly: false });
      await r2.call(AdminService.removeToken, { fingerprint: removedFleet.details.fingerprint });
      await relabel('berlin', ['quarantine=yes', 'new=1'], ['env']);
      await relabel('rome', [], ['quarantine']);
      working.push(
        await joinAs('rome', 'a1'),
        await joinAs('lima', 'late'),
        (await joinFleet(r1, fleet, 'f1')).directory,
      );
      out.push(await joinAs('lima', 'gone'));
      await r2.call(AdminService.revoke, { identity: 'leaf/lima/agent/gone', reason: '' });
      await stop();

      const r3 = await restore(backup, [join(logs, 'r1.audit'), join(logs, 'r2.audit')]);
      const addresses = getEnrolmentAddresses(r3.registry);
      assert.deepEqual(await listAgents(r3), ['berlin/f1', 'berlin/kept', 'lima/late', 'rome/a1']);
      for (const directory of out)
        await assert.rejects(renewIdentity(directory, addresses), /revoked|newer certificate/);
      for (const directory of working) await renewIdentity(directory, addresses);
      for (const name of ['berlin/agent/revoked', 'oslo/agent/a1', 'lima/agent/gone'])
        assert.equal(await isRevoked(r3, `leaf/${name}`), true);
      await joinFleet(r3, fleet, 'f2');
      for (const token of [fleet, removedFleet])
        await assert.rejects(joinFleet(r3, token, 'f3'), { code: 'token-refused' });
      const { sites } = await r3.call(AdminService.listLabels, PAGE);
      assert.deepEqual(
        sites.map(({ leaf, labels }) => `${leaf} ${labels.join()}`),
        ['berlin quarantine=yes,ring=1', 'rome quarantine=yes'],
      );
      assert.deepEqual(r3.report.lost.map(({ command }) => command).sort(), [
        'xylem machines label berlin new=1',
        'xylem machines label rome --remove quarantine',
      ]);
    });

    it('A120: without the audit log, lists an unknown agent that holds a claim, and can remove it', async (t) => {
      const { r1, stop, restore } = await openRestoreBench(t, kind);
      const backup = await r1.takeBackup();
      const token = await makeToken(r1.registry, { role: 'proxy', leaf: '' });
      const { material } = (await enrol(t, r1.registry, token, { role: 'proxy', name: 'p1' })).stored;
      const add = async (name: string) => enrol(t, r1.registry, await makeToken(r1.registry), { role: 'agent', name });
      const [connected, offline] = [await add('connected'), await add('offline')];
      await stop();

      const r3 = await restore(backup, []);
      const proxy = await ProxyClient.open({
        port: r3.registry.port,
        tls: memoryTlsSource(material),
        proxy: 'p1',
        nonce: 'n',
      });
      t.after(() => proxy.kill());
      await proxy.welcome();
      proxy.beat(1_000);
      await proxy.acquire('berlin', 'connected');
      await eventually(async () => (await listAgents(r3)).length > 0);
      const remove = async (agent: string) =>
        (await r3.call(AdminService.removeSite, { leaf: 'berlin', agent, checkOnly: false })).agents;
      assert.deepEqual([await remove(''), await remove('offline')], [['connected'], ['offline']]);
      for (const { directory } of [connected, offline])
        await assert.rejects(renewIdentity(directory, getEnrolmentAddresses(r3.registry)), /revoked/);
    });
  });
}

test('A117: without a complete log, a login of a later user of a name does not become the restored user', async (t) => {
  const { r1, logs, stop, restore } = await openRestoreBench(t, EMBEDDED);
  await setPolicy(r1);
  await r1.putUser('carol', { password: PASSWORD, groups: ['team'] });
  const first = await publish(r1, await r1.logIn('carol'), { at: '20001', to: 'web.berlin:80' });
  assert.equal(first.status, 200, first.error);
  const readId = async (at: BenchRegistry) =>
    (await at.registry.authority.store.read(userStateKey('carol'), decodeUserState)).record.id;
  const [id, backup] = [await readId(r1), await r1.takeBackup()];
  await r1.call(AdminService.removeUser, { name: 'carol' });
  await r1.putUser('carol');
  const successor = await r1.logIn('carol');
  await stop();

  for (const paths of [[], [join(logs, 'r2.audit')]]) {
    const r3 = await restore(backup, paths);
    assert.equal(await isLoggedIn(r3, successor), false);
    assert.equal((await publish(r3, successor, {})).status, 403);
    // Root proxies and agents judge a certificate by this record alone.
    assert.equal(await isRevoked(r3, 'user/carol'), true);
    assert.match(r3.report.withdrawn.join(), /all users: ended the logins.*must log in again/);
    const { published } = await publish(r3, await r3.logIn('carol'), {});
    assert.deepEqual([published.map(({ at }) => at), await readId(r3)], [['20001'], id]);
  }
});

test('the command that adds a lost user again has their last groups and logins', async (t) => {
  const { r1, logs, stop } = await openRestoreBench(t, EMBEDDED);
  await setPolicy(r1, `rules: [{ name: ldap, allow: ['group:cn=a,ou=b'], leaves: ['*'], nodes: ['*'] }]`);
  const backup = await r1.takeBackup();
  await r1.putUser('carol', { groups: ['team', 'ops', 'cn=a,ou=b'], logins: { names: ['root', 'deploy'] } });
  await updateUser(r1, { name: 'carol', removeGroups: ['ops'] });
  await r1.call(WorkloadService.addServiceAccount, { name: 'ci', groups: ['builds'] });
  await r1.putUser('many', { groups: ['a', 'b', 'c', 'd'].map((letter) => letter.repeat(60)) });
  await r1.putUser('paused');
  await r1.putUser('paused', { disabled: true });
  await stop();
  const { lost } = (await prepareBackup(backup, await findAuditLogs([logs]))).report;
  assert.deepEqual(
    lost.map(({ command }) => command.replaceAll(/(\w)\1{59}/g, '$1')),
    [
      'xylem users invite carol --group cn=a,ou=b --group team --login root --login deploy',
      'xylem service-accounts add ci --group builds',
      'xylem users invite many --group a --group b --group c --group d',
    ],
  );
});

test('changes that the backup already includes are not replayed', async (t) => {
  const { r1, logs, stop } = await openRestoreBench(t, EMBEDDED);
  await setPolicy(r1);
  await r1.putUser('alice');
  await r1.call(AdminService.removeUser, { name: 'alice' });
  await r1.putUser('alice', { password: PASSWORD, groups: ['team'], sshKeys: { lines: [await newSshKey(t)] } });
  await r1.putUser('alice', { disabled: true });
  await r1.putUser('alice', { disabled: false });
  await publish(r1, await r1.logIn('alice'), { at: '20001', to: 'web.berlin:80' });
  await r1.putUser('coded');
  await enrolTotp(r1, 'coded');
  for (const [set, remove] of [
    [['env=prod'], []],
    [[], ['env']],
    [['env=prod'], []],
  ])
    await r1.call(AdminService.updateLabels, { leaf: 'berlin', node: '', set, remove });
  await r1.call(AdminService.revoke, { identity: 'leaf/berlin/agent/a1', reason: '' });
  await enrol(t, r1.registry, await makeToken(r1.registry, { name: 'a1' }));
  const backup = await r1.takeBackup();
  await stop();
  const { gaps, withdrawn, undecided, lost } = (await prepareBackup(backup, await findAuditLogs([logs]))).report;
  assert.deepEqual([gaps, withdrawn, undecided, lost], [[], [], [], []]);
});

test('restores the latest policy, however long, also across a CA rotation', async (t) => {
  const { r1, r2, logs, stop, restore } = await openRestoreBench(t, EMBEDDED);
  await setPolicy(r1);
  const backup = await r1.takeBackup();
  await setPolicy(r2, 'admins: [eve]\nrules: []', 1n);
  const step = admin.RotationStep.ROTATION_STEP_FORWARD;
  for (let phase = 0; phase < 3; phase += 1) await r1.call(AdminService.rotateAuthority, { step, force: true });
  const latest = `# ${'é'.repeat(400_000)}\nrules: []`;
  await r1.registry.services.policies.set(latest, 2, 'user/admin@r1');
  await stop();
  const restored = await restore(backup, [logs]);
  const { version, yaml, setBy } = await restored.registry.services.policies.get();
  assert.deepEqual([version, yaml === latest, setBy], [3, true, 'user/admin@r1']);
  await assert.rejects(restore(backup, [join(logs, 'r1.audit')]), /no log has policy version 2.*--policy/);
});

test('A121: lists every line that it cannot read or verify, and replays the rest', async (t) => {
  const { r1, r2, logs, stop } = await openRestoreBench(t, EMBEDDED);
  for (const name of ['alice', 'bob', 'carol']) await r1.putUser(name);
  const backup = await r1.takeBackup();
  for (const name of ['alice', 'bob', 'carol']) await r1.putUser(name, { disabled: true });
  await r2.putUser('dave');
  await stop();
  const file = join(logs, 'r1.audit');
  const lines = readFileSync(file, 'utf8').split(/(?<=\n)/);
  const replay = async (content: string, paths = [file]) => {
    writeFileSync(file, content);
    const { report } = await prepareBackup(backup, await findAuditLogs(paths));
    const disabled = report.withdrawn.flatMap((line) => /^user\/(\w+): disabled$/.exec(line)?.[1] ?? []).join();
    assert.equal(
      report.undecided.some(({ text }) => text.includes('is incomplete')),
      report.gaps.length > 0,
    );
    return { disabled, gaps: report.gaps.join('\n'), undecided: report.undecided.map(({ text }) => text).join('\n') };
  };

  const torn = await replay(lines.with(-2, '{"time":"torn\n').join(''));
  assert.equal(torn.disabled, 'alice,carol');
  assert.match(torn.gaps, /r1\.audit:\d+: not an event: .*torn/);
  assert.match((await replay(lines.toSpliced(-2, 1).join(''))).gaps, /r1\.audit:\d+: .*lines are missing/);
  const forged = await replay(lines.with(-2, lines.at(-2).replace('"disabled":true', '"disabled":false')).join(''));
  assert.match(forged.gaps, /r1\.audit:\d+: breaks the hash chain/);
  assert.match((await replay(lines.slice(-1).join(''))).gaps, /earlier files are missing/);
  assert.match((await replay('', [join(logs, 'r2.audit')])).gaps, /the log of registry r1 is missing/);
  const newer = await replay(lines.with(-1, lines.at(-1).replace('user.put', 'user.frozen')).join(''));
  assert.match(newer.undecided, /r1\.audit:\d+: user\.frozen of user\/carol .* is unknown to this release/);
  const failed = await replay([...lines, lines.at(-1).replace('"done"', '"failed"')].join(''));
  assert.equal(failed.disabled, 'alice,bob,carol');
  assert.doesNotMatch(failed.undecided, /reported as failed/);

  writeFileSync(file, lines.slice(0, -1).join(''));
  renameSync(file, `${file}.${Date.now()}`);
  appendFileSync(join(logs, 'root-proxy.audit'), lines[0].replace('"registry"', '"root-proxy"'));
  for (const paths of [[file], [logs, file]])
    assert.deepEqual(await replay(lines.at(-1), paths), { disabled: 'alice,bob,carol', gaps: '', undecided: '' });
  await assert.rejects(findAuditLogs([join(logs, 'absent')]), /cannot read audit logs from .*absent/);
});

for (const ms of [0, 1]) {
  test(`replays a change that lost a race after ${ms} ms and was repeated within the same millisecond`, async (t) => {
    const { r1, logs, stop } = await openRestoreBench(t, EMBEDDED);
    await r1.putUser('alice');
    const backup = await r1.takeBackup();
    await r1.putUser('alice', { disabled: true });
    await stop();
    const file = join(logs, 'r1.audit');
    const { sequence, chain, ...attempt } = JSON.parse(readFileSync(file, 'utf8').trimEnd().split('\n').at(-1));
    const change = { ...attempt, time: new Date(Date.parse(attempt.time) + ms).toISOString() };
    const failure = chainLine({ sequence, chain }, JSON.stringify({ ...change, outcome: 'failed' }));
    appendFileSync(file, `${failure.text}\n${chainLine(failure.head, JSON.stringify(change)).text}\n`);
    writeFileSync(join(logs, 'copy.audit'), readFileSync(file));
    const { report } = await prepareBackup(backup, await findAuditLogs([logs]));
    assert.deepEqual([report.gaps, report.undecided], [[], []]);
    assert.ok(report.withdrawn.includes('user/alice: disabled'));
  });
}

test('where the log of an earlier release does not say what was withdrawn, every candidate is', async (t) => {
  const { r1, logs, stop, restore } = await openRestoreBench(t, EMBEDDED);
  const keys = [await newSshKey(t), await newSshKey(t), await newSshKey(t)];
  await r1.putUser('alice');
  await r1.putUser('bob', { sshKeys: { lines: keys.slice(0, 2) } });
  await r1.putUser('carol', { sshKeys: { lines: keys.slice(2) } });
  const login = await r1.logIn('alice');
  const backup = await r1.takeBackup();
  await r1.send(LOGOUT_PATH, { accessToken: login.accessToken });
  await updateUser(r1, { name: 'bob', removeSshKeys: [keys[0]] });
  await r1.putUser('carol', { sshKeys: { lines: [keys[0]] } });
  const { directory } = await enrol(t, r1.registry, await makeToken(r1.registry));
  await stop();
  const file = join(logs, 'r1.audit');
  const added = /,"(?:endsLogins|removed\w+|keyFingerprint|issuedAtMs|notAfterMs|sequence|chain)":(?:"[^"]*"|\w+)/g;
  const text = readFileSync(file, 'utf8').replaceAll(/.+/g, (line) =>
    JSON.stringify({ ...JSON.parse(line), change: undefined }),
  );
  writeFileSync(file, text.replaceAll(added, ''));

  const r3 = await restore(backup, [file]);
  assert.match(r3.report.gaps.join(), /have no hash/);
  assert.equal(await isLoggedIn(r3, login), false);
  assert.deepEqual((await readUser(r3, 'bob'))?.sshKeys, []);
  assert.match(r3.report.undecided[0].command, /^xylem users set carol --remove-ssh-key/);
  assert.deepEqual(await listAgents(r3), ['berlin/a1']);
  await renewIdentity(directory, getEnrolmentAddresses(r3.registry));
});
