/**
 * Pairs each identifier of a person that can be reused with what its earlier holder can leave behind.
 *
 * Tested elsewhere: second factors and access requests (name-reuse.test.ts), created Unix accounts
 * (unix-account-states.test.ts) and database accounts (access-ends.long.test.ts). SCIM IDs, API key IDs and passkey IDs
 * are random, and never used twice.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { ACCOUNT_PATH, INVITATION_PATH, PUBLISH_PATH } from '@xylem/api';
import { API_KEY_LOGIN_PATH } from '@xylem/api/workloads';
import { signRequest } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, ResourceService, ScimService, WorkloadService, admin, resources } from '@xylem/wire/admin';
import { WORKLOAD_RULES_PREFIX } from '../../store/records/workload-records.ts';
import { connectScim } from '../../testing/scim-bench.ts';
import { createPasskey, openSignOnBench } from '../../testing/sign-on-bench.ts';
import { PASSWORD, changeRecords } from '../../testing/user-bench.ts';

const ALL = "sites: ['*'], nodes: ['*']";
const APP = "apps: { git.example: 'git.berlin:80' }";
const REQUESTABLE = (approver: string): string => `requestable: { approvers: [${approver}], maxDuration: 1h }`;

async function openBench(t: TestContext) {
  const bench = await openSignOnBench(t);
  const { call, putUser, signOn } = bench;
  const apply = async (files: Readonly<Record<string, string>>): Promise<void> => {
    const desired = resources.DesiredResources.fromPartial({
      files: Object.entries(files).map(([path, text]) => ({ path, text })),
    });
    const { plan, accepted } = await call(ResourceService.applyResources, { desired, expectedRevision: '' });
    if (!accepted) throw new Error(plan?.problems.map(({ message }) => message).join());
  };
  /** Every way to create a user. SCIM and workload rules only act on users that exist. */
  const ways: Readonly<Record<string, (name: string, inherit?: boolean) => Promise<unknown>>> = {
    add: (name, inherit) => putUser(name, { password: PASSWORD, replace: false, inherit }),
    'add --replace': (name, inherit) => putUser(name, { inherit }),
    invite: (name, inherit) => call(AdminService.inviteUser, admin.InviteUserRequest.fromPartial({ name, inherit })),
    'service-accounts add': (name, inherit) => call(WorkloadService.addServiceAccount, { name, groups: [], inherit }),
    'apply User': (name) => apply({ 'all.yaml': `kind: User\nname: ${name}` }),
    'apply ServiceAccount': (name) => apply({ 'all.yaml': `kind: ServiceAccount\nname: ${name}` }),
    'single sign-on': async (name) => {
      const { error } = await signOn(name);
      if (error !== undefined) throw new Error(error);
    },
  };
  return { ...bench, ways, apply, remove: (name: string) => call(AdminService.removeUser, { name }) };
}

/** A policy that mentions alice, and what a new alice would inherit from it. */
const GRANTS = [
  ['admins: [alice]', 'admins'],
  ['auditors: [alice]', 'auditors'],
  [`rules: [{ name: root, allow: [alice], ${ALL}, logins: [root] }]`, 'rule root'],
  [`rules: [{ name: ask, allow: [alice], ${ALL}, ${REQUESTABLE('bob')} }]`, 'rule ask'],
  [`rules: [{ name: approve, allow: [bob], ${ALL}, ${REQUESTABLE('alice')} }]`, 'rule approve'],
  ['groups: { ops: [alice] }\nadmins: [group:ops]', 'group ops'],
  [
    `groups: { ops: [alice] }\nrules: [{ name: a, allow: [group:ops], ${ALL} }, { name: b, deny: [group:ops], ${ALL} }]`,
    'group ops',
  ],
  [`groups: { owners: [alice] }\n${APP}`, 'group owners, any account of that name in an app'],
  [APP, 'any account of that name in an app'],
] as const;

test("a removed user's name cannot be taken in any way while it would pass something on", async (t) => {
  const { ways, putUser, logIn, remove, replacePolicy, findUser } = await openBench(t);
  await putUser('alice');
  await logIn('alice');
  await remove('alice');
  for (const [policy, inheritance] of GRANTS) {
    assert.deepEqual((await replacePolicy(policy)).problems, []);
    for (const [way, create] of Object.entries(ways)) {
      const cause = way === 'single sign-on' ? 'you would inherit their access' : `would inherit: ${inheritance};`;
      await assert.rejects(
        create('alice'),
        new RegExp(`an earlier user was called alice, and .*${cause}`),
        `${way}: ${policy}`,
      );
    }
  }
  assert.equal(await findUser('alice'), undefined);
});

test('a name that only restricts can be taken in every way, and goes on restricting', async (t) => {
  const { ways, putUser, remove, replacePolicy, check, findUser } = await openBench(t);
  await putUser('alice');
  await replacePolicy(`groups: { guests: [alice] }
rules:
  - { name: all, allow: [everyone], ${ALL} }
  - { name: no-db, deny: [alice], sites: ['*'], nodes: [db] }
  - { name: no-mail, deny: [group:guests], sites: ['*'], nodes: [mail] }
  - { name: watched, record: [alice], sites: ['*'], nodes: [logs] }`);
  for (const [way, create] of Object.entries(ways)) {
    await remove('alice');
    await create('alice');
    assert.equal((await findUser('alice'))?.details?.isAdmin, false, way);
    await eventually(async () => (await check('alice', 'web')).allowed);
    assert.deepEqual(
      [(await check('alice', 'db')).allowed, (await check('alice', 'mail')).allowed],
      [false, false],
      way,
    );
  }
});

test('a name is granted to a new user if it is unused, if --inherit says so, or if the same apply grants it', async (t) => {
  const { ways, remove, replacePolicy, findUser, apply } = await openBench(t);
  await replacePolicy(`admins: [alice]\n${APP}`);
  const isAdmin = async (): Promise<boolean> => (await findUser('alice'))?.details?.isAdmin === true;
  await ways['add']?.('alice');
  for (const way of ['add', 'invite', 'service-accounts add']) {
    await remove('alice');
    await ways[way]?.('alice', true);
    assert.ok(await isAdmin(), way);
  }
  const user = { 'users.yaml': 'kind: User\nname: alice' };
  await remove('alice');
  await assert.rejects(apply({ ...user, 'policy.yaml': 'admins: [alice, bob]' }), /would inherit: admins;/);
  await apply({ ...user, 'policy.yaml': 'admins: [bob]' });
  assert.ok(!(await isAdmin()));
  await remove('alice');
  await apply({ ...user, 'policy.yaml': 'admins: [alice]' });
  assert.ok(await isAdmin());
});

test("the next holder of a name gets nothing from the earlier user's record, and the earlier credentials stay dead", async (t) => {
  const bench = await openBench(t);
  const { ways, putUser, logIn, remove, findUser, send, call } = bench;
  await bench.replacePolicy(`rules: [{ name: all, allow: [everyone], ${ALL}, publish: [20000] }]`);
  await Promise.all(
    Object.entries(ways).map(async ([way, create], index) => {
      const [name, ssh] = [`user${index}`, bench.createSshKey()];
      const { link } = await call(AdminService.inviteUser, admin.InviteUserRequest.fromPartial({ name }));
      await remove(name);
      const lists = { groups: ['ops'], logins: { names: ['root'] }, sshKeys: { lines: [ssh.line] } };
      await putUser(name, { password: PASSWORD, email: `${name}@example.com`, ...lists });
      const published = [{ at: `2000${index}`, leaf: 'berlin', node: 'web', port: 80, sinceMs: Date.now() + 5_000 }];
      await bench.editUser(name, { passkeys: [createPasskey(name).record], published });
      const { accessToken, certificate: cert, trust: ca, key } = await logIn(name);
      const id = (await findUser(name))?.details?.id;
      await remove(name);
      await create(name);
      await eventually(async () => (await findUser(name))?.details?.id !== id && (await ssh.logIn()).user === '');
      const { groups, sshKeys, details } = (await findUser(name)) ?? assert.fail(way);
      const left = [groups, sshKeys, details?.logins, details?.publications, details?.passkeys, details?.email];
      assert.deepEqual(left, [[], [], [], [], 0, undefined], way);
      const answers = [
        await send(ACCOUNT_PATH, { accessToken }),
        await send(PUBLISH_PATH, signRequest(PUBLISH_PATH, { ca, cert, key: key.reveal() }, '{}')),
        await send(INVITATION_PATH, { token: link?.path.split('#')[1] }),
      ];
      assert.deepEqual(
        answers.map(({ code }) => code),
        ['revoked', 'revoked', 'denied'],
        way,
      );
    }),
  );
});

test("the next service account of a name gets neither the earlier one's API keys nor its workload rules", async (t) => {
  const { ways, call, enrol, store } = await openBench(t);
  const add = async (): Promise<unknown> => ways['service-accounts add']?.('ci');
  const claims = [{ claim: 'sub', patterns: ['job'] }];
  const grant = { account: 'ci', ttlSeconds: 60, leaf: '', labels: [], jwks: '', ca: '', createdAtMs: 0 };
  const rule = { name: 'deploy', issuer: 'https://ci.example', audience: 'xylem', claims, ...grant };
  await add();
  const { secret } = await call(WorkloadService.addApiKey, { account: 'ci', ttlSeconds: 0 });
  await changeRecords(store, { [`${WORKLOAD_RULES_PREFIX}deploy`]: rule });
  await call(WorkloadService.removeServiceAccount, { name: 'ci' });
  await add();
  assert.equal((await enrol(API_KEY_LOGIN_PATH, { key: secret })).status, 401);
  await call(WorkloadService.removeServiceAccount, { name: 'ci' });
  // An older registry leaves the rule behind, and so does a rule that is added during the removal.
  await changeRecords(store, { [`${WORKLOAD_RULES_PREFIX}deploy`]: rule });
  await assert.rejects(add(), /would inherit: workload rule deploy/);
});

test("a provider's account gets neither another account's user, nor rid of a restriction by a new name", async (t) => {
  const { signOn, claims, putUser, replacePolicy } = await openBench(t);
  const signOnAs = async (account: string, name: string): Promise<string> => {
    claims['preferred_username'] = name;
    return (await signOn(account)).error ?? 'ok';
  };
  await replacePolicy(`requireMfa: []
rules:
  - { name: all, allow: [everyone, free], ${ALL} }
  - { name: no-db, deny: [named, group:guests], ${ALL} }
  - { name: careful, allow: [watched], ${ALL}, mfa: 10m }`);
  for (const [name, change, expected] of [
    ['free', {}, /^ok$/],
    ['blocked', { disabled: true }, /belongs to the disabled user blocked/],
    ['named', {}, /belongs to the restricted user named/],
    ['guest', { groups: ['guests'] }, /belongs to the restricted user guest/],
    ['watched', {}, /belongs to the restricted user watched/],
  ] as const) {
    assert.equal(await signOnAs(name, name), 'ok');
    assert.match(await signOnAs('stranger', name), /belongs to a different single sign-on account/);
    await putUser(name, change);
    assert.match(await signOnAs(name, `${name}2`), expected);
    await putUser(`${name}2`, {});
    assert.equal(await signOnAs(name, `${name}2`), 'ok');
  }
});

test('a SCIM name or token name gives its next holder nothing', async (t) => {
  const bench = await openBench(t);
  const scim = await connectScim(t, bench);
  const departures: Readonly<Record<string, (path: string) => Promise<unknown>>> = {
    deleted: (path) => scim.send('DELETE', path),
    'deactivated-and-deleted': (path) => scim.setActive(path, false).then(() => scim.send('DELETE', path)),
    renamed: (path) => scim.send('PUT', path, { userName: 'former', active: false }),
  };
  for (const [userName, depart] of Object.entries(departures)) {
    // Nothing but the name ties this user to a person, because they have never signed on.
    await bench.putUser(userName, { groups: ['admins'] });
    await depart(await scim.create('/Users', { userName }));
    await scim.create('/Users', { userName });
    assert.match((await bench.signOn(userName)).error, /the user is disabled/, userName);
  }
  await bench.call(ScimService.removeScimToken, { name: 'okta' });
  await bench.call(ScimService.addScimToken, { name: 'okta' });
  assert.equal((await scim.send('GET', '/Users')).code, 401);
});
