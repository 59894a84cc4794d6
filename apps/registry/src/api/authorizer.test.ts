import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AuditEntry } from '@xylem/audit';
import type { StreamPeer } from '@xylem/connection';
import { identityUri } from '@xylem/pki';
import type { Identity } from '@xylem/pki';
import { AdminService } from '@xylem/wire/admin';
import { RegistryAuthorizer } from './authorizer.ts';
import { OPERATIONS } from './table.ts';
import { NOT_LOADED } from '../accounts/users/callers.ts';

const DOMAIN = 'xylem.internal';
const CALLERS: readonly (Identity & { readonly may: readonly string[] })[] = [
  { kind: 'agent', leaf: 'berlin', agent: 'a1', may: [] },
  { kind: 'proxy', proxy: 'p1', may: ['root-proxy'] },
  { kind: 'registry', registry: 'r1', may: [] },
  { kind: 'user', user: 'ada', may: ['user'] },
  { kind: 'user', user: 'reader', may: ['user', 'auditor'] },
  { kind: 'user', user: 'root', may: ['user', 'auditor', 'admin'] },
  { kind: 'user', user: 'admin@r1', may: ['auditor', 'admin', 'local-admin'] },
];
const METHODS = OPERATIONS.filter((operation) => operation.kind !== 'enrolment');
const DENIED = { code: 'denied' };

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
  const activePolicy = {
    isAdmin: (user: string) => user === 'root',
    mayAudit: (user: string) => user === 'root' || user === 'reader',
  };
  return new RegistryAuthorizer({
    confirmations: { refusedRevoked: () => undefined },
    domain: DOMAIN,
    activePolicy,
    callers: { refusal: () => refusal, issuerRefusal: () => undefined, isDeactivated: () => false },
    siteProxies: { findSite: (proxy) => (proxy === 'attic' ? 'home' : undefined) },
    audit: { record: (entry) => void entries.push(entry) },
  });
}

function declared({ path }: { readonly path: string }) {
  return METHODS.find((method) => method.path === path) ?? assert.fail(`${path} is not declared`);
}

function userPeer(user: string): StreamPeer {
  return peer(identityUri({ kind: 'user', user }, DOMAIN));
}

for (const method of METHODS) {
  test(`A3: ${method.path} accepts only callers with its role, and audits denials`, () => {
    for (const { may, ...caller } of CALLERS) {
      const entries: AuditEntry[] = [];
      const call = () => createAuthorizer(entries).authorize(method, peer(identityUri(caller, DOMAIN)));
      const isAccepted =
        may.includes(method.caller) || (method.acceptsLocalAdmin === true && may.includes('local-admin'));
      if (isAccepted) call();
      else assert.throws(call, DENIED, caller.kind);
      assert.deepEqual(
        entries.map(({ kind, subject, outcome }) => [kind, subject, outcome]),
        isAccepted ? [] : [['request.denied', method.path, 'denied']],
      );
    }
  });

  test(`A21: ${method.path} rejects revoked certificates`, () => {
    const authorizer = createAuthorizer([], 'its certificate was revoked');
    for (const { may: _may, ...caller } of CALLERS)
      assert.throws(() => authorizer.authorize(method, peer(identityUri(caller, DOMAIN))), {
        ...DENIED,
        reason: 'revoked',
      });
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
    for (const method of METHODS) assert.throws(() => createAuthorizer([]).authorize(method, peer(...uris)), DENIED);
  });
}

test('the audit event of a denial says that the login was revoked', () => {
  const entries: AuditEntry[] = [];
  assert.throws(() =>
    createAuthorizer(entries, 'revoked').authorize(declared(AdminService.listUsers), userPeer('root')),
  );
  assert.equal(entries[0]?.details?.['cause'], 'revoked');
});

test('the denial for a user who is not an administrator has no method path', () => {
  assert.throws(() => createAuthorizer([]).authorize(declared(AdminService.setPolicy), userPeer('ada')), {
    message: 'user ada may not do this: it is restricted to administrators; they are listed under admins in the policy',
  });
});

test('an administrator who exceeds the rate limit is throttled without affecting others', () => {
  const authorizer = createAuthorizer([]);
  for (const method of [AdminService.setPolicy, AdminService.listIdentities].map(declared)) {
    let calls = 0;
    assert.throws(
      () => {
        for (; calls < 50_000; calls += 1) authorizer.authorize(method, userPeer('root'));
      },
      { code: 'too-many' },
    );
    assert.ok(calls >= 60);
    assert.equal(authorizer.authorize(method, userPeer('admin@r1')).actor, 'user/admin@r1');
  }
});

test('a registry that has not loaded its users is unavailable, and does not call the login revoked', () => {
  const call = () => createAuthorizer([], NOT_LOADED).authorize(declared(AdminService.listUsers), userPeer('root'));
  assert.throws(call, { code: 'unavailable' });
});

test('A289: a site proxy may call only what serving apps needs', () => {
  const siteProxy = peer(identityUri({ kind: 'proxy', proxy: 'attic' }, DOMAIN));
  const allowed = METHODS.filter((method) => {
    const entries = [];
    try {
      createAuthorizer(entries).authorize(method, siteProxy);
    } catch (error) {
      assert.match(error.message, method.caller === 'root-proxy' ? /it is bound to site home/ : /may not/);
    }
    return entries.length === 0;
  });
  assert.deepEqual(allowed.map(({ path }) => path.replace(/.*\//, '')).sort(), [
    ...['AnswerPeerCall', 'GetLeafPolicies', 'GetLeafPolicy', 'GetRevocationList', 'GetSession'],
    ...['PinAppCertificate', 'Renew', 'Session'],
  ]);
});
