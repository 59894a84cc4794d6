import assert from 'node:assert/strict';
import { test } from 'node:test';
import { userKey } from '@xylem/pki';
import { fleetDeviceKey, fleetTokenKey } from '../../machines/fleet/records.ts';
import { WORKLOAD_RULE } from '../../testing/replay-records.ts';
import { WORKLOAD_RULES_PREFIX } from '../../store/records/workload-records.ts';
import { toLoggedChange } from './migration/old-events.ts';
import { findMisuses } from './misuse.ts';
import { RestoredStore } from './restored-store.ts';

const [SNAPSHOT_MS, ROLLBACK_MS] = [1_000, 5_000];
const [ROOT, BOB, BOX] = ['user/admin@r1', 'user/bob', 'leaf/berlin/agent/a1'];
const FLEET = 'f1ee7000';

const event = (kind: string, actor: string, subject: string, details = {}, change?: object) =>
  toLoggedChange({ kind, actor, subject, details, change });
const byRoot = (kind: string, subject: string, values = {}, change?: object) =>
  event(kind, ROOT, subject, values, change);
const byBob = (kind: string, values = {}) => event(kind, BOB, BOB, values);
const join = (values: object) => event('identity.joined', '192.0.2.1', BOX, { keyFingerprint: 'k', ...values });
const renew = (from: string, to: string) =>
  event('identity.renewed', BOX, BOX, { previousKeyFingerprint: from, keyFingerprint: to });
const addsToken = event('token.added', BOB, 't');
const [logsIn, spendsCode] = [byBob('user.login'), byBob('user.mfa', { method: 'recovery-code' })];
const changes = (action: string) => byBob('user.credentials', { action });
const signsOn = (groups: string[]) => event('user.signed-on', BOB, BOB, {}, { groups });
const scimUser = (name: string, values: object) => event('scim.user', 'scim/okta', name, values);
const replaced = join({ token: 't', generation: 2, keyFingerprint: 'new' });

const device = { token: FLEET, key: '', state: 'joined', leaf: 'berlin', agent: 'a1', isShared: true, hardware: [] };
const token = { hash: FLEET, leaf: 'berlin', isShared: true, maxUses: 1, uses: 1, expiresAtMs: 0, createdBy: '' };
const rule = { name: 'cd', ...WORKLOAD_RULE };
const records = Object.entries({
  [`${WORKLOAD_RULES_PREFIX}cd`]: { ...rule, createdAtMs: 0 },
  [userKey('bob')]: { name: 'bob', groups: ['admins'], disabled: false, changedBy: '', changedAtMs: 0 },
  [fleetTokenKey(FLEET)]: { ...token, sources: [], labels: [], requiresApproval: false, ephemeralMs: 0 },
  [fleetDeviceKey('second')]: {
    ...device,
    id: 'second',
    address: '',
    requestedAtMs: ROLLBACK_MS,
    ephemeralMs: 0,
    isReflashed: false,
    replacementBy: '',
  },
}).map(([key, value]) => ({ key, value: JSON.stringify(value) }));
const setsAdmins = (admins: string) => byRoot('policy.set', 'policy', {}, { yaml: `admins: [${admins}]\nrules: []` });

/** The lost events, the events after the rollback, and the positions of the misuses among the latter. */
const CASES: Record<string, [object[], object[], number[]]> = {
  'nothing withdrawn': [[byRoot('user.put', BOB, { endsLogins: false })], [byBob('user.login')], []],
  'a reset password': [[byRoot('user.reset', BOB, { endsLogins: true })], [byBob('user.login'), addsToken], [0, 1]],
  'a reset in an earlier release': [[byRoot('user.reset', BOB)], [byBob('user.login')], [0]],
  'a removed passkey': [[byBob('user.passkeys')], [addsToken, byBob('user.login'), addsToken], [1, 2]],
  'a replaced app': [[byBob('user.credentials', { action: 'add-totp' })], [byBob('user.mfa')], [0]],
  'a spent recovery code': [
    [byBob('user.mfa', { method: 'recovery-code' })],
    [byBob('user.mfa', { method: 'totp' }), byBob('user.mfa', { method: 'recovery-code' })],
    [1],
  ],
  'a used link': [[byBob('user.invitation')], [byBob('user.login'), byBob('user.invitation')], [1]],
  'a logout': [[byBob('user.logout', { notAfterMs: 9_000 })], [byBob('user.login'), addsToken], [1]],
  'an expired logout': [[byBob('user.logout', { notAfterMs: 4_000 })], [addsToken], []],
  'an ended delegation': [[byBob('user.logout', { delegation: '1' })], [addsToken], []],
  'a rotated API key': [
    [byRoot('api-key.added', BOB, { key: 'b', replaces: 'a', replacedExpiresAtMs: ROLLBACK_MS + 2 })],
    [byBob('user.login', { key: 'a' }), byBob('user.login', { key: 'c' }), byBob('user.login', { key: 'a' })],
    [2],
  ],
  'a removed rule': [
    [byRoot('workload-rule.removed', 'ci')],
    [join({ rule: 'other' }), byBob('user.login', { rule: 'ci' }), join({ rule: 'ci' })],
    [1, 2],
  ],
  'a changed rule': [[byRoot('workload-rule.put', 'ci', {}, {})], [join({ rule: 'ci' })], [0]],
  'a used ID token': [
    [byBob('user.login', { idToken: 'h', keyFingerprint: 'a' })],
    ['a', 'b'].map((keyFingerprint) => byBob('user.login', { idToken: 'h', keyFingerprint })),
    [1],
  ],
  'a removed token': [[byRoot('token.removed', 't')], [join({ token: 't' }), renew('k', 'k2')], [0, 1]],
  'a used token': [[join({ token: 't' })], [join({ token: 't' }), join({ token: 't', keyFingerprint: 'x' })], [1]],
  'a used-up fleet token': [[join({ token: FLEET, device: 'first' })], [join({ token: FLEET, device: 'second' })], [0]],
  'a denied device': [[byRoot('device.denied', 'd')], [join({ device: 'd' })], [0]],
  'a device approved again': [
    [byRoot('device.denied', 'd')],
    [byRoot('device.approved', 'd'), join({ device: 'd' })],
    [],
  ],
  'an ended unattended return': [
    [byRoot('machine.changed', BOX, { unattendedReturn: false })],
    [join({ awayMs: 1, unattended: true })],
    [0],
  ],
  'a replaced machine': [[replaced, renew('new', 'n2')], [renew('n2', 'n3'), renew('old', 'o2')], [1]],
  'a revoked machine': [
    [byRoot('identity.revoked', BOX)],
    [join({ token: 'old' }), byRoot('token.added', 't'), replaced, renew('new', 'n2')],
    [0],
  ],
  'a removed SCIM token': [[byRoot('scim-token.removed', 'okta')], [event('user.reactivated', 'scim/okta', BOB)], [0]],
  'a deactivated person': [[event('scim.user', 'scim/okta', 'bob', { active: false })], [byBob('user.signed-on')], [0]],
  'an administrator who stayed': [[setsAdmins('group:admins')], [addsToken], []],
  'an administrator who left the policy': [
    [setsAdmins('carol')],
    [byBob('user.login'), addsToken, join({ token: 't' })],
    [1, 2],
  ],
  'an administrator who left the group': [
    [setsAdmins('group:admins'), byRoot('user.put', BOB, { endsLogins: false }, { groups: [] })],
    [event('user.put', BOB, 'user/eve'), event('api-key.added', 'user/eve', 'user/ci', { key: 'a' })],
    [0, 1],
  ],
  'a former administrator who acts as a user': [
    [setsAdmins('carol'), byRoot('policy.set', 'policy')],
    [event('user.published', BOB, 'a.example'), event('access.requested', BOB, 'web'), byBob('user.passkeys')],
    [],
  ],
  'a former administrator who resets himself': [[setsAdmins('carol')], [byBob('user.reset')], [0]],
  'a change of policy after the rollback': [[], [setsAdmins('carol'), addsToken], []],
  'an invalid policy': [[setsAdmins('[')], [addsToken], []],
  'an administrator by single sign-on': [[setsAdmins('group:idp'), signsOn(['idp'])], [addsToken], []],
  'a group that the provider withdrew': [
    [setsAdmins('group:idp'), signsOn(['idp']), byRoot('user.groups-withdrawn', BOB, { endsLogins: false })],
    [addsToken],
    [0],
  ],
  'groups that an event only repeats': [
    [setsAdmins('group:admins'), signsOn([]), event('user.passkeys', BOB, BOB, {}, { groups: [] })],
    [addsToken],
    [],
  ],
  'a removed user': [[byRoot('user.removed', BOB, { endsLogins: false })], [logsIn], [0]],
  'a revoked user': [
    [byRoot('identity.revoked', BOB)],
    [byBob('user.logout'), byBob('user.mfa-challenged'), logsIn],
    [2],
  ],
  'a user whom an earlier release disabled': [[byRoot('user.put', BOB, { disabled: true })], [logsIn], [0]],
  'a password that an earlier release set': [[byRoot('user.put', BOB, { password: 'set' })], [logsIn], [0]],
  'a password changed in an earlier release': [[changes('set-password')], [logsIn], [0]],
  'an SSH key removed in an earlier release': [[changes('remove-ssh-key')], [logsIn], [0]],
  'a withdrawal that the store has': [[], [byRoot('user.reset', BOB), logsIn], []],
  'a replaced link': [[byRoot('user.invited', BOB)], [byBob('user.invitation'), logsIn], [0, 1]],
  'a cancelled link': [[changes('cancel-invitation')], [byBob('user.invitation')], [0]],
  'a removed app': [[changes('remove-totp')], [logsIn], [0]],
  'replaced recovery codes': [[changes('new-recovery-codes')], [spendsCode], [0]],
  'unused recovery codes': [[logsIn], [spendsCode], []],
  'a logout that expires': [
    [byBob('user.logout', { notAfterMs: ROLLBACK_MS + 1 }), byBob('user.logout', { notAfterMs: 2_000 })],
    [addsToken, logsIn],
    [0, 1],
  ],
  'what an intruder adds': [
    [byRoot('user.reset', BOB)],
    [
      ...[event('workload-rule.put', BOB, 'ci'), join({ rule: 'ci' })],
      ...[
        event('api-key.added', BOB, 'user/ci', { key: 'a' }),
        event('user.login', 'user/ci', 'user/ci', { key: 'a' }),
      ],
      ...[event('scim-token.added', BOB, 'okta'), event('scim.group', 'scim/okta', 'ops')],
    ],
    [0, 1, 2, 3, 4, 5],
  ],
  'a user whom an administrator changed after the withdrawal': [
    [byRoot('user.reset', BOB)],
    [byRoot('user.put', BOB), logsIn],
    [1],
  ],
  'a rule that was added again': [
    [byRoot('workload-rule.removed', 'ci')],
    [byRoot('workload-rule.put', 'ci'), join({ rule: 'ci' })],
    [],
  ],
  'a rule whose stored version is the logged one': [
    [byRoot('workload-rule.put', 'cd', {}, rule)],
    [join({ rule: 'cd' })],
    [],
  ],
  'a rule that was added again, but not stored': [
    [byRoot('workload-rule.removed', 'cd'), byRoot('workload-rule.put', 'cd', {}, rule)],
    [event('identity.renewed', BOX, BOX, { rule: 'cd' })],
    [0],
  ],
  'a denial whose reversal was lost too': [
    [byRoot('device.denied', 'd'), byRoot('device.approved', 'd')],
    [join({ device: 'd' })],
    [],
  ],
  'a used approval of a return': [
    [join({ device: 'd', awayMs: 1 })],
    [join({ device: 'd' }), join({ device: 'd', keyFingerprint: 'x' })],
    [1],
  ],
  'a fleet token with uses left': [
    [join({ token: 'many', device: 'd' })],
    [join({ token: 'many', device: 'd', keyFingerprint: 'x' }), join({ token: FLEET, device: 'second' })],
    [],
  ],
  'a return that needs no mark': [
    [byRoot('machine.changed', BOX, { unattendedReturn: false })],
    [join({ awayMs: 1 })],
    [],
  ],
  'a kept mark': [[byRoot('machine.changed', BOX, { unattendedReturn: true })], [join({ unattended: true })], []],
  'a first holder of a name': [[join({ token: 't', generation: 1 })], [renew('old', 'o2')], []],
  'a workload that joined again': [[join({ generation: 2 })], [renew('old', 'o2')], []],
  'a machine that was replaced after the rollback': [[], [replaced, renew('old', 'o2')], []],
  'a successor that presents an earlier key': [
    [replaced, renew('new', 'n2'), join({ awayMs: 1, previousKeyFingerprint: 'n2' })],
    [renew('new', 'n3')],
    [],
  ],
  'a machine that was replaced twice': [[join({ token: 's' }), replaced], [renew('k', 'k2')], [0]],
  'a successor whose renewal an earlier release logged': [
    [replaced, event('identity.renewed', BOX, BOX)],
    [renew('new', 'n2')],
    [],
  ],
  'the last key of a revoked machine': [[join({}), byRoot('identity.revoked', BOX)], [renew('k', 'k2')], [0]],
  'a reactivated person': [
    [scimUser('bob', { active: false }), scimUser('bob', { active: true })],
    [byBob('user.signed-on')],
    [],
  ],
  'a deleted person, by email address': [
    [scimUser('42', { active: true, action: 'deleted', email: 'bob@a.example' })],
    [event('user.signed-on', 'user/bob@a.example', 'user/bob@a.example')],
    [0],
  ],
};

for (const [name, [lost, later, expected]] of Object.entries(CASES)) {
  test(`misuses after a rollback: ${name}`, () => {
    const store = new RestoredStore({ records, createdAtMs: SNAPSHOT_MS }, 10_000);
    const stamp = (events: object[], fromMs: number) => events.map((each, at) => ({ ...each, atMs: fromMs + at + 1 }));
    const [before, after] = [stamp(lost, SNAPSHOT_MS), stamp(later, ROLLBACK_MS)];
    const rollback = { lost: { atMs: 2_000 }, isFromRootProxy: false, detectedAtMs: ROLLBACK_MS };
    const { events } = findMisuses(store, [...before, ...after], rollback, ({ atMs }) => atMs <= ROLLBACK_MS);
    assert.deepEqual(
      events.map((each) => after.indexOf(each)),
      expected,
    );
  });
}

test('a withdrawn credential is misused only from the time at which the rolled-back store may have been served', () => {
  const lost = { atMs: 2_000 };
  for (const [rollback, expected] of [
    [{ lost, isFromRootProxy: false }, [5_001]],
    [{ lost, isFromRootProxy: true }, [3_001, 5_000, 5_001]],
    [{ lost: { atMs: 4_500 }, isFromRootProxy: true }, [5_001]],
    [{ isFromRootProxy: false }, [1_002, 3_000, 3_001, 5_000, 5_001]],
  ] as const) {
    const store = new RestoredStore({ records, createdAtMs: SNAPSHOT_MS }, 10_000);
    const reset = { ...byRoot('user.reset', BOB), atMs: SNAPSHOT_MS + 1 };
    const logins = [1_002, 3_000, 3_001, 5_000, 5_001].map((atMs) => ({ ...byBob('user.login'), atMs }));
    const detected = { ...rollback, detectedAtMs: ROLLBACK_MS };
    const { events } = findMisuses(store, [reset, ...logins], detected, (each) => each === reset);
    assert.deepEqual(
      events.map(({ atMs }) => atMs),
      expected,
      JSON.stringify(rollback),
    );
  }
});
