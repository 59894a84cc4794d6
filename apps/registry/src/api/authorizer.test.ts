import assert from 'node:assert/strict';
import { test } from 'node:test';
import { status } from '@grpc/grpc-js';
import type { AuditEntry } from '@xylem/audit';
import { identityUri } from '@xylem/pki';
import type { Identity } from '@xylem/pki';
import { StatusError } from '@xylem/grpc';
import type { StreamPeer } from '@xylem/connection';
import { RenewalService } from '@xylem/wire';
import { AdminService, WorkloadService } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import { UpgradeSigningService } from '@xylem/wire/upgrade';
import { RegistryAuthorizer, REGISTRY_METHOD_ROLES } from './authorizer.ts';
import type { RegistryMethodPath } from './authorizer.ts';

const DOMAIN = 'xylem.internal';
const CALLERS: readonly (Identity & { readonly may: string })[] = [
  { kind: 'agent', leaf: 'berlin', agent: 'a1', may: '' },
  { kind: 'proxy', proxy: 'p1', may: 'proxy' },
  { kind: 'registry', registry: 'r1', may: '' },
  { kind: 'user', user: 'ada', may: '' },
  { kind: 'user', user: 'root', may: 'admin' },
];
const METHODS = Object.keys(REGISTRY_METHOD_ROLES).filter(
  (path): path is RegistryMethodPath => path in REGISTRY_METHOD_ROLES,
);

function peer(...uris: string[]): StreamPeer {
  return {
    address: '192.0.2.1:1',
    uris,
    notBeforeMs: 0,
    notAfterMs: undefined,
    certificate: undefined,
    onEnding: () => () => undefined,
  };
}

function createAuthorizer(entries: AuditEntry[], refusal?: string): RegistryAuthorizer {
  return new RegistryAuthorizer({
    domain: DOMAIN,
    isAdmin: (user) => user === 'root',
    refusal: () => refusal,
    audit: { record: (entry) => void entries.push(entry) },
  });
}

type AdminMethod = Parameters<RegistryAuthorizer['admin']>[0];

function isForAdmins(method: RegistryMethodPath): method is AdminMethod {
  return REGISTRY_METHOD_ROLES[method] === 'admin';
}

function call(authorizer: RegistryAuthorizer, method: RegistryMethodPath, caller: StreamPeer): string {
  return isForAdmins(method) ? authorizer.admin(method, caller) : authorizer.proxy(method, caller);
}

function denied(error: unknown): boolean {
  return error instanceof StatusError && error.code === status.PERMISSION_DENIED;
}

test('every method of every service has a role', () => {
  const served = [RegistryService, RenewalService, AdminService, WorkloadService, UpgradeSigningService].flatMap(
    (service) => Object.values(service).map(({ path }) => path),
  );
  assert.deepEqual(new Set(METHODS), new Set(served));
});

for (const method of METHODS) {
  test(`A3: ${method} accepts only callers with its role, and audits denials`, () => {
    for (const { may, ...caller } of CALLERS) {
      const entries: AuditEntry[] = [];
      const authorizer = createAuthorizer(entries);
      const from = peer(identityUri(caller, DOMAIN));
      if (may === REGISTRY_METHOD_ROLES[method]) {
        call(authorizer, method, from);
        assert.deepEqual(entries, []);
      } else {
        assert.throws(() => call(authorizer, method, from), denied, caller.kind);
        assert.deepEqual(
          entries.map(({ kind, subject, outcome }) => [kind, subject, outcome]),
          [['request.denied', method, 'denied']],
        );
      }
    }
  });

  test(`A21: ${method} rejects revoked certificates`, () => {
    for (const { may: _may, ...caller } of CALLERS) {
      const authorizer = createAuthorizer([], 'its certificate was revoked');
      assert.throws(() => call(authorizer, method, peer(identityUri(caller, DOMAIN))), denied);
    }
  });
}

for (const [what, uris] of [
  ['no name', []],
  ['two names', [`spiffe://${DOMAIN}/user/root`, `spiffe://${DOMAIN}/user/eve`]],
  ['a name of another domain', ['spiffe://elsewhere/user/root']],
  ['an escaped name', [`spiffe://${DOMAIN}/user/root%2f..`]],
  ['upper case', [`spiffe://${DOMAIN}/USER/root`]],
] as const) {
  test(`A1: denies a certificate with ${what}`, () => {
    for (const method of METHODS) assert.throws(() => call(createAuthorizer([]), method, peer(...uris)), denied);
  });
}

test('the denial for a user who is not an administrator has no method path', () => {
  const ada = peer(identityUri({ kind: 'user', user: 'ada' }, DOMAIN));
  assert.throws(() => createAuthorizer([]).admin('/xylem.admin.v1.AdminService/SetPolicy', ada), {
    detail: 'user ada may not do this: it is restricted to administrators; they are listed under admins in the policy',
  });
});

test('an administrator who exceeds the rate limit is throttled without affecting others', () => {
  const admins = new RegistryAuthorizer({
    domain: DOMAIN,
    isAdmin: () => true,
    refusal: () => undefined,
    audit: { record: () => undefined },
  });
  const [loop, calm] = ['loop', 'calm'].map((user) => peer(identityUri({ kind: 'user', user }, DOMAIN)));
  assert.ok(loop !== undefined && calm !== undefined);
  for (const method of [
    '/xylem.admin.v1.AdminService/SetPolicy',
    '/xylem.admin.v1.AdminService/ListIdentities',
  ] as const) {
    let calls = 0;
    const again = (): never => {
      for (; calls < 20_000; calls += 1) admins.admin(method, loop);
      throw new Error('it was never refused');
    };
    assert.throws(again, (error) => error instanceof StatusError && error.code === status.RESOURCE_EXHAUSTED);
    assert.ok(calls >= 60);
    assert.equal(admins.admin(method, calm), 'user/calm');
  }
  assert.equal(admins.admin('/xylem.admin.v1.AdminService/Revoke', calm), 'user/calm');
});
