import assert from 'node:assert/strict';
import { test } from 'node:test';
import { POLICY_KEY, TRUST_KEY, identityKey, revocationKey, userKey } from '@xylem/pki';
import { encodePolicyRecord } from '../store/records/policy-record.ts';
import { listLastingAdmins, listRevokedUsers, selectUrgent } from './rollback-verdict.ts';

const SNAPSHOT_MS = 1_000;
const ADMINS = 'admins: [group:admins]\nrules: []\n';
const SIGNED_ON = { groups: [], external: { issuer: 'idp', subject: '1', groups: ['admins'], untilMs: 1 } };

const event = (kind, change = {}, values = {}, atMs = 2_000) => ({ kind, subject: 'user/ada', atMs, values, change });
const setPolicy = (yaml, version = 2) => ({ ...event('policy.set', { yaml }, { version }), subject: 'policy' });

test('an administrator lasts unless an event withdraws the role or changes a second factor', () => {
  for (const [name, events, lasts, user = {}, setAtMs = 1] of [
    ['nothing happened', [], true],
    ['not an administrator', [event('user.put', { groups: ['admins'] })], false, { groups: [] }],
    ['disabled', [], false, { disabled: true }],
    ['joined another group', [event('user.put', { groups: ['admins', 'dev'] })], true],
    ['left the group', [event('user.put', { groups: [] })], false],
    ['left before the snapshot', [event('user.put', { groups: [] }, {}, 1)], true],
    ['left and was added again', [[], ['admins']].map((groups) => event('user.put', { groups })), false],
    ['changed on the rolled-back store', [event('user.put', { groups: ['admins'] })], false, { changedAtMs: 2_000 }],
    ['signed on with the group', [event('user.signed-on', { groups: ['admins'] })], true, SIGNED_ON],
    ['signed on without it', [event('user.signed-on', { groups: [] })], false, SIGNED_ON],
    ['removed from it by SCIM', [event('user.groups-withdrawn')], false, SIGNED_ON],
    ['a policy keeps the role', [setPolicy('admins: [ada]\nrules: []\n')], true],
    ['a policy ends it, and another returns it', [setPolicy('rules: []\n'), setPolicy(ADMINS, 3)], false],
    ['a policy without its text', [setPolicy(undefined)], false],
    ['a policy that the store has', [setPolicy(undefined, 1)], true],
    ['a policy set on the rolled-back store', [], false, {}, 2_000],
    ['changed a passkey', [event('user.passkeys')], false],
    ['added an authenticator app', [event('user.credentials', {}, { action: 'add-totp' })], false],
    ['used a recovery code', [event('user.mfa', {}, { method: 'recovery-code' })], false],
    ['used the authenticator app', [event('user.mfa', {}, { method: 'totp' })], true],
  ] as const) {
    const ada = { name: 'ada', groups: ['admins'], disabled: false, changedBy: '', changedAtMs: 1, ...user };
    const policy = { version: 1, yaml: ADMINS, setBy: '', setAtMs, text: '0'.repeat(32), history: [] };
    const records = [
      { key: userKey('ada'), value: JSON.stringify(ada) },
      { key: POLICY_KEY, value: encodePolicyRecord(policy) },
    ];
    assert.deepEqual(listLastingAdmins({ records, createdAtMs: SNAPSHOT_MS }, events), lasts ? ['ada'] : [], name);
  }
});

test('the revocations of machines, logins and root CAs do not wait for the acceptance', () => {
  const urgent = [TRUST_KEY, revocationKey('proxy/p1'), identityKey('proxy/p1'), revocationKey('login/ada/1')];
  const later = [POLICY_KEY, revocationKey('user/bob'), userKey('bob'), identityKey('proxy/p2')];
  const changed = [...urgent, ...later].map((key) => ({ key, value: '' }));
  assert.deepEqual(
    selectUrgent(changed).map(({ key }) => key),
    urgent,
  );
  assert.deepEqual(listRevokedUsers(changed), ['bob']);
});
