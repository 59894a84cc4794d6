import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { SSH_ACCOUNTS_PATH, SSH_PATH } from '@xylem/api';
import { POLICY_KEY, revocationKey, signRequest, TRUST_KEY, userKey } from '@xylem/pki';
import { createCsr, generatePrivateKey, verifyAccountStates, verifySshCertificate } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, WorkloadService } from '@xylem/wire/admin';
import { makeToken } from '../../testing/enrolment.ts';
import { openResourceBench } from '../../testing/resource-bench.ts';
import { openRestoreBench } from '../../testing/restore-bench.ts';
import { connectScim } from '../../testing/scim-bench.ts';
import { changeRecords } from '../../testing/user-bench.ts';
import { embedded, STORES } from '../../testing/world.ts';

const RULE = '{ name: all, allow: [everyone], sites: [berlin], nodes: [web] }';

async function openBench(t: TestContext) {
  const store = await embedded(t);
  const bench = await openResourceBench(t, store);
  const signed = ({ certificate, trust, key }, path: string, text: string) =>
    bench.send(path, signRequest(path, { cert: certificate, ca: trust, key: key.reveal() }, text));
  const { secret } = await makeToken(bench.registry);
  const agent = await bench.enrol('/v1/join', { secret: secret.reveal(), role: 'agent', name: 'a1' });
  const authorities = (await signed(agent, SSH_PATH, 'web.berlin:22')).authorities.join('\n');
  /** Waits until the signed state of an account that was created for the user has these values. */
  const expectState = (expected: object, login = 'carol', user = 'carol') =>
    eventually(async () => {
      const request = JSON.stringify({ node: 'web', accounts: [{ login, user }] });
      const [state = { isOmitted: true }] = verifyAccountStates(
        await signed(agent, SSH_ACCOUNTS_PATH, request),
        authorities,
      ).accounts;
      return Object.entries(expected).every(([key, value]) => state[key] === value);
    });
  const findId = async () => (await bench.findUser('carol')).details.id;
  return { ...bench, store, signed, agent, authorities, expectState, findId };
}

test("an account's state follows its user's ID, and outlasts every revocation record", async (t) => {
  const { putUser, call, logIn, setPolicy, store, signed, authorities, expectState, findId } = await openBench(t);
  await expectState({ status: 'unknown' });
  await setPolicy(`rules: [${RULE}]`);
  await putUser('carol');
  const userId = await findId();
  const { certificate } = await signed(await logIn('carol'), SSH_PATH, 'web.berlin:22');
  assert.equal(verifySshCertificate(certificate, authorities, Date.now())?.userId, userId.slice(0, 16));
  await call(AdminService.setPolicy, { yaml: 'rules: []', expectedVersion: 1n, checkOnly: false });
  await call(AdminService.revoke, { identity: 'user/carol', reason: '' });
  await expectState({ status: 'active', userId, isFirstHolder: true });
  await putUser('carol', { disabled: true });
  await expectState({ status: 'disabled', userId });
  await putUser('carol');
  await expectState({ status: 'active', userId });
  await call(AdminService.removeUser, { name: 'carol' });
  await changeRecords(store, { [revocationKey('user/carol')]: undefined });
  await expectState({ status: 'removed', userId: '' });
  await putUser('carol');
  assert.notEqual(await findId(), userId);
  await expectState({ status: 'active', userId: await findId(), isFirstHolder: false });
  await changeRecords(store, { [userKey('carol')]: { name: 'carol', from: 'a later release' } });
  await expectState({ isOmitted: true });
});

test('SCIM, resource files and the removal of a service account change the state too', async (t) => {
  const bench = await openBench(t);
  const { apply, call, expectState } = bench;
  const carol = (fields = ''): string => `kind: User\nname: carol\n${fields}`;
  await apply(carol(), { owner: 'git' });
  await expectState({ status: 'active' });
  await apply(carol('disabled: true'), { owner: 'git' });
  await expectState({ status: 'disabled' });
  await apply(carol('disabled: false'), { owner: 'git' });
  await expectState({ status: 'active' });
  const scim = await connectScim(t, bench);
  const path = await scim.create('/Users', { userName: 'carol' });
  await scim.setActive(path, false);
  await expectState({ status: 'disabled' });
  await scim.setActive(path, true);
  await expectState({ status: 'active' });
  await scim.send('DELETE', path);
  await expectState({ status: 'disabled' });
  await apply('kind: User\nname: dave\n', { owner: 'git', prune: true });
  await expectState({ status: 'removed' });
  await call(WorkloadService.addServiceAccount, { name: 'ci', groups: [] });
  await expectState({ status: 'active' }, 'ci', 'ci');
  await call(WorkloadService.removeServiceAccount, { name: 'ci' });
  await expectState({ status: 'removed' }, 'ci', 'ci');
});

test('an account is shared through a rule, or with a user who was there before its own left', async (t) => {
  const { putUser, call, setPolicy, expectState } = await openBench(t);
  await setPolicy(`rules:
  - { name: own, allow: [carol], sites: [berlin], nodes: [web], logins: [cw] }
  - { name: elsewhere, allow: [everyone], sites: [paris], nodes: [web], logins: [cw] }
  - { name: other-labels, allow: [dave], labels: { env: prod }, logins: [cw] }
  - { name: other-node, allow: [dave], sites: [berlin], nodes: [db], logins: [cw] }
  - { name: unknown-address, allow: [dave], sites: [berlin], networks: [10.8.0.0/24], logins: [lan] }
  - { name: nobody, allow: [former, barred], sites: [berlin], nodes: [web], logins: [cw] }
  - { name: barred, deny: [barred], sites: [berlin], nodes: [web] }
  - { name: port, allow: [dave], sites: [berlin], nodes: ['web:2222'], logins: [ported] }
  - name: on-call
    allow: [everyone]
    sites: [berlin]
    nodes: [web]
    logins: [oncall]
    requestable: { approvers: [dave], maxDuration: 1h }`);
  await putUser('carol', { logins: { names: ['deploy', 'app'] } });
  await putUser('dave', { logins: { names: ['deploy'] } });
  await putUser('barred');
  await call(AdminService.removeUser, { name: 'carol' });
  await putUser('successor', { password: 'correct horse', logins: { names: ['app'] } });
  for (const login of ['oncall', 'ported', 'lan', 'deploy', 'dave']) await expectState({ isShared: true }, login);
  for (const login of ['cw', 'app', 'carol']) await expectState({ isShared: false }, login);
  await putUser('dave', { disabled: true });
  await expectState({ isShared: false }, 'deploy');
});

test('a registry that cannot read the policy, or whose store was emptied, says nothing about accounts', async (t) => {
  const { store, signed, agent, expectState } = await openBench(t);
  const request = JSON.stringify({ node: 'web', accounts: [{ login: 'deploy', user: 'carol' }] });
  const expectRefusal = () => eventually(async () => (await signed(agent, SSH_ACCOUNTS_PATH, request)).status === 503);
  await changeRecords(store, { [POLICY_KEY]: { from: 'a later release' } });
  await expectRefusal();
  await changeRecords(store, { [POLICY_KEY]: undefined });
  await expectState({ status: 'unknown' });
  await changeRecords(store, { [TRUST_KEY]: undefined });
  await expectRefusal();
});

test('a restore keeps the departure of a user whom the backup lacks, and invents none', async (t) => {
  const { r1, logs, stop, restore } = await openRestoreBench(t, STORES[0]);
  const { secret } = await makeToken(r1.registry);
  const key = generatePrivateKey();
  const join = { secret: secret.reveal(), role: 'agent', name: 'a1', request: createCsr(key).request };
  const agent = await r1.send('/v1/join', join);
  const backup = await r1.takeBackup();
  const users = ['stays', 'removed', 'disabled'];
  for (const user of users) await r1.putUser(user);
  await r1.call(AdminService.removeUser, { name: 'removed' });
  await r1.putUser('disabled', { disabled: true });
  await stop();
  const { send } = await restore(backup, [logs]);
  const request = JSON.stringify({ node: 'web', accounts: users.map((user) => ({ login: user, user })) });
  const own = { cert: agent.certificate, ca: agent.trust, key: key.reveal() };
  const { text } = await send(SSH_ACCOUNTS_PATH, signRequest(SSH_ACCOUNTS_PATH, own, request));
  assert.deepEqual(
    JSON.parse(text).accounts.map(({ status }) => status),
    ['unknown', 'removed', 'removed'],
  );
});
