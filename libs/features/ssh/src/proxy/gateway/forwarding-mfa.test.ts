import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeDistributedPolicy, readPolicy } from '@xylem/policy';
import { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { ForwardAuthorizer } from '../../index.ts';

const POLICY = readPolicy(`rules:
  - { name: shells, allow: [alice], leaves: [berlin], nodes: ['*:22'] }
  - { name: postgres, allow: [alice], leaves: [berlin], nodes: ['*:5432'], mfa: 10m }
`);

function authorizeForward(port: number, factorAgeMinutes: number): string | undefined {
  assert.ok(POLICY.ok);
  const gate = new DialAuthorizer((detail) => assert.fail(detail));
  const rules = encodeDistributedPolicy(POLICY.policy);
  gate.update({ revision: 1n, policyVersion: 1n, rules, groups: [], published: [] });
  const audit = { record: () => undefined, healthy: true };
  const login = { user: 'alice', source: '127.0.0.1:1', login: 'alice', isRecorded: false, aliases: [], hostPorts: [] };
  const target = { leaf: 'berlin', node: 'db', port: 22 };
  const mfaAtMs = Date.now() - factorAgeMinutes * 60_000;
  const factor = { mfaAtMs, lastMfaAt: () => Promise.resolve(mfaAtMs) };
  const forwards = new ForwardAuthorizer({ gate, audit, isAuditRequired: false, target, ...login, ...factor });
  return forwards.authorize({ type: 'local', host: 'localhost', port });
}

test('a forward to localhost does not get around a rule that requires a second factor', () => {
  assert.match(authorizeForward(5432, 11) ?? '', /rule postgres requires .*db\.berlin:5432/);
});

test('a forward is allowed if its port needs no second factor, or the last one is recent enough', () => {
  assert.equal(authorizeForward(80, 11), undefined);
  assert.equal(authorizeForward(5432, 9), undefined);
});
