import assert from 'node:assert/strict';
import { generateKeyPairSync, sign } from 'node:crypto';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { GrpcChannel } from '@xylem/grpc';
import { memoryTlsSource, sshString, userKey } from '@xylem/pki';
import { decodeDistributedPolicy, encodeDistributedPolicy, readPolicy } from '@xylem/policy';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import { DOMAIN } from '../../testing/enrolment.ts';
import { changeRecords, openUserBench, readAsOldRegistry } from '../../testing/user-bench.ts';
import { embedded } from '../../testing/world.ts';
import { UnconfirmedGroups, withUnconfirmedGroups } from './unconfirmed-groups.ts';

/** Starts a registry with the user alice, who has a password and can be given the result of a single sign-on. */
async function openBench(t: TestContext, policy: string) {
  const store = await embedded(t);
  const bench = await openUserBench(t, store);
  assert.deepEqual((await bench.setPolicy(policy)).problems, []);
  await bench.putUser('alice');
  const check = (node: string) =>
    bench.call(AdminService.checkPolicy, { user: 'alice', leaf: 'berlin', node, port: 22, groups: [] });
  const signOn = async (groups: string[], untilMs: number, fields: object = { complete: true }): Promise<void> => {
    const external = { issuer: 'https://id.example', subject: 'a', groups, untilMs, ...fields };
    await changeRecords(store, { [userKey('alice')]: { ...(await readAsOldRegistry(store, 'alice')), external } });
  };
  return { ...bench, check, signOn };
}

test('A107: requireMfa for a single sign-on group still covers an SSH key and a password after the sign-on lapses', async (t) => {
  const { registry, putUser, signOn, logIn, findUser } = await openBench(t, "requireMfa: [group:ops, 'group:Ops=1']");
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  const raw = publicKey.export({ type: 'spki', format: 'der' }).subarray(-32);
  const key = Buffer.concat([sshString('ssh-ed25519'), sshString(raw)]);
  await putUser('alice', { sshKeys: { lines: [`ssh-ed25519 ${key.toString('base64')}`] } });
  const issued = await registry.authority.keyring.issuer.issue({ kind: 'proxy', proxy: 'p1' }, 3_600_000);
  const tls = memoryTlsSource({ ...issued, key: issued.key.reveal() });
  const proxy = new GrpcChannel({ address: `127.0.0.1:${registry.port}`, tls, serverName: `registry.${DOMAIN}` });
  t.after(() => proxy.close());
  const proof = { key, signed: key, signature: sign(null, key, privateKey), address: '127.0.0.1' };
  const logInBySsh = () => proxy.unary(RegistryService.logInBySsh, proof, 20_000);

  await signOn(['web'], 1);
  // The registry adds the time of the sign-on to the record, which fails a concurrent login.
  await eventually(async () => (await logInBySsh()).accessToken !== '', { retryErrors: true });
  // The second sign-on was stored without `complete`, and so omits a group such as Ops=1.
  for (const lapse of [() => signOn(['ops'], 1), () => signOn([], 1, {})]) {
    await lapse();
    await assert.rejects(logInBySsh(), /a second factor is required/);
    assert.equal((await logIn('alice')).code, 'mfa-required');
    assert.equal((await findUser('alice'))?.details?.isMfaRequired, true);
  }
});

test("A108: a rule's mfa for a single sign-on group is not escaped by letting the sign-on lapse", async (t) => {
  const { signOn, check, call } = await openBench(
    t,
    `rules:
  - { name: all, allow: [everyone], leaves: ['*'], nodes: ['*'] }
  - { name: careful, allow: [group:ops], leaves: ['*'], nodes: [db], mfa: 10m }`,
  );
  const needsFactor = async (): Promise<boolean> => {
    const { allowed, reason } = await check('db');
    return allowed && /second-factor verification within the last 10m/.test(reason);
  };
  await signOn(['ops'], Date.now() + 3_600_000);
  await eventually(needsFactor);
  await signOn(['ops'], 1);
  await eventually(async () => !(await needsFactor()));
  const { allowed, reason } = await check('db');
  assert.deepEqual([allowed, (await check('web')).allowed], [false, true]);
  assert.match(reason, /careful\.sign-on-expired/);
  await call(AdminService.updateUser, admin.UpdateUserRequest.fromPartial({ name: 'alice', addGroups: ['ops'] }));
  await eventually(needsFactor);
});

test('a user without a groups claim has one unconfirmed group for all deny rules', () => {
  const denials = ['a', 'b', 'all'].map((name) => ({ name, deny: [`group:${name}`], sites: ['*'], nodes: [name] }));
  const careful = { name: 'careful', allow: ['group:a'], sites: ['*'], nodes: ['db'], mfa: '10m' };
  const { policy } = readPolicy(JSON.stringify({ rules: [...denials, careful] }));
  const of = (external) => new UnconfirmedGroups(policy).of({ name: 'sam', groups: [], external }, 2);
  assert.deepEqual(of({ groups: [], untilMs: 3, complete: false }), ['unconfirmed:@all', 'unconfirmed:careful']);
  assert.deepEqual(of({ groups: ['all'], untilMs: 1, complete: true }), ['unconfirmed:all']);
  assert.equal(readPolicy(JSON.stringify({ rules: [{ ...careful, name: '@all' }] })).ok, false);
});

test('root proxies can read the rules that are added for unconfirmed members', () => {
  const read = readPolicy(`rules:
  - { name: ${'a'.repeat(63)}, allow: [group:ops], labels: { env: prod }, mfa: 10m }
  - { name: kubectl, allow: [group:ops], leaves: ['*'], kubernetesGroups: [dev], mfa: 10m }
  - { name: visit, allow: [group:ops], leaves: ['*'], networks: [10.0.0.0/8], mfa: 10m, until: '2099-01-01T00:00:00Z' }`);
  assert.ok(read.ok, JSON.stringify(read));
  const policy = withUnconfirmedGroups(read.policy);
  assert.equal(policy.rules.filter(({ effect }) => effect === 'deny').length, 3);
  assert.equal(decodeDistributedPolicy(encodeDistributedPolicy(policy))?.rules.length, policy.rules.length);
});
