import assert from 'node:assert/strict';
import { test } from 'node:test';
import { StatusError } from '@xylem/grpc';
import type { StreamPeer } from '@xylem/connection';
import { identityUri } from '@xylem/pki';
import type { AccessToken } from '@xylem/pki/statements';
import { AdminService, ResourceService, WorkloadService, admin } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import { LoginService } from '../accounts/login/logins.ts';
import { Dispatcher } from './dispatcher.ts';
import { MAX_MESSAGE_BYTES } from '../config/request-sizes.ts';
import { OPERATIONS } from './table.ts';

const DOMAIN = 'xylem.internal';
const MINUTE_MS = 60_000;
const AGENT = { role: admin.Role.ROLE_AGENT, leaf: 'berlin', name: '', ttlSeconds: 0 };

const PROXY: StreamPeer = {
  address: '192.0.2.1:1',
  uris: [identityUri({ kind: 'proxy', proxy: 'p1' }, DOMAIN)],
  notBeforeMs: 0,
  notAfterMs: undefined,
  certificate: undefined,
  onEnding: () => () => undefined,
};

/**
 * Calls Administer as a root proxy with a token for the given login. Resolves with the caller that AddToken sees.
 */
async function administer(
  method: typeof AdminService.addToken | typeof AdminService.getPolicy,
  request: admin.AddTokenRequest,
  login: {
    readonly ageMs?: number;
    readonly providerAgeMs?: number;
    readonly user?: string;
    readonly by?: AccessToken['by'];
  } = {},
): Promise<string> {
  const { ageMs = 0, providerAgeMs, user = 'root', by } = login;
  let actor = '';
  const activePolicy = { isAdmin: (name: string) => name === 'root', mayAudit: (name: string) => name === 'root' };
  const tokens = {
    add: (_terms: unknown, who: string) => {
      actor = who;
      return { text: { reveal: () => '' }, fingerprint: '', expiresAtMs: 0, ranges: [] };
    },
  };
  const policies = { get: () => ({ version: 1, yaml: '', setBy: '', setAtMs: 0 }) };
  const issuedAtMs = Date.now() - ageMs;
  const content = { user, domain: DOMAIN, login: 'x', by };
  const token = { kind: 'verified', content, issuedAtMs, expiresAtMs: Date.now() + MINUTE_MS, registry: 'r1' } as const;
  const verifier = { accessToken: async () => Promise.resolve(token) };
  const record = providerAgeMs === undefined ? undefined : { authenticatedAtMs: Date.now() - providerAgeMs };
  const services = {
    logins: new LoginService({ loginStore: { find: async () => record } } as never),
    settings: {},
    rollbacks: {},
    revoked: { keepConnected: (_, response) => response },
    confirmations: { wait: () => undefined },
    domain: DOMAIN,
    verifier,
    activePolicy,
    policies,
    joinTokens: tokens,
    store: { mirror: { range: () => [] } },
    callers: { refusal: () => undefined, issuerRefusal: () => undefined },
    siteProxies: { findSite: () => undefined },
    audit: { record: () => undefined },
  };
  const dispatcher = new Dispatcher(OPERATIONS, services as never, {
    onError: assert.ifError,
    onAnswer: () => undefined,
  });
  const asked = {
    accessToken: 'token',
    method: method.path,
    request: Buffer.from(method === AdminService.addToken ? admin.AddTokenRequest.encode(request).finish() : []),
  };
  const bytes = Buffer.from(RegistryService.administer.requestSerialize(asked));
  await dispatcher.open(RegistryService.administer.path, PROXY)(bytes);
  return actor;
}

function refuses(why: RegExp): (error: unknown) => boolean {
  return (error) => error instanceof StatusError && why.test(error.detail);
}

test('A39: web UI administrators need a recent login to make changes, but not to read', async () => {
  assert.equal(await administer(AdminService.addToken, AGENT, { ageMs: 14 * MINUTE_MS }), 'user/root');
  await assert.doesNotReject(administer(AdminService.getPolicy, AGENT, { ageMs: 600 * MINUTE_MS }));
  await assert.rejects(administer(AdminService.addToken, AGENT, { ageMs: 16 * MINUTE_MS }), refuses(/^Sign in again/));
});

test('a silent single sign-on is only as recent as the last authentication at the provider', async () => {
  assert.equal(await administer(AdminService.addToken, AGENT, { providerAgeMs: 14 * MINUTE_MS }), 'user/root');
  const silent = { providerAgeMs: 16 * MINUTE_MS };
  await assert.doesNotReject(administer(AdminService.getPolicy, AGENT, silent));
  await assert.rejects(administer(AdminService.addToken, AGENT, silent), refuses(/^Sign in again/));
});

test('A39: tokens of non-administrators and tokens from SSH key logins are rejected', async () => {
  await assert.rejects(
    administer(AdminService.getPolicy, AGENT, { user: 'ada' }),
    refuses(/restricted to administrators/),
  );
  await assert.rejects(
    administer(AdminService.getPolicy, AGENT, { by: 'ssh-key' }),
    refuses(/cannot be used for administration/),
  );
});

test('A39: the web UI can create join tokens only for agents', async () => {
  const proxy = { ...AGENT, role: admin.Role.ROLE_PROXY, leaf: '' };
  await assert.rejects(administer(AdminService.addToken, proxy), refuses(/cannot create join tokens for root proxies/));
});

test("an auditor's large bodies do not block an administrator's diff", async () => {
  const services = {
    settings: {},
    rollbacks: {},
    revoked: { keepConnected: (_, response) => response },
    confirmations: { wait: () => undefined },
    domain: DOMAIN,
    activePolicy: { isAdmin: (name: string) => name === 'root' },
  };
  const dispatcher = new Dispatcher(OPERATIONS, services as never, {
    onError: assert.ifError,
    onAnswer: () => undefined,
  });
  const diff = dispatcher.findUnary(ResourceService.diffResources.path);
  const quotaOf = (user: string): string =>
    dispatcher.chooseQuota(diff, { ...PROXY, uris: [identityUri({ kind: 'user', user }, DOMAIN)] });
  await dispatcher.largeBodies.during(async (reserve) => {
    reserve(quotaOf('eve'), MAX_MESSAGE_BYTES);
    reserve(quotaOf('eve'), MAX_MESSAGE_BYTES);
    assert.throws(() => reserve(quotaOf('eve'), MAX_MESSAGE_BYTES), { reason: 'too-many' });
    assert.doesNotThrow(() => reserve(quotaOf('root'), MAX_MESSAGE_BYTES));
  });
});

test('the most groups of the longest names fit each request that sets the groups of a user', () => {
  const groups = Array.from({ length: 256 }, (_, index) => String(index).padEnd(512, 'g'));
  const fields = { name: 'sam', groups, logins: [], ttlSeconds: 0 };
  for (const { path, requestSerialize } of [AdminService.inviteUser, WorkloadService.addServiceAccount]) {
    const operation = OPERATIONS.find((each) => each.path === path);
    assert.doesNotThrow(() => operation.prepare(requestSerialize(fields)), path);
  }
});
