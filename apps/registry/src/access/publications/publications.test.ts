import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { revocationKey, signRequest, userKey } from '@xylem/pki';
import { ACCOUNT_PATH, LOGOUT_PATH, PUBLISH_PATH } from '@xylem/api';
import { API_KEY_LOGIN_PATH } from '@xylem/api/workloads';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, WorkloadService, admin } from '@xylem/wire/admin';
import { readAllRecords } from '../../testing/records.ts';
import { PASSWORD, changeRecords, openUserBench } from '../../testing/user-bench.ts';
import { embedded } from '../../testing/world.ts';
import { decodeUser } from '../../store/records/user-record.ts';
import { PublicationService } from './publications.ts';

const POLICY = `rules: [{ name: all, allow: [everyone], leaves: ['*'], nodes: ['*'], publish: [20000-20099] }]`;
const SSH_KEY = 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl';

async function openBench(t: TestContext) {
  const store = await embedded(t);
  const bench = await openUserBench(t, store);
  await bench.setPolicy(POLICY);
  const publish = async ({ certificate: cert, trust: ca, key }: Awaited<ReturnType<typeof bench.logIn>>) => {
    const request = JSON.stringify({ at: '', to: 'web.berlin:80' });
    const signed = signRequest(PUBLISH_PATH, { ca, cert, key: key.reveal() }, request);
    await eventually(async () => (await bench.send(PUBLISH_PATH, signed)).status === 200);
  };
  const countStored = async (user: string): Promise<number> =>
    JSON.parse((await readAllRecords(store)).get(userKey(user)) ?? '{}').published?.length ?? 0;
  return { ...bench, store, publish, countStored };
}

test('A103: revoking an API key removes what its account has published, and rotating one does not', async (t) => {
  const { call, enrol, publish, countStored } = await openBench(t);
  await call(WorkloadService.addServiceAccount, { name: 'ci', groups: [] });
  const { secret, key } = await call(WorkloadService.addApiKey, { account: 'ci', ttlSeconds: 0 });
  const id = key?.id ?? '';
  await publish(await enrol(API_KEY_LOGIN_PATH, { key: secret }));
  await call(WorkloadService.rotateApiKey, { id, ttlSeconds: 0, graceSeconds: 60 });
  assert.equal(await countStored('ci'), 1);
  await call(WorkloadService.revokeApiKey, { id });
  assert.equal(await countStored('ci'), 0);
});

for (const [what, between, kept] of [
  ['removed and added again', '{}', 0],
  ['pointed to another port and back', "{ wiki.example: 'web.berlin:81' }", 0],
  ['left alone', "{ wiki.example: 'web.berlin:80', other.example: 'web.berlin:81' }", 1],
] as const)
  test(`an app that is ${what} ${kept === 0 ? 'loses' : 'keeps'} its key, even if the deletion in the background fails`, async (t) => {
    const { send, call, putUser, logIn, store } = await openBench(t);
    let version = 1n;
    const setApps = (apps: string) =>
      call(AdminService.setPolicy, {
        yaml: `${POLICY}\nadmins: [alice]\napps: ${apps}`,
        expectedVersion: version++,
        checkOnly: false,
      });
    await putUser('alice');
    await setApps("{ wiki.example: 'web.berlin:80' }");
    const { certificate: cert, trust: ca, key } = await logIn('alice');
    const request = JSON.stringify({ at: 'wiki.example', to: '', key: { name: 'guest', ttlSeconds: 0 } });
    const shared = await send(PUBLISH_PATH, signRequest(PUBLISH_PATH, { ca, cert, key: key.reveal() }, request));
    assert.equal(shared.status, 200, JSON.stringify(shared));
    t.mock.method(PublicationService.prototype, 'removeObsoleteAppKeys', () => Promise.reject(new Error('timed out')));
    await setApps(between);
    await setApps("{ wiki.example: 'web.berlin:80' }");
    assert.equal(decodeUser((await readAllRecords(store)).get(userKey('alice')) ?? '')?.published.length, kept);
  });

test('a publication beyond the limit is refused, and the user stays valid', async (t) => {
  const { send, putUser, logIn, findUser, countStored } = await openBench(t);
  await putUser('alice');
  const { certificate: cert, trust: ca, key } = await logIn('alice');
  const publishAt = (port: number) => {
    const request = JSON.stringify({ at: String(port), to: 'web.berlin:80' });
    return send(PUBLISH_PATH, signRequest(PUBLISH_PATH, { ca, cert, key: key.reveal() }, request));
  };
  for (let port = 20_000; port < 20_032; port++) await eventually(async () => (await publishAt(port)).status === 200);
  const refusal = await publishAt(20_032);
  assert.equal((await findUser('alice'))?.name, 'alice');
  assert.equal(refusal.status, 400);
  assert.match(JSON.stringify(refusal), /32 ports and host names.*xylem publish rm/);
  assert.equal(await countStored('alice'), 32);
  assert.equal((await publishAt(20_000)).status, 200, 'an existing publication can still be changed');
});

test('a publication that an older registry has only blocked with a revocation is removed', async (t) => {
  const { store, putUser, logIn, publish, countStored } = await openBench(t);
  await putUser('alice');
  await publish(await logIn('alice'));
  const revocation = { identity: 'user/alice', beforeMs: Date.now() + 1, reason: 'an API key was revoked' };
  await changeRecords(store, { [revocationKey('user/alice')]: revocation });
  await eventually(async () => (await countStored('alice')) === 0);
});

test('each way of ending logins either removes the publications or keeps them', async (t) => {
  const { call, send, putUser, logIn, publish, countStored } = await openBench(t);
  const own = (accessToken: string, change: object) =>
    send(ACCOUNT_PATH, { accessToken, currentPassword: PASSWORD, change });
  const update = (change: Partial<admin.UpdateUserRequest>) =>
    call(AdminService.updateUser, admin.UpdateUserRequest.fromPartial(change));
  const ways: Record<string, [number, (name: string, accessToken: string) => Promise<unknown>]> = {
    logout: [1, (_, accessToken) => send(LOGOUT_PATH, { accessToken })],
    passwd: [1, (_, accessToken) => own(accessToken, { action: 'set-password', password: 'another one' })],
    key: [1, (name) => update({ name, addSshKeys: [SSH_KEY] }).then(() => update({ name, removeSshKeys: [SSH_KEY] }))],
    password: [1, (name) => update({ name, password: 'another one' })],
    replace: [1, (name) => putUser(name, { password: 'another one' })],
    stolen: [0, (name) => update({ name, password: 'another one', keepPublications: false })],
    disable: [0, (name) => putUser(name, { disabled: true }).then(() => putUser(name, { disabled: false }))],
    reset: [0, (name) => call(AdminService.resetUser, { name, ttlSeconds: 0 })],
    'reset-mfa': [0, (name) => call(AdminService.resetUserMfa, { name })],
    revoke: [0, (name) => call(AdminService.revoke, { identity: `user/${name}`, reason: '' })],
    remove: [0, (name) => call(AdminService.removeUser, { name }).then(() => putUser(name))],
  };
  for (const [name, [expected, end]] of Object.entries(ways)) {
    await putUser(name);
    const login = await logIn(name);
    await publish(login);
    await end(name, login.accessToken);
    await eventually(async () => (await send(ACCOUNT_PATH, { accessToken: login.accessToken })).code === 'revoked');
    assert.equal(await countStored(name), expected, name);
  }
});
