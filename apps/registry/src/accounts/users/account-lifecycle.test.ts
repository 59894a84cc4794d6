/** Tests how approved access and second factors are affected by changes to their user and by a store restore. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { GrpcChannel } from '@xylem/grpc';
import { openEmbeddedStore, readSnapshot, restoreEmbeddedStore } from '@xylem/store';
import type { RecordStore } from '@xylem/store';
import { createCsr, fileTlsSource, generatePrivateKey } from '@xylem/pki';
import { ACCESS_REQUESTS_PATH, INVITATION_PATH, LOGIN_PATH, MFA_PATH } from '@xylem/api';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { TOTP } from 'otpauth';
import { post, sendRaw } from '../../testing/raw-enrolment.ts';
import { createTempDir, embedded, startRegistryWithCa } from '../../testing/world.ts';

const PASSWORD = 'correct horse';
const POLICY = `admins: [bob]
requireMfa: [everyone]
rules:
  - name: on-call
    allow: [alice]
    leaves: [berlin]
    nodes: [db]
    mfa: 10m
    requestable: { approvers: [bob], maxDuration: 2h }
`;

async function openRegistry(t: TestContext, store: RecordStore) {
  const dataDir = await createTempDir(t);
  const registry = await startRegistryWithCa(t, 'r1', store, { dataDir }, { passwordCost: { N: 1_024, r: 8, p: 1 } });
  const pem = (name: string): string => join(dataDir, 'admin', `${name}.pem`);
  const tls = fileTlsSource({ ca: pem('ca'), cert: pem('cert'), key: pem('key') });
  const address = `127.0.0.1:${registry.port}`;
  const channel = new GrpcChannel({ address, tls, serverName: 'registry.xylem.internal' });
  t.after(() => {
    channel.close();
    tls.close();
  });
  const send = async (path: string, body: object) =>
    JSON.parse((await sendRaw(registry, post(path, JSON.stringify(body)))).body);
  const putUser = (name: string, changes: object = { password: PASSWORD }) =>
    channel.unary(AdminService.putUser, admin.PutUserRequest.fromPartial({ name, replace: true, ...changes }), WAIT_MS);
  const startLogin = (user: string) =>
    send(LOGIN_PATH, { user, password: PASSWORD, request: createCsr(generatePrivateKey()).request });
  /** Logs in for the first time, which enrols an authenticator app. */
  const enrol = async (user: string) => {
    const { ticket, enrolment } = (await startLogin(user)).mfa;
    const loggedIn = await send(MFA_PATH, { ticket, code: new TOTP({ secret: enrolment.secret }).generate() });
    assert.equal(loggedIn.error, undefined);
    return loggedIn;
  };
  const waitUntilAllowed = async (expected: boolean): Promise<string> => {
    const query = { user: 'alice', leaf: 'berlin', node: 'db', port: 22, groups: [] };
    const check = () => channel.unary(AdminService.checkPolicy, query, WAIT_MS);
    return (await eventually(check, ({ allowed }) => allowed === expected)).reason;
  };
  const run = ({ accessToken }: { accessToken: string }, command: object) =>
    send(ACCESS_REQUESTS_PATH, { accessToken, command });
  return { channel, send, putUser, startLogin, enrol, waitUntilAllowed, run };
}

/** Starts a registry at which alice and bob have an authenticator app, and bob has approved a request by alice. */
async function openApproved(t: TestContext) {
  const store = await embedded(t);
  const registry = await openRegistry(t, store);
  const { channel, putUser, enrol, run } = registry;
  await Promise.all([putUser('alice'), putUser('bob')]);
  await channel.unary(AdminService.setPolicy, { yaml: POLICY, expectedVersion: 0n, checkOnly: false }, WAIT_MS);
  const [alice, bob] = await Promise.all([enrol('alice'), enrol('bob')]);
  const { requests } = await run(alice, { action: 'request', target: 'db.berlin', duration: '1h', reason: 'restore' });
  await run(bob, { action: 'approve', id: requests[0].id });
  assert.match(await registry.waitUntilAllowed(true), /requires second-factor verification within the last 10m/);
  return { ...registry, store, alice, bob };
}

test('a disabled user loses approved access and cannot request more', async (t) => {
  const { putUser, waitUntilAllowed, run, alice } = await openApproved(t);
  await putUser('alice', { disabled: true });
  await waitUntilAllowed(false);
  assert.equal((await run(alice, { action: 'list' })).code, 'revoked');
});

test("a new user with a removed user's name inherits neither factors nor requests", async (t) => {
  const { channel, putUser, enrol, waitUntilAllowed, run, bob } = await openApproved(t);
  await channel.unary(AdminService.removeUser, { name: 'alice' }, WAIT_MS);
  await waitUntilAllowed(false);
  await putUser('alice', { password: PASSWORD, inherit: true });
  const successor = await enrol('alice');
  // The registry rejects a new user's commands until its store mirror includes that user.
  await eventually(async () => (await run(successor, { action: 'list' })).code !== 'denied');
  assert.deepEqual((await run(successor, { action: 'list' })).requests, []);
  assert.equal((await run(bob, { action: 'list' })).requests[0].status, 'suspended');
});

test('a reset link sets a password, but issues no login and does not skip the second factor', async (t) => {
  const { channel, send, startLogin } = await openApproved(t);
  const { link } = await channel.unary(AdminService.resetUser, { name: 'bob', ttlSeconds: 0 }, WAIT_MS);
  const redeemed = await send(INVITATION_PATH, { token: link?.path.split('#')[1], password: PASSWORD });
  assert.deepEqual([redeemed.user, redeemed.accessToken], ['bob', undefined]);
  assert.equal((await startLogin('bob')).code, 'mfa-required');
});

test('approved access, factors, spent codes and invitations survive a restore', async (t) => {
  const { store, channel, send, startLogin, alice } = await openApproved(t);
  const [spent, unspent] = alice.recoveryCodes;
  await send(MFA_PATH, { ticket: (await startLogin('alice')).mfa.ticket, code: spent });
  const invitation = admin.InviteUserRequest.fromPartial({ name: 'carol' });
  const { link } = await channel.unary(AdminService.inviteUser, invitation, WAIT_MS);
  const [{ records, revision }, dataDir] = [await readSnapshot(store), await createTempDir(t)];
  restoreEmbeddedStore(dataDir, { records, minRevision: revision, force: false });
  const copy = openEmbeddedStore({ dataDir });
  t.after(() => copy.close());

  const restored = await openRegistry(t, copy);
  assert.match(await restored.waitUntilAllowed(true), /requires second-factor verification/);
  const { ticket, enrolment } = (await restored.startLogin('alice')).mfa;
  assert.equal(enrolment, undefined);
  assert.equal((await restored.send(MFA_PATH, { ticket, code: spent })).code, 'mfa-refused');
  assert.equal((await restored.send(MFA_PATH, { ticket, code: unspent })).recoveryCodesLeft, 8);
  assert.equal((await restored.send(INVITATION_PATH, { token: link?.path.split('#')[1] })).user, 'carol');
});
