/** Replays events that are laborious to cause at a registry, from logs that the real writer produces. */
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { gzipSync } from 'node:zlib';
import { findAuditLogs, openAudit } from '@xylem/audit';
import type { AuditEntry } from '@xylem/audit';
import {
  POLICY_KEY,
  TRUST_KEY,
  createInitialTrust,
  createRootCa,
  createUnknownIdentity,
  identityKey,
  startLineage,
  revocationKey,
  userKey,
} from '@xylem/pki';
import { fleetDeviceKey } from '../../machines/fleet/records.ts';
import { factorKey } from '../../accounts/mfa/factor-record.ts';
import { labelsKey } from '../../store/records/label-record.ts';
import { describeWithdrawals } from '../../accounts/users/user-withdrawals.ts';
import { RETIRED_ROOTS_PREFIX } from '../../certificates/ca/retired-roots.ts';
import { encodePolicyRecord } from '../../store/records/policy-record.ts';
import { WORKLOAD_RULES_PREFIX } from '../../store/records/workload-records.ts';
import { createTempDir } from '../../testing/world.ts';
import { prepareBackup } from './replay.ts';

const trust = createInitialTrust(await createRootCa('xylem.internal'));
const ALICE = { name: 'alice', groups: [], sshKeys: [], passkeys: [], disabled: false, changedBy: '', changedAtMs: 1 };

/** Backs up the records, logs the entries, and returns the prepared records. The log is read from bucket segments. */
async function replay(t: TestContext, saved: Record<string, object>, ...entries: Partial<AuditEntry>[]) {
  const records = Object.entries({ [TRUST_KEY]: trust, ...saved }).map(([key, value]) => ({
    key,
    value: JSON.stringify(value),
  }));
  const header = { storeFormat: 2, release: 'test', domain: 'xylem.internal', registry: 'r1', revision: 7n };
  const backup = { ...header, records, createdAtMs: Date.now() };
  const directory = await createTempDir(t);
  const [file, bucket] = [join(directory, 'log'), join(directory, 'bucket')];
  const log = await openAudit({ file, service: 'registry', instance: 'r1', onAlarm() {} });
  for (const entry of [{ kind: 'backup.created', details: { revision: '7' } }, ...entries])
    await log.commit({ actor: 'user/root', subject: 'user/alice', outcome: 'done', ...entry });
  await log.close();
  const text = readFileSync(file);
  mkdirSync(bucket);
  writeFileSync(join(bucket, `registry_r1_x_0_0-${text.length}_1-2.jsonl.gz`), gzipSync(text));
  const prepared = await prepareBackup(backup, await findAuditLogs([bucket]));
  assert.deepEqual(prepared.report.gaps, []);
  const read = (key: string) => JSON.parse(prepared.records.find((each) => each.key === key)?.value ?? 'null');
  return { read, ...prepared.report };
}

test('removes the passkey that the log names, or all of them if it gives only their number', async (t) => {
  const passkeys = ['lost', 'kept'].map((id) => ({ id, publicKey: 'k', counter: 0, name: id, addedAtMs: 1 }));
  const before = { ...ALICE, passkeys };
  const named = describeWithdrawals(before, { ...before, passkeys: passkeys.slice(1) }, false);
  for (const [details, expected] of [
    [named, passkeys.slice(1)],
    [{}, []],
  ] as const) {
    const { read } = await replay(
      t,
      { [userKey('alice')]: before },
      { kind: 'user.passkeys', details: { passkeys: 1, ...details } },
    );
    assert.deepEqual(read(userKey('alice')).passkeys, expected);
  }
});

test('after a password change, suggests the command that keeps the most and says what it removes', async (t) => {
  const [changed, addedApp] = ['set-password', 'add-totp'].map(
    (action) => ({ kind: 'user.credentials', details: { action } }) as const,
  );
  const passkeys = [{ id: 'id', publicKey: 'k', counter: 0, name: 'key', addedAtMs: 1 }];
  const user = {
    [userKey('alice')]: {
      ...ALICE,
      passkeys,
      published: [{ at: '20001', leaf: 'berlin', node: 'web', port: 80, sinceMs: 1 }],
    },
  };
  const totp = { secret: 'A'.repeat(32), lastStep: 0, addedAtMs: 1 };
  const withApp = { ...user, [factorKey('alice')]: { totp, recoveryCodes: [], failures: {} } };
  const removed = '1 passkey';
  for (const [saved, entries, command, losses] of [
    [withApp, [changed], 'xylem users set alice --password', removed],
    [user, [changed], 'xylem users reset alice --keep-publications', removed],
    [user, [changed, addedApp], 'xylem users reset alice --keep-publications', `the authenticator app, ${removed}`],
    [user, [addedApp], 'xylem users reset-mfa alice --keep-publications', removed],
    [{ [userKey('alice')]: ALICE }, [changed], 'xylem users reset alice', undefined],
  ] as const) {
    const { lost } = await replay(t, saved, ...entries);
    const remedies = lost.map((item) => [item.command, item.text.split('; the command also removes: ')[1]]);
    assert.deepEqual(remedies, [[command, losses]]);
  }
});

test('ends the groups of a single sign-on that a later one replaced', async (t) => {
  const external = { issuer: 'i', subject: 's', groups: ['ops'], untilMs: Date.now() + 3_600_000 };
  const { read } = await replay(t, { [userKey('alice')]: { ...ALICE, external } }, { kind: 'user.login' });
  assert.ok(read(userKey('alice')).external.untilMs <= Date.now());
});

test('removes only what was removed from a list of groups or labels that is too long for the log', async (t) => {
  const names = Array.from({ length: 20 }, (_, index) => `a-rather-long-name-${10 + index}`);
  const [before, after] = [names, names.slice(0, -1)].map((groups) => ({ ...ALICE, groups }));
  const labels = names.map((name) => `${name}=1`);
  const { read } = await replay(
    t,
    { [userKey('alice')]: before, [labelsKey('berlin')]: { leaf: 'berlin', labels, nodes: [] } },
    {
      kind: 'user.put',
      details: { groups: after.groups.join().slice(0, 200), ...describeWithdrawals(before, after, false) },
    },
    {
      kind: 'labels.changed',
      subject: 'berlin',
      details: { before: labels.join(), after: labels.slice(0, -1).join(), set: '', removed: names.at(-1) },
    },
  );
  assert.deepEqual(read(userKey('alice')).groups, after.groups);
  assert.deepEqual(read(labelsKey('berlin')).labels, labels.slice(0, -1));
});

test('denies a denied device, and spends the approval of one that joined', async (t) => {
  const name = { leaf: 'kiosk', agent: 'a', isShared: false, hardware: [], address: '', isReflashed: false };
  const device = (id: string) => ({
    ...name,
    id,
    token: 't',
    key: id,
    state: 'approved',
    requestedAtMs: 1,
    ephemeralMs: 0,
    replacementBy: '',
  });
  const { read } = await replay(
    t,
    { [fleetDeviceKey('d1')]: device('d1'), [fleetDeviceKey('d2')]: device('d2') },
    { kind: 'device.denied', subject: 'd1' },
    { kind: 'identity.joined', subject: 'leaf/kiosk/agent/a', details: { device: 'd2' } },
  );
  assert.deepEqual([read(fleetDeviceKey('d1')).state, read(fleetDeviceKey('d2')).state], ['denied', 'joined']);
});

test('lists a CA rotation, a pinned certificate and an event without a valid subject, and quotes its command', async (t) => {
  const { undecided } = await replay(
    t,
    {},
    { kind: 'authority.rotated', subject: 'steady to trusted', details: { generation: 9 } },
    { kind: 'app.pinned', subject: 'app.example.com', details: { fingerprint: 'sha256:00' } },
    { kind: 'user.removed', subject: "user/a'; b" },
  );
  assert.match(undecided.map(({ text }) => text).join(), /CA rotation.*pin: sha256:00.*does not name a user/);
  assert.match(undecided[2].command, / --search 'user\/a'\\''; b'$/);
});

test('deletes the hand-over of a root that was distrusted, and lists one that the backup still trusts', async (t) => {
  const [key, active] = [`${RETIRED_ROOTS_PREFIX}old`, trust.roots[0].fingerprint];
  const old = { fingerprint: 'old', pem: '', notAfterMs: 1, retiredAtMs: 1, successor: active, successorSince: 0 };
  const { read, withdrawn, undecided } = await replay(
    t,
    { [key]: { ...old, signature: 'signed' } },
    { kind: 'authority.distrusted', subject: 'old' },
    { kind: 'authority.distrusted', subject: active },
  );
  assert.deepEqual([read(key), withdrawn], [old, ['root CA old: declared compromised']]);
  assert.equal(read(`${RETIRED_ROOTS_PREFIX}${active}`).signature, undefined);
  assert.match(undecided.map(({ text }) => text).join(), /the backup trusts the root CA .* declared compromised/);
});

test('removes a workload rule that differs in anything, or that an earlier release replaced', async (t) => {
  const claims = [{ claim: 'sub', patterns: ['a', 'b'] }];
  const rule = {
    name: 'ci',
    issuer: 'i',
    audience: 'a',
    claims,
    account: 'ci',
    ttlSeconds: 900,
    leaf: '',
    labels: [],
    jwks: '',
    ca: '',
  };
  const key = `${WORKLOAD_RULES_PREFIX}ci`;
  const joined = [{ claim: 'sub', patterns: ['a|b'] }];
  for (const change of [
    rule,
    { ...rule, ttlSeconds: 60 },
    { ...rule, ca: 'pem' },
    { ...rule, claims: joined },
    undefined,
  ]) {
    const { read } = await replay(
      t,
      { [key]: { ...rule, createdAtMs: 1 } },
      { kind: 'workload-rule.put', subject: 'ci', change },
    );
    assert.equal(read(key) !== null, change === rule);
  }
});

test('sets the restricting label of a join at an earlier release: last in a long list, or from a rule', async (t) => {
  const yaml = "rules: [{ name: q, deny: [everyone], labels: { quarantine: 'yes' } }]";
  const saved = {
    [POLICY_KEY]: JSON.parse(
      encodePolicyRecord({ version: 1, yaml, setBy: '', setAtMs: 1, text: 'a'.repeat(32), history: [] }),
    ),
  };
  const labels = `a=${'x'.repeat(256)},quarantine=yes`;
  const { read } = await replay(
    t,
    saved,
    { kind: 'workload-rule.put', subject: 'ci', details: { labels } },
    { kind: 'identity.joined', subject: 'leaf/berlin/agent/a', details: { labels } },
    { kind: 'identity.joined', subject: 'leaf/paris/agent/a', details: { rule: 'ci' } },
  );
  for (const leaf of ['berlin', 'paris']) assert.deepEqual(read(labelsKey(leaf)).labels, ['quarantine=yes']);
});

test('ends the logins of a user whose change was reported as failed, or is unknown', async (t) => {
  for (const entry of [{ kind: 'user.put', outcome: 'failed' }, { kind: 'user.frozen' }]) {
    const { read, undecided } = await replay(t, { [userKey('alice')]: ALICE }, entry);
    assert.deepEqual([read(revocationKey('user/alice'))?.identity, undecided.length], ['user/alice', 1]);
  }
});

test('repeats the replacement of a machine, and the end of its unattended return', async (t) => {
  const subject = 'leaf/berlin/agent/a1';
  const saved = { [identityKey(subject)]: { ...createUnknownIdentity(subject, 1), generation: 1, key: 'old' } };
  const issuedAtMs = Date.now();
  const lineage = startLineage({ key: 'new', issuedAtMs }, true);
  const joined = {
    kind: 'identity.joined',
    subject,
    details: { keyFingerprint: 'new', issuedAtMs },
    change: { lineage, cut: 'replaced' },
  };
  for (const ending of [
    [],
    [{ kind: 'machine.changed', subject, details: { unattendedReturn: false } }],
    [{ kind: 'device.denied', subject: 'd1', details: { identity: subject, keyFingerprint: 'copy' } }],
  ]) {
    const { read } = await replay(t, saved, joined, ...ending);
    assert.deepEqual(read(identityKey(subject)).lineage, { ...lineage, isUnattended: ending.length === 0 });
    assert.equal(read(revocationKey(subject)).beforeMs, lineage.sinceMs);
  }
});
