import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { test } from 'node:test';
import { formatAccessChange } from '@xylem/base';
import { REVOCATIONS_PREFIX, USERS_PREFIX, userKey } from '@xylem/pki';
import { AdminService, ResourceService, WorkloadService, admin, workload } from '@xylem/wire/admin';
import type { resources } from '@xylem/wire/admin';
import { SCIM_BLOCK } from '../accounts/scim/records.ts';
import { createSshKey, listChanges, listStoredValues, openResourceBench } from '../testing/resource-bench.ts';
import { PASSWORD, changeRecords, readAsOldRegistry } from '../testing/user-bench.ts';
import { STORES, embedded } from '../testing/world.ts';
import { WORKLOAD_RULES_PREFIX } from '../store/records/workload-records.ts';
import { OWNERS_PREFIX } from '../store/records/apply-records.ts';

const POLICY = `# Who may reach what.
admins: [group:admins]
rules:
  - { name: ops, allow: [group:ops], sites: [berlin], nodes: ['web:80'], publish: [20000-20099] }
  - { name: dev, allow: [group:dev], labels: { env: staging }, nodes: ['db:5432'] }
`;
const RULE =
  'kind: WorkloadRule\nname: ci\nissuer: https://ci.example\nclaims: { sub: main }\nserviceAccount: deploy\n';
const user = (name: string, fields = ''): string => `---\nkind: User\nname: ${name}\n${fields}\n`;
const EVERYTHING = `${POLICY}${user('alice', 'groups: [ops]')}${user('bob', 'groups: [dev]')}---
kind: ServiceAccount
name: deploy
---
${RULE}---
kind: Labels
name: tokyo
labels: { env: staging }
nodes: { db: { tier: data } }
---
kind: Publication
name: 20000
user: alice
to: web.berlin:80
`;

const listProblems = ({ problems }: resources.ResourcePlan): string[] =>
  problems.map(({ path, line, message }) => `${path}:${line}: ${message}`);

for (const { name, open } of STORES) {
  test(`${name}: an export, applied to an empty deployment, leaves no difference`, async (t) => {
    const first = await openResourceBench(t, await embedded(t));
    await first.setPolicy(POLICY);
    const sshKeys = { lines: [createSshKey('laptop'), createSshKey()] };
    await first.putUser('alice', { password: PASSWORD, groups: ['ops'], sshKeys, logins: { names: ['root', 'al'] } });
    await first.putUser('bob', { disabled: true });
    await first.call(WorkloadService.addServiceAccount, { name: 'deploy', groups: ['admins'] });
    const { secret } = await first.call(WorkloadService.addApiKey, { account: 'deploy', ttlSeconds: 0 });
    const claims = [{ claim: 'sub', patterns: ['a', 'b'] }];
    const rule = workload.WorkloadRule.fromPartial({
      name: 'ci',
      issuer: 'https://ci.example',
      claims,
      account: 'deploy',
    });
    await first.call(WorkloadService.putWorkloadRule, { rule, replace: false });
    await first.call(AdminService.updateLabels, { leaf: 'tokyo', node: 'db', set: ['env=staging'], remove: [] });
    await first.apply('kind: Publication\nname: 20000\nuser: alice\nto: web.berlin:80');
    const files = await first.exportFiles();
    const text = files.map((file) => file.text).join('');
    assert.equal(files.length, 6);
    assert.doesNotMatch(text, /password|salt|hash|audience|ttl|disabled: false/);
    assert.ok(!text.includes(secret));
    assert.ok(listChanges(await first.diff(files)).every((change) => change.startsWith('adopt')));

    const second = await openResourceBench(t, await open(t));
    assert.equal((await second.apply(files)).changes.length, 7);
    assert.deepEqual(listChanges(await second.diff(files, { prune: true })), []);
    assert.deepEqual(await second.exportFiles(), files);
    assert.equal((await second.call(AdminService.getPolicy, { version: 0n })).yaml, POLICY);
  });
}

test('one bad resource changes nothing, and is named with its file and line', async (t) => {
  const store = await embedded(t);
  const bench = await openResourceBench(t, store);
  const key = createSshKey();
  for (const [text, expected] of [
    [user('everyone'), /^bad.yaml:2: User everyone: everyone is a reserved word/],
    [user('carol', 'logins: ["{user}"]'), /^bad.yaml:2: User carol: invalid login name/],
    [user('carol', `sshKeys: [${key}]`) + user('dave', `sshKeys: [${key}]`), /^bad.yaml:6: .*also belongs to carol/],
    [RULE.replace('ci\n', 'x\n').replace('deploy', 'alice'), /^bad.yaml:1: .*"alice" is not a service account/],
    [RULE.replace('ci\n', 'x\n').replace('main', '"*"'), /^bad.yaml:1: .*pins no claim/],
    ['kind: Labels\nname: x\nlabels: { a: b }\nnodes: { n: { a: c } }', /^bad.yaml:1: .*cannot override/],
    ['kind: Publication\nname: 80\nuser: nobody\nto: a.b:80', /^bad.yaml:1: .*user nobody does not exist/],
    ['kind: Publication\nname: xylem.example\nuser: bob\nto: a.b:80', /^bad.yaml:1: .*reserved for the Xylem web UI/],
    [
      Array.from({ length: 33 }, (_, i) => `- { kind: Publication, name: ${i + 1}, user: bob, to: "a.b:80" }`).join(
        '\n',
      ),
      /^bad.yaml:33: .*at most 32 publications/,
    ],
  ] as const) {
    const { plan, accepted } = await bench.tryApply([
      { path: 'good.yaml', text: EVERYTHING },
      { path: 'bad.yaml', text },
    ]);
    assert.match(listProblems(plan).join('\n'), expected);
    assert.equal(accepted, false);
  }
  assert.deepEqual([await bench.exportFiles(), await listStoredValues(store, OWNERS_PREFIX)], [[], []]);
  assert.deepEqual(
    bench.readAudit().filter(({ kind }) => /^(?:user|policy|resources)\./.test(kind)),
    [],
  );
});

test("prunes only on request, only the owner's resources, and never from empty files", async (t) => {
  const bench = await openResourceBench(t, await embedded(t));
  await bench.apply(EVERYTHING, { owner: 'infra' });
  await bench.apply(user('carol'), { owner: 'hr' });
  await bench.putUser('dave');
  for (const files of [[], '', '# nothing\n---\n']) {
    const { plan } = await bench.tryApply(files, { owner: 'infra', prune: true });
    assert.match(listProblems(plan).join(), /no resources, so pruning would remove everything that infra owns/);
  }
  const bob = user('bob', 'groups: [dev]');
  const kept = await bench.apply(bob, { owner: 'infra' });
  assert.deepEqual(listChanges(kept), []);
  assert.match(kept.warnings.join(), /no longer in the files, but kept: .* and 1 more; add --prune/);
  await bench.apply(bob, { owner: 'infra', prune: true });
  assert.deepEqual(await bench.listOwners(), ['User bob infra', 'User carol hr']);
  const left = await bench.exportFiles();
  assert.deepEqual(
    left.map(({ path }) => path),
    ['policy.yaml', 'users.yaml'],
  );
  assert.deepEqual(left[1]?.text.match(/(?<=name: ).*/g), ['bob', 'carol', 'dave']);
});

test("another owner's resource needs --take-over, and --release leaves a resource without an owner", async (t) => {
  const bench = await openResourceBench(t, await embedded(t));
  await bench.apply(user('alice'), { owner: 'hr' });
  assert.match(listProblems(await bench.diff(user('alice'))).join(), /User alice belongs to the owner hr/);
  assert.deepEqual(listChanges(await bench.apply(user('alice'), { takeOver: true })), ['adopt User alice']);
  assert.deepEqual(await bench.exportFiles('hr'), []);
  assert.deepEqual(listChanges(await bench.apply([], { release: true })), ['release User alice']);
  assert.deepEqual(await bench.listOwners(), []);
  assert.ok(await bench.findUser('alice'));
});

test("does not prune a service account that another owner's rule grants", async (t) => {
  const bench = await openResourceBench(t, await embedded(t));
  await bench.apply(`kind: ServiceAccount\nname: deploy\n${user('alice')}`);
  await bench.apply(RULE, { owner: 'ci' });
  assert.match(listProblems(await bench.diff(user('alice'), { prune: true })).join(), /cannot prune deploy/);
});

test("an owner survives an older registry's rewrite, and does not pass to a later user of the name", async (t) => {
  const store = await embedded(t);
  const bench = await openResourceBench(t, store);
  await bench.apply(user('alice') + user('bob') + user('carol'));
  await changeRecords(store, { [userKey('alice')]: await readAsOldRegistry(store, 'alice') });
  await bench.call(AdminService.removeUser, { name: 'bob' });
  await bench.putUser('bob');
  assert.deepEqual(listChanges(await bench.apply(user('carol'), { prune: true })), ['remove User alice']);
  assert.deepEqual(await bench.listOwners(), ['User carol default']);
});

test('refuses a revision that is out of date, but not because of a login or a password', async (t) => {
  const bench = await openResourceBench(t, await embedded(t));
  await bench.putUser('alice');
  const { revision } = await bench.diff(user('bob'));
  await bench.logIn('alice');
  await bench.putUser('alice', { password: 'another password' });
  assert.equal((await bench.tryApply(user('bob'), {}, revision)).accepted, true);
  await assert.rejects(bench.tryApply(user('carol'), {}, revision), /have changed since revision/);
  assert.equal(await bench.findUser('carol'), undefined);
});

test('keeps defaults out of the export unless the file has them', async (t) => {
  const bench = await openResourceBench(t, await embedded(t));
  const short = `kind: ServiceAccount\nname: deploy\n---\n${RULE}`;
  const long = `${short}audience: xylem.example\nttl: 60m\n`;
  await bench.apply(short);
  assert.doesNotMatch((await bench.exportFiles())[1]?.text ?? '', /audience|ttl/);
  assert.deepEqual(listChanges(await bench.apply(long)), ['adopt WorkloadRule ci']);
  assert.match((await bench.exportFiles())[1]?.text ?? '', /audience: xylem.example\n[^]*ttl: 1h/);
  assert.deepEqual(listChanges(await bench.diff(long)), []);
});

test("leaves a user's password, own keys and an administrator's block alone", async (t) => {
  const store = await embedded(t);
  const bench = await openResourceBench(t, store);
  const [own, given] = [createSshKey('own'), createSshKey('given')];
  await bench.putUser('alice', { password: PASSWORD, sshKeys: { lines: [own] } });
  await changeRecords(store, {
    [userKey('alice')]: { ...(await readAsOldRegistry(store, 'alice')), selfAddedKeys: [own.split(' ')[1]] },
  });
  await bench.apply(user('alice', `sshKeys: [${given}]`));
  assert.deepEqual((await bench.findUser('alice'))?.sshKeys, [given, own]);
  assert.equal((await bench.logIn('alice')).status, 200);
  const both = user('alice', `sshKeys: [${given}, ${own}]`);
  await bench.apply(both);
  assert.deepEqual(listChanges(await bench.diff(both)), []);

  const isDisabled = async (text: string) =>
    bench.apply(text).then(async () => (await bench.findUser('alice'))?.disabled);
  await bench.putUser('alice', { disabled: true });
  assert.equal(await isDisabled(user('alice', 'groups: [ops]')), true);
  assert.equal(await isDisabled(user('alice', 'disabled: false')), false);
  assert.equal(await isDisabled(user('alice', 'disabled: true')), true);
  assert.equal(await isDisabled(user('alice')), false);
});

test('withdraws access with the same revocations and audit events as the other commands', async (t) => {
  const keys = `sshKeys: [${createSshKey()}]`;
  const start = EVERYTHING + user('carol', keys) + user('dave', 'groups: [dev, ops]');
  const observe = async (withdraw: (bench: Awaited<ReturnType<typeof openResourceBench>>) => Promise<unknown>) => {
    const store = await embedded(t);
    const bench = await openResourceBench(t, store);
    await bench.apply(start);
    const skip = bench.readAudit().length;
    await withdraw(bench);
    const events = bench
      .readAudit()
      .slice(skip)
      .filter(({ kind }) => kind !== 'resources.applied' && kind !== 'backup.created');
    const revocations = (await listStoredValues(store, REVOCATIONS_PREFIX)).map((text) => JSON.parse(text));
    return {
      events: events.map(({ kind, actor, subject, details }) => JSON.stringify([kind, actor, subject, details])).sort(),
      revocations: revocations.map(({ identity, reason }) => `${identity}: ${reason}`),
      files: await bench.exportFiles(),
    };
  };
  const byCommands = await observe(async ({ call, putUser }) => {
    await putUser('alice', { disabled: true, keepGroups: true });
    await call(AdminService.removeUser, { name: 'bob' });
    await putUser('carol', { sshKeys: { lines: [] } });
    await putUser('dave', { groups: ['dev'] });
    await call(WorkloadService.removeWorkloadRule, { name: 'ci' });
    await call(WorkloadService.removeServiceAccount, { name: 'deploy' });
    for (const [node, key] of [
      ['db', 'tier'],
      ['', 'env'],
    ])
      await call(AdminService.updateLabels, { leaf: 'tokyo', node, set: [], remove: [key] });
  });
  const published = EVERYTHING.slice(EVERYTHING.lastIndexOf('---'));
  const end = POLICY + user('alice', 'groups: [ops]\ndisabled: true') + user('carol') + user('dave', 'groups: [dev]');
  assert.equal(byCommands.revocations.length, 4);
  // Only the files decide on the publications of a removed workload rule's account.
  const events = byCommands.events.map((event) =>
    event.includes('workload rule') ? event.replace('"keepsPublications":false', '"keepsPublications":true') : event,
  );
  assert.deepEqual(await observe(({ apply }) => apply(end + published, { prune: true })), { ...byCommands, events });
});

test('shows who gains and loses access through rules, groups, labels, workload rules and publications', async (t) => {
  const bench = await openResourceBench(t, await embedded(t));
  await bench.apply(EVERYTHING + user('carol', 'groups: [admins]'));
  const edited = EVERYTHING.replace('groups: [ops]', 'groups: [dev]')
    .replace('name: tokyo', 'name: osaka')
    .replace('sub: main', 'sub: [main, next]')
    .replace('name: 20000', 'name: 20001');
  const plan = await bench.diff(edited, { prune: true });
  assert.deepEqual(plan.access.map(formatAccessChange), [
    'user:carol loses administrator rights',
    'the public gains web.berlin:80 at 20001',
    'workload-rule:ci has new conditions for logins as deploy',
    'user:alice gains db.* with env=staging port 5432',
    'group:dev (alice, bob) gains db.osaka port 5432',
    'user:alice loses web.berlin port 80',
    'group:dev (alice, bob) loses db.tokyo port 5432',
    'the public loses web.berlin:80 at 20000',
  ]);
  assert.deepEqual(plan.changes.find(({ name }) => name === 'alice')?.lines, ['-groups: ops', '+groups: dev']);
  assert.match(plan.warnings.join('\n'), /no administrator remains[^]*20001 is not served until the policy lets alice/);
});

test('lists a grant once if its rule and the labels that it selects are both new', async (t) => {
  const bench = await openResourceBench(t, await embedded(t));
  const { access } = await bench.diff(EVERYTHING);
  assert.deepEqual(
    access.map(formatAccessChange).filter((line) => line.includes('gains db.')),
    ['group:dev (bob) gains db.* with env=staging port 5432'],
  );
});

test('moves a publication and an SSH key away from a user whom the same run removes', async (t) => {
  const bench = await openResourceBench(t, await embedded(t));
  const key = `sshKeys: [${createSshKey()}]`;
  const publish = (name: string): string => `---\nkind: Publication\nname: 20000\nuser: ${name}\nto: web.berlin:80\n`;
  await bench.apply(user('alice', key) + user('bob') + publish('alice'));
  const moved = user('bob', key) + publish('bob');
  const { access } = await bench.apply(moved, { prune: true });
  assert.match(access.map(formatAccessChange).join(), /^user:bob gains logging in with the SSH key SHA256:\S+$/);
  assert.deepEqual(listChanges(await bench.diff(moved)), []);
  const disabled = await bench.diff(moved.replace('name: bob', 'name: bob\ndisabled: true'));
  assert.deepEqual(disabled.access.map(formatAccessChange), ['the public loses web.berlin:80 at 20000']);
});

test("a file that disables a user replaces SCIM's block, which a reactivation would lift", async (t) => {
  const store = await embedded(t);
  const bench = await openResourceBench(t, store);
  await bench.apply(user('alice'));
  await changeRecords(store, {
    [userKey('alice')]: { ...(await readAsOldRegistry(store, 'alice')), disabled: true, changedBy: SCIM_BLOCK },
  });
  const isScimBlock = async () =>
    JSON.parse((await listStoredValues(store, USERS_PREFIX)).join()).changedBy === SCIM_BLOCK;
  await bench.apply(user('alice'));
  assert.equal(await isScimBlock(), true);
  await bench.apply(user('alice', 'disabled: true'));
  assert.equal(await isScimBlock(), false);
});

test('an export warns of request headers in the policy', async (t) => {
  const bench = await openResourceBench(t, await embedded(t));
  await bench.apply(
    `${POLICY}apps:\n  a.example.com: { upstream: 'http://web.berlin:80', requestHeaders: { X-Key: k } }\n`,
  );
  const { warnings } = await bench.call(ResourceService.exportResources, { owner: '' });
  assert.match(warnings.join(), /sets requestHeaders for a.example.com/);
});

test('a run is in effect when it returns', async (t) => {
  const bench = await openResourceBench(t, await embedded(t));
  await bench.apply(EVERYTHING);
  const request = admin.CheckPolicyRequest.fromPartial({ user: 'bob', leaf: 'tokyo', node: 'db', port: 5432 });
  assert.equal((await bench.call(AdminService.checkPolicy, request)).allowed, true);
});

test('a key set that an earlier release stored with its certificates does not differ from its file', async (t) => {
  const store = await embedded(t);
  const bench = await openResourceBench(t, store);
  const key = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ format: 'jwk' });
  const jwks = JSON.stringify({ keys: [{ ...key, x5c: ['AAAA'] }] });
  const files = `kind: ServiceAccount\nname: deploy\n---\n${RULE}jwks: '${jwks}'\n`;
  await bench.apply(files);
  const [stored = ''] = await listStoredValues(store, WORKLOAD_RULES_PREFIX);
  await changeRecords(store, { [`${WORKLOAD_RULES_PREFIX}ci`]: { ...JSON.parse(stored), jwks } });
  assert.deepEqual(listChanges(await bench.diff(files)), []);
});

test('applying a workload rule warns about pasted keys of a public issuer', async (t) => {
  const bench = await openResourceBench(t, await embedded(t));
  const files = `kind: ServiceAccount\nname: deploy\n---\n${RULE}`;
  const keys = [generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ format: 'jwk' })];
  const { warnings } = await bench.apply(`${files}jwks: '${JSON.stringify({ keys })}'\n`);
  assert.match(warnings.join(), /workload rule ci has pasted keys, so it stops working when ci\.example rotates them/);
  assert.doesNotMatch((await bench.apply(files)).warnings.join(), /pasted/);
});
