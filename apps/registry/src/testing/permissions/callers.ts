/** Starts a registry and gives every kind of caller its credentials, through the public operations alone. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import type { GrpcChannel } from '@xylem/grpc';
import { createCsr, generatePrivateKey, parseJoinToken, readIdentityDirectory, signRequest } from '@xylem/pki';
import type { TlsMaterial } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, WorkloadService, admin } from '@xylem/wire/admin';
import { createTempDir, startRegistryWithCa } from '../world.ts';
import { callOnce, RegistryWire } from './wire.ts';

export const PASSWORD = 'correct horse battery';
/** Older than the 15 minutes for which a login counts as recent. */
const OLD_MS = 20 * 60_000;
const POLICY = `admins: [admin, admin-old, robot-adm, disabled, removed]
auditors: [auditor]
rules: [{ name: all, allow: [everyone], leaves: ['*'], nodes: ['*'] }]`;

/** A kind of caller. It presents an invalid value in place of a credential that it does not have. */
export interface Caller {
  readonly name: string;
  readonly tls: TlsMaterial;
  readonly accessToken: string;
  readonly apiKey: string;
}

export interface PermissionBench {
  readonly wire: RegistryWire;
  readonly ports: { readonly port: number; readonly enrolPort: number };
  readonly callers: readonly Caller[];
  /** The local administrator's channel, for creating what a request needs. */
  readonly local: GrpcChannel;
  /** A root proxy's channel, for what it does on a caller's behalf. */
  readonly proxy: GrpcChannel;
}

export function newCertificateRequest(): string {
  return createCsr(generatePrivateKey()).request;
}

/** Returns the secret that a join token or a fleet token contains. */
export function secretOf(token: string): string {
  return (parseJoinToken(token) ?? assert.fail('not a join token')).secret.reveal();
}

export async function createJoinSecret(local: GrpcChannel, role: 'agent' | 'proxy'): Promise<string> {
  const terms = role === 'agent' ? { role: admin.Role.ROLE_AGENT, leaf: 'berlin' } : { role: admin.Role.ROLE_PROXY };
  return secretOf((await callOnce(local, AdminService.addToken, admin.AddTokenRequest.fromPartial(terms))).token);
}

export async function enrol(wire: RegistryWire, name: string, path: string, proof: object): Promise<Caller> {
  const key = generatePrivateKey();
  const { status, body } = await wire.json(path, { ...proof, request: createCsr(key).request });
  assert.equal(status, 200, JSON.stringify(body));
  const tls = { ca: String(body['trust']), cert: String(body['certificate']), key: key.reveal() };
  return {
    name,
    tls,
    accessToken: typeof body['accessToken'] === 'string' ? body['accessToken'] : 'none',
    apiKey: 'none',
  };
}

async function addUser(wire: RegistryWire, local: GrpcChannel, name: string): Promise<Caller> {
  await callOnce(local, AdminService.putUser, admin.PutUserRequest.fromPartial({ name, password: PASSWORD }));
  return enrol(wire, name, '/v1/login', { user: name, password: PASSWORD });
}

async function delegate(wire: RegistryWire, { tls }: Caller): Promise<Caller> {
  const key = generatePrivateKey();
  const scope = [{ leaf: 'berlin', node: 'web', port: 22 }];
  const create = { name: 'script', durationMs: 3_600_000, scope, request: createCsr(key).request };
  const { status, body } = await wire.json(
    '/v1/delegations',
    signRequest('/v1/delegations', tls, JSON.stringify({ create })),
  );
  assert.equal(status, 200, JSON.stringify(body));
  return {
    name: 'delegate',
    tls: { ...tls, cert: String(body['certificate']), key: key.reveal() },
    accessToken: 'none',
    apiKey: 'none',
  };
}

export async function addServiceAccount(wire: RegistryWire, local: GrpcChannel, name: string): Promise<Caller> {
  await callOnce(local, WorkloadService.addServiceAccount, { name, groups: [] });
  const { secret } = await callOnce(local, WorkloadService.addApiKey, { account: name, ttlSeconds: 0 });
  return { ...(await enrol(wire, name, '/v1/login/api-key', { key: secret })), apiKey: secret };
}

export async function openPermissionBench(t: TestContext): Promise<PermissionBench> {
  const realNow = Date.now.bind(Date);
  let behindMs = OLD_MS;
  t.mock.method(Date, 'now', () => realNow() - behindMs);
  const dataDir = await createTempDir(t);
  const [store, cheapPasswords] = [{ kind: 'embedded', dataDir } as const, { passwordCost: { N: 1_024, r: 8, p: 1 } }];
  const registry = await startRegistryWithCa(t, 'r1', store, { dataDir, root: 'root.example:7200' }, cheapPasswords);
  const wire = new RegistryWire(t, registry);
  const own = readIdentityDirectory(join(dataDir, 'admin')).material;
  const local = wire.channel(own, 'direct');
  await callOnce(local, AdminService.setPolicy, { yaml: POLICY, expectedVersion: 0n, checkOnly: false });
  const [oldUser, oldAdmin] = [await addUser(wire, local, 'user-old'), await addUser(wire, local, 'admin-old')];
  behindMs = 0;

  const joinAs = async (role: 'agent' | 'proxy'): Promise<Caller> =>
    enrol(wire, role, '/v1/join', { secret: await createJoinSecret(local, role), role, name: role });
  const none = { accessToken: 'none', apiKey: 'none' };
  const [proxy, removed] = [await joinAs('proxy'), await addUser(wire, local, 'removed')];
  const callers = [
    { name: 'anonymous', tls: { ca: own.ca, cert: '', key: '' }, ...none },
    await joinAs('agent'),
    proxy,
    await addUser(wire, local, 'user'),
    oldUser,
    await addUser(wire, local, 'admin'),
    oldAdmin,
    await addServiceAccount(wire, local, 'robot'),
    await addServiceAccount(wire, local, 'robot-adm'),
    await addUser(wire, local, 'disabled'),
    removed,
    { name: 'local', tls: own, ...none },
    await addUser(wire, local, 'auditor'),
    await delegate(wire, oldAdmin),
  ];
  const disable = admin.PutUserRequest.fromPartial({ name: 'disabled', disabled: true, replace: true });
  await callOnce(local, AdminService.putUser, disable);
  await callOnce(local, AdminService.removeUser, { name: removed.name });
  // The registry checks callers against its mirror of the store, which learns of changes in order.
  await eventually(async () => (await wire.json('/v1/logins', { accessToken: removed.accessToken })).status !== 200);
  return { wire, ports: registry, callers, local, proxy: wire.channel(proxy.tls, 'direct') };
}
