import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPolicy } from '@xylem/policy';
import type { UserRecord } from '../../store/records/user-record.ts';
import { hasAdministrator } from '../../access/policy/administrators.ts';
import { findUserWarnings } from './user-warnings.ts';

const POLICY = `admins: ['group:admins']
auditors: ['group:auditors']
requireMfa: ['group:mfa']
rules:
  - { name: allow, allow: ['group:allowed'], sites: ['*'], nodes: ['*'] }
  - { name: deny, deny: ['group:denied'], sites: ['*'], nodes: ['*'] }
  - { name: record, record: ['group:recorded'], sites: ['*'], nodes: ['*:22'] }
  - { name: seal, seal: ['group:sealed'], sites: ['*'], nodes: ['*:5432'] }
  - name: request
    allow: ['group:requesters']
    sites: ['*']
    nodes: ['*']
    requestable: { approvers: ['group:approvers'], maxDuration: 1h }
`;

function warningsFor(...groups: string[]): readonly string[] {
  const outcome = readPolicy(POLICY);
  assert.ok(outcome.ok, JSON.stringify(outcome));
  const record: Partial<UserRecord> = { name: 'bob', groups, disabled: false, passkeys: [], sshKeys: [] };
  return findUserWarnings(record as UserRecord, { policy: outcome.policy, hasSingleSignOn: true, nowMs: 0 });
}

for (const group of 'admins auditors mfa allowed denied recorded sealed requesters approvers'.split(' ')) {
  test(`does not say that group ${group} grants nothing`, () => assert.deepEqual(warningsFor(group), []));
}

test('hundreds of unnamed groups give four warnings, and a likely mistake comes first', () => {
  const warnings = warningsFor(...Array.from({ length: 200 }, (_, index) => `team${index}`), 'Denied');
  assert.equal(warnings.length, 4);
  assert.match(warnings[0], /group Denied.*did you mean denied\?$/);
  assert.match(warnings[3], /^no policy rule names 198 more of bob's groups/);
});

const password = { hash: 'usable' };
const external = { groups: [], untilMs: Infinity };

for (const [who, fields, hasSingleSignOn, counts] of [
  ['a password', { password }, false, true],
  ['a passkey', { passkeys: [{}] }, false, true],
  ['an earlier single sign-on', { external }, true, true],
  ['a single sign-on that is turned off', { external }, false, false],
  ['no single sign-on so far', {}, true, false],
  ['an unused invitation', { invitation: { expiresAtMs: Infinity } }, true, false],
  ['only an SSH key', { sshKeys: ['key'] }, false, false],
  ['a password, but disabled', { password, disabled: true }, false, false],
  ['a password, but not the role', { password, groups: [] }, false, false],
] as const)
  test(`an administrator with ${who} ${counts ? 'counts' : 'does not count'}`, () => {
    const user = { name: 'bob', groups: ['admins'], disabled: false, passkeys: [], sshKeys: [], ...fields };
    assert.equal(hasAdministrator([user], { policy: readPolicy(POLICY).policy, hasSingleSignOn, nowMs: 0 }), counts);
  });

test('warns about a group that the policy does not name, and suggests the approvers', () => {
  assert.match(warningsFor('Approvers').join(), /^no policy rule names group Approvers.*did you mean approvers\?$/);
});
