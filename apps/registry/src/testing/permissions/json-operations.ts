/** A request for each JSON route of the registry, and the ways in which a caller can send it. */
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { status as Status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import { signRequest } from '@xylem/pki';
import { AdminService, admin } from '@xylem/wire/admin';
import { createJoinSecret, newCertificateRequest, PASSWORD, secretOf } from './callers.ts';
import type { Caller, PermissionBench } from './callers.ts';
import { newName } from './grpc-operations.ts';
import type { PermissionRow } from './grpc-operations.ts';
import { callOnce } from './wire.ts';
import type { JsonAnswer } from './wire.ts';

interface JsonRequest {
  readonly path: string;
  /** Tells the rows of one route apart. */
  readonly variant?: string;
  /** Returns the body of a POST request. Without it, the request is a GET. */
  readonly body?: (caller: Caller, bench: PermissionBench) => object | Promise<object>;
  /** The status and error code that an allowed caller gets, if the request names something that does not exist. */
  readonly allowedAs?: string;
}

const NOT_FORWARDED: ReadonlySet<number> = new Set([Status.INVALID_ARGUMENT, Status.PERMISSION_DENIED]);
const SERVICE_ROUTES: ReadonlySet<string> = new Set(['/v1/renew', '/v1/ssh/recorded']);
const SALT = 's'.repeat(43);
const SIGN_ON = { salt: SALT, redirect: 'http://127.0.0.1:1234/callback' };
const SSH_LOGIN = { target: 'web.berlin:22', attestation: 'AAAA', nonce: 'AAAA', data: 'AAAA' };
const NO_SUCH_REQUEST = { action: 'approve', id: '0123456789' };

function signed(path: string, text: string, more: Omit<JsonRequest, 'path'> = {}, fields: object = {}): JsonRequest {
  const unsigned = { certificate: 'none', request: text, signature: 'AAAA' };
  return {
    path,
    ...more,
    body: ({ tls }) => ({ ...(tls.key === '' ? unsigned : signRequest(path, tls, text)), ...fields }),
  };
}

function withToken(path: string, fields: () => object = () => ({}), more: Omit<JsonRequest, 'path'> = {}): JsonRequest {
  return { path, ...more, body: ({ accessToken }) => ({ accessToken, ...fields() }) };
}

/** A request whose proof needs an identity provider or an authenticator. It shows only who reaches the route. */
function withWrongProof(path: string, allowedAs: string, fields: object): JsonRequest {
  return { path, variant: 'wrong proof', allowedAs, body: () => ({ ...fields, request: newCertificateRequest() }) };
}

function newSshKey(): string {
  const raw = generateKeyPairSync('ed25519').publicKey.export({ type: 'spki', format: 'der' }).subarray(-32);
  const blob = Buffer.concat([Buffer.from('\0\0\0\vssh-ed25519\0\0\0 ', 'latin1'), raw]);
  return `ssh-ed25519 ${blob.toString('base64')}`;
}

function deviceStart(): object {
  return { request: newCertificateRequest(), machine: 'laptop', account: 'me', system: 'linux' };
}

async function startDeviceLogin({ wire }: PermissionBench): Promise<JsonAnswer['body']> {
  return (await wire.json('/v1/login/device/start', deviceStart())).body;
}

async function joinBody(secret: Promise<string>): Promise<object> {
  return { secret: await secret, role: 'agent', name: newName(), request: newCertificateRequest() };
}

async function createFleetSecret({ local }: PermissionBench): Promise<string> {
  const terms = admin.AddFleetTokenRequest.fromPartial({ leaf: 'fleet', shared: true, maxUses: 2, ttlSeconds: 60 });
  return secretOf((await callOnce(local, AdminService.addFleetToken, terms)).token);
}

async function invite({ local }: PermissionBench): Promise<object> {
  const { link } = await callOnce(
    local,
    AdminService.inviteUser,
    admin.InviteUserRequest.fromPartial({ name: newName() }),
  );
  return { token: link?.path.split('#').at(-1) };
}

/** The requests that replace or end the callers' credentials come last. */
export const JSON_REQUESTS: readonly JsonRequest[] = [
  { path: '/v1/join', variant: 'with a token', body: (_, { local }) => joinBody(createJoinSecret(local, 'agent')) },
  { path: '/v1/fleet-join', variant: 'with a token', body: (_, bench) => joinBody(createFleetSecret(bench)) },
  { path: '/v1/invitation', variant: 'with a link', body: (_, bench) => invite(bench) },
  { path: '/v1/ca-handovers' },
  { path: '/v1/login' },
  { path: '/v1/login', body: ({ name }) => ({ user: name, password: PASSWORD, request: newCertificateRequest() }) },
  { path: '/v1/login/api-key', body: ({ apiKey }) => ({ key: apiKey, request: newCertificateRequest() }) },
  { path: '/v1/login/device/start', body: deviceStart },
  {
    path: '/v1/login/device/poll',
    variant: 'with a code',
    body: (_, bench) => startDeviceLogin(bench).then(({ userCode, deviceCode }) => ({ userCode, deviceCode })),
  },
  {
    path: '/v1/login/device/review',
    variant: 'with a code',
    body: (_, bench) => startDeviceLogin(bench).then(({ userCode }) => ({ userCode })),
  },
  withWrongProof('/v1/login/passkey', '401 login-refused', { response: { id: 'none', response: {} } }),
  withWrongProof('/v1/login/oidc', '404 no-single-sign-on', { idToken: 'none', salt: SALT }),
  withWrongProof('/v1/login/oidc/start', '404 no-single-sign-on', {
    ...SIGN_ON,
    state: randomBytes(16).toString('hex'),
  }),
  withWrongProof('/v1/login/oidc/finish', '404 no-single-sign-on', { ...SIGN_ON, response: { code: 'none' } }),
  withWrongProof('/v1/workload/login', '401 id-token-refused', { idToken: 'none' }),
  withWrongProof('/v1/workload/join', '401 id-token-refused', { idToken: 'none', name: 'pod' }),
  withToken('/v1/logins'),
  withToken('/v1/mfa'),
  withToken('/v1/account', undefined, { variant: 'read' }),
  withToken('/v1/account', () => ({ change: { action: 'add-ssh-key', key: newSshKey() } }), { variant: 'add a key' }),
  withToken('/v1/account', () => ({ currentPassword: PASSWORD, change: { action: 'add-ssh-key', key: newSshKey() } }), {
    variant: 'add a key, with the password',
  }),
  withToken('/v1/account', () => ({ change: { action: 'add-totp' } }), { variant: 'add a factor' }),
  withToken('/v1/account', () => ({ change: { action: 'set-password', password: `new ${PASSWORD}` } }), {
    variant: 'new password, without the old',
  }),
  withToken('/v1/passkeys', undefined, { variant: 'read' }),
  withToken('/v1/passkeys', () => ({ remove: 'none' }), { variant: 'remove' }),
  signed('/v1/passkeys/approve', 'NONE', { allowedAs: '400 invalid' }),
  withToken('/v1/access-requests', () => ({ command: { action: 'list' } }), { variant: 'list, token' }),
  withToken('/v1/access-requests', () => ({ command: NO_SUCH_REQUEST }), {
    variant: 'approve, token',
    allowedAs: '400 invalid',
  }),
  signed('/v1/access-requests', JSON.stringify({ action: 'list' }), { variant: 'list, signed' }),
  signed('/v1/access-requests', JSON.stringify(NO_SUCH_REQUEST), {
    variant: 'approve, signed',
    allowedAs: '400 invalid',
  }),
  signed('/v1/publish', '{}'),
  signed('/v1/delegations', '{}'),
  signed('/v1/sealing', 'web.berlin:22'),
  signed('/v1/ssh', 'web.berlin:22'),
  signed('/v1/ssh/recorded', '{}', { variant: 'no ticket', allowedAs: '400 invalid' }),
  signed('/v1/ssh/accounts', JSON.stringify({ node: 'web', accounts: [] })),
  signed('/v1/ssh/logins', JSON.stringify({ targets: ['web.berlin:22'] })),
  signed('/v1/ssh/sign', JSON.stringify(SSH_LOGIN), { variant: 'wrong proof', allowedAs: '403 denied' }),
  signed('/v1/renew', newCertificateRequest(), {}, { generation: 1 }),
  withToken('/v1/logout', undefined, { variant: 'token' }),
  signed('/v1/logout', '', { variant: 'signed' }),
];

export function formatRoute({ path, body }: Pick<JsonRequest, 'path' | 'body'>): string {
  return `${body === undefined ? 'GET' : 'POST'} ${path}`;
}

function isAllowed({ status, body }: JsonAnswer, { path, allowedAs }: JsonRequest, { name }: Caller): boolean {
  const outcome = `${status} ${String(body['code'])}`;
  // The certificate of a service is invalid on the routes for users, and that of a user on the routes for services.
  const isService = name === 'agent' || name === 'proxy';
  if (outcome === '400 invalid' && isService !== SERVICE_ROUTES.has(path)) return false;
  if (status === 200 || outcome === allowedAs) return true;
  if (status === 401 || status === 403) return false;
  throw new Error(`${outcome}: ${String(body['error'])}`);
}

export function jsonRows(bench: PermissionBench): readonly PermissionRow[] {
  const { wire, proxy } = bench;
  return JSON_REQUESTS.flatMap((request) => {
    const { path, variant, body } = request;
    const operation = `${formatRoute(request)}${variant === undefined ? '' : ` (${variant})`}`;
    const direct = async (caller: Caller): Promise<boolean> =>
      isAllowed(await wire.json(path, await body?.(caller, bench)), request, caller);
    const web = async (caller: Caller): Promise<boolean> => {
      const answer = await wire.forward(proxy, path, await body?.(caller, bench)).catch((error: unknown) => {
        if (error instanceof StatusError && NOT_FORWARDED.has(error.code)) return undefined;
        throw error;
      });
      return answer !== undefined && isAllowed(answer, request, caller);
    };
    return [
      { operation, route: 'direct', attempt: direct },
      { operation, route: 'web', attempt: web },
    ];
  });
}
