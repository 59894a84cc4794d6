import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { GrpcChannel } from '@xylem/grpc';
import {
  SSH_PATH,
  ACCESS_REQUESTS_PATH,
  ACCOUNT_PATH,
  LOGINS_PATH,
  MFA_PATH,
  PASSKEYS_PATH,
  PUBLISH_PATH,
  SEALING_PATH,
} from '@xylem/api';
import { memoryTlsSource, revocationKey, signRequest, userKey } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import { userStateKey } from '../../store/records/user-state-record.ts';
import { DOMAIN } from '../../testing/enrolment.ts';
import { changeRecords, openUserBench, readAsOldRegistry } from '../../testing/user-bench.ts';
import { embedded } from '../../testing/world.ts';

const POLICY = `admins: [alice]
rules: [{ name: all, allow: [alice], leaves: ['*'], nodes: ['*'] }]`;

/** Starts a registry at which the administrator alice has logged in. */
async function openLoggedIn(t: TestContext) {
  const store = await embedded(t);
  const bench = await openUserBench(t, store);
  await bench.setPolicy(POLICY);
  await bench.putUser('alice');
  const { accessToken, certificate: cert, trust: ca, key } = await bench.logIn('alice');
  const own = { ca, cert, key: key.reveal() };
  const issued = await bench.registry.authority.keyring.issuer.issue({ kind: 'proxy', proxy: 'p1' }, 3_600_000);
  const proxy = { ca, cert: issued.cert, key: issued.key.reveal() };
  const succeeds = async (material: typeof own, call: (channel: GrpcChannel) => Promise<unknown>) => {
    const [address, tls] = [`127.0.0.1:${bench.registry.port}`, memoryTlsSource(material)];
    const channel = new GrpcChannel({ address, tls, serverName: `registry.${DOMAIN}` });
    const [{ status }] = await Promise.allSettled([call(channel)]);
    channel.close();
    return status === 'fulfilled';
  };
  const posts = async (path: string, body: object) => (await bench.send(path, body)).status === 200;
  const signs = (path: string, request: string) => posts(path, signRequest(path, own, request));
  const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const session = { accessToken, key: publicKey.export({ type: 'spki', format: 'der' }), app: '', published: '' };
  const enable = admin.PutUserRequest.fromPartial({ name: 'alice', replace: true });
  const relayed = { accessToken, method: AdminService.getPolicy.path, request: Buffer.alloc(0) };
  const operations: Record<string, () => Promise<boolean>> = {
    enableHerself: () => succeeds(own, (channel) => channel.unary(AdminService.putUser, enable, 20_000)),
    administer: () => succeeds(proxy, (channel) => channel.unary(RegistryService.administer, relayed, 20_000)),
    session: () => succeeds(proxy, (channel) => channel.unary(RegistryService.getSession, session, 20_000)),
    account: () => posts(ACCOUNT_PATH, { accessToken }),
    logins: () => posts(LOGINS_PATH, { accessToken }),
    passkeys: () => posts(PASSKEYS_PATH, { accessToken }),
    mfa: () => posts(MFA_PATH, { accessToken }),
    requests: () => posts(ACCESS_REQUESTS_PATH, { accessToken, command: { action: 'list' } }),
    publish: () => signs(PUBLISH_PATH, '{}'),
    sealing: () => signs(SEALING_PATH, 'web.berlin:22'),
    ssh: () => signs(SSH_PATH, 'web.berlin:22'),
  };
  const listAllowed = async (): Promise<string[]> => {
    const allowed: string[] = [];
    for (const [name, run] of Object.entries(operations)) if (await run()) allowed.push(name);
    return allowed;
  };
  await eventually(async () => (await listAllowed()).length === Object.keys(operations).length);
  /** Changes records, deletes alice's revocation as its expiry would, and waits until the registry has seen both. */
  const withoutRevocation = async (changes: Record<string, object | undefined> = {}): Promise<void> => {
    const marker = `${revocationKey('marker')}-${performance.now()}`;
    await changeRecords(store, { ...changes, [revocationKey('user/alice')]: undefined, [marker]: {} });
    await eventually(() => bench.registry.authority.store.mirror.get(marker) !== undefined);
  };
  /** Returns the remedy of an HTTP route and the reason of a gRPC method. */
  const readRefusal = async (): Promise<unknown[]> => {
    const [address, tls] = [`127.0.0.1:${bench.registry.port}`, memoryTlsSource(own)];
    const channel = new GrpcChannel({ address, tls, serverName: `registry.${DOMAIN}` });
    const [result] = await Promise.allSettled([channel.unary(AdminService.putUser, enable, 20_000)]);
    channel.close();
    return [(await bench.send(ACCOUNT_PATH, { accessToken })).remedy, result.reason?.reason];
  };
  return { ...bench, store, listAllowed, readRefusal, withoutRevocation };
}

test('A101: without any revocation record, a disabled administrator can do nothing, nor can her old login later', async (t) => {
  const { putUser, withoutRevocation, listAllowed, findUser, logIn, send } = await openLoggedIn(t);
  await putUser('alice', { disabled: true });
  await withoutRevocation();
  assert.deepEqual(await listAllowed(), []);
  assert.equal((await findUser('alice'))?.disabled, true);
  await putUser('alice', { disabled: false });
  await withoutRevocation();
  assert.deepEqual(await listAllowed(), []);
  assert.equal((await send(ACCOUNT_PATH, { accessToken: (await logIn('alice')).accessToken })).status, 200);
});

test("A102: without any revocation record, a removed user's login works neither then nor for the name's next user", async (t) => {
  const { call, putUser, withoutRevocation, listAllowed } = await openLoggedIn(t);
  await call(AdminService.removeUser, { name: 'alice' });
  await withoutRevocation();
  assert.deepEqual(await listAllowed(), []);
  await putUser('alice', { inherit: true });
  await withoutRevocation();
  assert.deepEqual(await listAllowed(), []);
});

test('only a user who can log in again is told to', async (t) => {
  const { call, putUser, readRefusal } = await openLoggedIn(t);
  const askAdministrator = ['your account is disabled or was removed, so ask an administrator', 'deactivated'];
  await putUser('alice', { disabled: true });
  assert.deepEqual(await readRefusal(), askAdministrator);
  await putUser('alice', { disabled: false });
  assert.deepEqual(await readRefusal(), ['run: xylem login', 'revoked']);
  await call(AdminService.removeUser, { name: 'alice' });
  assert.deepEqual(await readRefusal(), askAdministrator);
});

test("a login survives the loss of its user's newer fields, but not a disabling without a revocation", async (t) => {
  const { store, withoutRevocation, listAllowed } = await openLoggedIn(t);
  const all = await listAllowed();
  await withoutRevocation({ [userKey('alice')]: await readAsOldRegistry(store, 'alice') });
  assert.deepEqual(await listAllowed(), all);
  await withoutRevocation({ [userKey('alice')]: { ...(await readAsOldRegistry(store, 'alice')), disabled: true } });
  assert.deepEqual(await listAllowed(), []);
});

test('a login from before the upgrade does not work for a user who was added long after it was issued', async (t) => {
  const { store, withoutRevocation, listAllowed } = await openLoggedIn(t);
  const successor = { ...(await readAsOldRegistry(store, 'alice')), createdAtMs: Date.now() + 3_600_000 };
  await withoutRevocation({ [userKey('alice')]: successor, [userStateKey('alice')]: undefined });
  assert.deepEqual(await listAllowed(), []);
});
