import assert from 'node:assert/strict';
import { test } from 'node:test';
import { status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import { identityUri } from '@xylem/pki';
import type { Identity } from '@xylem/pki';
import { AccessService } from '@xylem/wire/access';
import { DOMAIN } from './testing/credentials.ts';
import { authorize } from '@xylem/proxy/operations/callers';
import { OPERATIONS } from './operation-table.ts';
import { GRPC_METHODS, HTTP_REQUESTS } from './testing/permissions.ts';
import type { DeniedRequest } from '@xylem/proxy/operations/callers';

const CALLERS: readonly Identity[] = [
  { kind: 'agent', leaf: 'berlin', agent: 'a1' },
  { kind: 'proxy', proxy: 'p1' },
  { kind: 'registry', registry: 'r1' },
  { kind: 'user', user: 'ada' },
];
const METHODS = OPERATIONS.filter((each) => each.kind === 'method');
const KIND_OF_ROLE = {
  agent: 'agent',
  'agent-or-share': 'agent',
  'root-proxy': 'proxy',
  user: 'user',
  auditor: 'user',
  admin: 'user',
};

const refusals: DeniedRequest[] = [];
const GUARD = {
  domain: DOMAIN,
  roles: { isAdmin: () => true, mayAudit: () => true },
  denied: (refusal: DeniedRequest) => void refusals.push(refusal),
};

function peer(...uris: string[]) {
  return { address: '192.0.2.1:1', uris };
}

function denied(error: unknown): boolean {
  return error instanceof StatusError && error.code === status.PERMISSION_DENIED;
}

test('every method of every service has a role', () => {
  assert.deepEqual(new Set(METHODS.map(({ path }) => path)), new Set(GRPC_METHODS.map(({ path }) => path)));
});

test('permissions.test.ts sends a request to every route', () => {
  const routes = OPERATIONS.flatMap(({ route }) => route ?? []);
  const untried = routes.filter((route) => {
    const [verbs = '', path = ''] = route.split(' ');
    const pattern = `^(${verbs.replace('ANY', '.+').replace(',', '|')}) ${path.replace('*', '.*').replaceAll(/\{\w+\}/g, '[^/]+')}$`;
    return !HTTP_REQUESTS.some((request) => new RegExp(pattern).test(request));
  });
  assert.deepEqual(untried, [], 'add a request to testing/permissions.ts');
});

for (const method of METHODS) {
  for (const caller of CALLERS) {
    const allowed = KIND_OF_ROLE[method.caller] === caller.kind;
    test(`A3: ${allowed ? 'allows' : 'denies'} ${caller.kind} access to ${method.path}`, () => {
      const call = () => authorize(method, peer(identityUri(caller, DOMAIN)), GUARD);
      if (allowed) assert.deepEqual(call(), caller);
      else {
        assert.throws(call, denied);
        const actor = identityUri(caller, DOMAIN).slice(`spiffe://${DOMAIN}/`.length);
        assert.deepEqual([refusals.at(-1)?.actor, refusals.at(-1)?.subject], [actor, method.path]);
      }
    });
  }
}

for (const [what, uris] of [
  ['no name', []],
  ['two names', [`spiffe://${DOMAIN}/user/ada`, `spiffe://${DOMAIN}/user/eve`]],
  ['a name of another domain', ['spiffe://elsewhere/user/ada']],
  ['an escaped name', [`spiffe://${DOMAIN}/user/ada%2f..`]],
  ['upper case', [`spiffe://${DOMAIN}/USER/ada`]],
] as const) {
  test(`A1: denies a certificate with ${what}`, () => {
    assert.throws(() => authorize({ path: AccessService.dial.path, caller: 'user' }, peer(...uris), GUARD), denied);
  });
}
