import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it, test } from 'node:test';
import type { TestContext } from 'node:test';
import { LOGINS_PATH } from '@xylem/api';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, ScimService, WorkloadService } from '@xylem/wire/admin';
import { readAllRecords } from '../../testing/records.ts';
import { PASSWORD, openRestoreBench } from '../../testing/restore-bench.ts';
import type { BenchRegistry } from '../../testing/restore-bench.ts';
import { connectScim } from '../../testing/scim-bench.ts';
import { openUserBench } from '../../testing/user-bench.ts';
import { STORES, embedded } from '../../testing/world.ts';
import { getUserGroups } from '../../store/records/user-record.ts';

type Registry = Pick<BenchRegistry, 'registry'>;

const SAM = 'sam@example.com';
const SSH_KEY = 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl sam';
const PASSKEY = { id: 'id', publicKey: 'key', counter: 0, name: 'laptop', addedAtMs: 1 };
const POLICY = `admins: [group:admins]
rules:
  - { name: dev, allow: [group:dev], leaves: ['*'], nodes: [web, db] }
  - { name: no-db, deny: [group:contractors], leaves: ['*'], nodes: [db] }`;

const signOn = ({ registry }: Registry, user: string, groups: readonly string[] = [], subject = `sub-${user}`) =>
  registry.services.users.recordExternal({ user, issuer: 'https://id.example', subject, groups });
const readUser = async ({ registry }: Registry, name = SAM) => (await registry.services.users.find(name)).record;
const groupsOf = async (at: Registry, name = SAM) => getUserGroups(await readUser(at, name), Date.now());
const member = (path: string) => ({ value: path.split('/')[2] });

async function open(t: TestContext) {
  const store = await embedded(t);
  const bench = await openUserBench(t, store);
  await bench.setPolicy(POLICY);
  return { ...bench, store, scim: await connectScim(t, bench) };
}

describe('deactivating a user', () => {
  for (const kind of STORES)
    it(`ends their logins and removes their passkeys and SSH keys at every registry, with the ${kind.name}`, async (t) => {
      const { r1, r2 } = await openRestoreBench(t, kind);
      const scim = await connectScim(t, r1);
      await r1.putUser('sam', { password: PASSWORD, sshKeys: { lines: [SSH_KEY] } });
      await r1.registry.services.users.changePasskeys('sam', () => [PASSKEY]);
      const { accessToken } = await r2.logIn('sam');
      const path = await scim.create('/Users', { userName: 'Sam', active: true });
      assert.equal((await r2.send(LOGINS_PATH, { accessToken })).status, 200);
      assert.equal((await scim.patch(path, { op: 'Replace', path: 'active', value: 'False' })).active, false);
      const { disabled, sshKeys, passkeys } = await readUser(r2, 'sam');
      assert.deepEqual({ disabled, sshKeys, passkeys }, { disabled: true, sshKeys: [], passkeys: [] });
      await eventually(async () => (await r2.send(LOGINS_PATH, { accessToken })).status !== 200);
      assert.equal((await r2.logIn('sam')).code, 'user-disabled');
    });

  it('works by PUT, DELETE and POST too', async (t) => {
    const at = await open(t);
    const { send, create } = at.scim;
    for (const name of ['put', 'delete', 'post']) await signOn(at, name);
    const [put, deleted] = [
      await create('/Users', { userName: 'put' }),
      await create('/Users', { userName: 'delete' }),
    ];
    assert.equal((await send('PUT', put, { userName: 'put', active: false })).code, 200);
    assert.equal((await send('PUT', put, { userName: 'put' })).active, false);
    assert.equal((await send('DELETE', deleted)).code, 204);
    assert.equal((await send('GET', deleted)).code, 404);
    await create('/Users', { userName: 'post', active: false });
    for (const name of ['put', 'delete', 'post']) await assert.rejects(signOn(at, name), { code: 'denied' });
    await create('/Users', { userName: 'delete' });
    await signOn(at, 'delete');
  });

  it('finds them by address, by subject and by an earlier name, and nobody else', async (t) => {
    const at = await open(t);
    const { create, patch, setActive } = at.scim;
    for (const name of [SAM, 'old', 'boss']) await signOn(at, name);
    await signOn(at, 'nickname', [], '00u1');
    await at.call(WorkloadService.addServiceAccount, { name: 'ci', groups: [] });
    await create('/Users', { userName: 'boss' });
    const renamed = await create('/Users', { userName: 'old' });
    await patch(renamed, { op: 'replace', path: 'userName', value: 'new' });
    const paths = [
      renamed,
      await create('/Users', {
        userName: 's123',
        emails: [{ value: 'x@y' }, { value: 'Sam@example.com', primary: true }],
      }),
      await create('/Users', { userName: 'n123', externalId: '00u1' }),
      await create('/Users', { userName: 'ci', emails: [{ value: 'boss' }] }),
    ];
    await signOn(at, 'forgotten');
    assert.deepEqual((await at.call(ScimService.getScimStatus, {})).unmatchedUsers, ['forgotten']);
    for (const path of paths) await setActive(path, false);
    const disabled = (await at.registry.services.users.list()).filter((user) => user.disabled).map(({ name }) => name);
    assert.deepEqual(disabled, ['nickname', 'old', SAM]);
  });

  it('refuses their first sign-on, until they are reactivated', async (t) => {
    const at = await open(t);
    const path = await at.scim.create('/Users', { userName: SAM, active: false });
    await assert.rejects(signOn(at, SAM), { code: 'denied' });
    await at.scim.setActive(path, true);
    await signOn(at, SAM);
  });

  it('agrees with the SCIM record after concurrent requests', async (t) => {
    const at = await open(t);
    await signOn(at, SAM);
    const path = await at.scim.create('/Users', { userName: SAM });
    for (let round = 0; round < 5; round += 1) {
      await Promise.all([false, true, false, true].map((active) => at.scim.setActive(path, active)));
      assert.equal((await readUser(at)).disabled, !(await at.scim.send('GET', path)).active);
    }
  });
});

describe('removing a member', () => {
  it('withdraws the group under its name, its object ID and its earlier name, until the next sign-on', async (t) => {
    const at = await open(t);
    const { create, patch, send } = at.scim;
    await signOn(at, SAM, ['dev', 'guid-1', 'before', 'deleted', 'unlisted', 'kept']);
    const members = [member(await create('/Users', { userName: SAM }))];
    const add = (displayName: string, more = {}) => create('/Groups', { displayName, members, ...more });
    const remove = { op: 'Remove', path: 'members', value: members };
    await send('PUT', await add('dev'), { displayName: 'dev', members: [] });
    await patch(await add('Entra', { externalId: 'guid-1' }), remove);
    const renamed = await add('before');
    await patch(renamed, { op: 'replace', value: { displayName: 'after' } });
    assert.ok((await groupsOf(at)).includes('before'));
    await patch(renamed, { op: 'remove', path: `members[value eq "${members[0].value}"]` });
    await send('DELETE', await add('deleted'));
    await patch(await add('unlisted', { members: [] }), remove);
    await add('kept');
    assert.deepEqual(await groupsOf(at), ['kept']);
    await signOn(at, SAM, ['dev']);
    assert.deepEqual(await groupsOf(at), ['dev']);
  });

  it('works for a user who was added together with a nested group', async (t) => {
    const at = await open(t);
    const { create, patch, send } = at.scim;
    await signOn(at, SAM, ['dev', 'ops']);
    const sam = member(await create('/Users', { userName: SAM }));
    const nested = member(await create('/Groups', { displayName: 'nested' }));
    const dev = await create('/Groups', { displayName: 'dev' });
    await patch(dev, { op: 'Add', path: 'members', value: [nested, sam] });
    const ops = await create('/Groups', { displayName: 'ops', members: [sam, nested] });
    for (const group of [dev, ops]) {
      assert.equal((await patch(group, { op: 'Remove', path: 'members', value: [nested] })).scimType, undefined);
      assert.deepEqual(
        (await send('GET', group)).members.map(({ value }) => value),
        [sam.value],
      );
      await send('DELETE', group);
    }
    assert.deepEqual(await groupsOf(at), []);
  });

  it("withdraws a name that two groups share, but not the other group's object ID", async (t) => {
    const at = await open(t);
    await signOn(at, SAM, ['ops', 'guid-1', 'guid-2']);
    const members = [member(await at.scim.create('/Users', { userName: SAM }))];
    await at.scim.create('/Groups', { displayName: 'ops', externalId: 'guid-1', members });
    const second = await at.scim.create('/Groups', { displayName: 'ops', externalId: 'guid-2', members });
    await at.scim.patch(second, { op: 'Remove', path: 'members', value: members });
    assert.deepEqual(await groupsOf(at), ['guid-1']);
  });

  it('withdraws the group even if the same request is refused for a name that is taken', async (t) => {
    const at = await open(t);
    await signOn(at, SAM, ['dev']);
    const members = [member(await at.scim.create('/Users', { userName: SAM }))];
    await at.scim.create('/Groups', { displayName: 'ops' });
    const dev = await at.scim.create('/Groups', { displayName: 'dev', members });
    assert.equal((await at.scim.send('PUT', dev, { displayName: 'ops', members: [] })).code, 409);
    assert.deepEqual(await groupsOf(at), []);
  });

  it('is refused unless the member is named by ID', async (t) => {
    const { create, patch } = (await open(t)).scim;
    const group = await create('/Groups', { displayName: 'dev' });
    for (const [op, value] of [
      ['remove', SAM],
      ['add', SAM],
      ['add', '00000000-0000-4000-8000-000000000000'],
    ])
      assert.equal((await patch(group, { op, path: 'members', value: [{ value }] })).scimType, 'invalidValue');
  });
});

test('A130: a SCIM token creates no user, credential or membership', async (t) => {
  const at = await open(t);
  await signOn(at, SAM);
  const readAccess = async () => [...(await readAllRecords(at.store))].filter(([key]) => !key.includes('/scim/'));
  const before = await readAccess();
  const extras = { password: PASSWORD, groups: [{ value: 'admins' }], roles: [{ value: 'admins' }], active: true };
  const paths = [
    await at.scim.create('/Users', { userName: SAM, ...extras }),
    await at.scim.create('/Users', { userName: 'new', ...extras }),
  ];
  await at.scim.create('/Groups', { displayName: 'admins', members: paths.map(member) });
  await at.scim.patch(paths[0], { op: 'replace', value: extras });
  assert.deepEqual(await readAccess(), before);
  assert.ok(
    ![...(await readAllRecords(at.store)).values()].some(
      (text) => text.includes(PASSWORD) || text.includes(at.scim.token.slice(-43)),
    ),
  );
});

test("A131: reactivation lifts only SCIM's own block, and restores no credential or group", async (t) => {
  const at = await open(t);
  const { create, setActive } = at.scim;
  await at.call(AdminService.setPolicy, {
    yaml: `${POLICY}\nrequireMfa: [passkey]`,
    expectedVersion: 1n,
    checkOnly: false,
  });
  const names = [SAM, 'earlier', 'later', 'passkey'];
  for (const name of names) await signOn(at, name, ['dev']);
  await at.putUser(SAM, { sshKeys: { lines: [SSH_KEY] } });
  await at.putUser('password');
  await at.putUser('earlier', { disabled: true });
  await at.registry.services.users.changePasskeys('passkey', () => [PASSKEY]);
  const paths = await Promise.all([...names, 'password'].map((userName) => create('/Users', { userName })));
  for (const path of paths) await setActive(path, false);
  await at.putUser('later', { disabled: true });
  for (const path of paths) await setActive(path, true);
  const enabled = (await at.registry.services.users.list()).filter(({ disabled }) => !disabled);
  assert.deepEqual(
    enabled.map(({ name, sshKeys }) => [name, sshKeys]),
    [[SAM, []]],
  );
  assert.deepEqual(await groupsOf(at), []);
  await assert.rejects(signOn(at, SAM, [], 'another subject'), { code: 'denied' });
});

test('A132: removing a user from a group lifts no deny rule, and adding them again restores nothing', async (t) => {
  const at = await open(t);
  const { activePolicy } = at.registry.services;
  const isAllowed = (node: string) =>
    activePolicy.decisions.decide({ user: SAM, leaf: 'berlin', node, port: 22 }).allowed;
  await signOn(at, SAM, ['dev', 'contractors', 'admins']);
  const members = [member(await at.scim.create('/Users', { userName: SAM }))];
  await eventually(() => activePolicy.isAdmin(SAM));
  for (const displayName of ['contractors', 'admins']) {
    const group = await at.scim.create('/Groups', { displayName, members });
    await at.scim.patch(group, { op: 'remove', path: 'members' });
    await at.scim.patch(group, { op: 'add', path: 'members', value: members });
  }
  await eventually(() => !activePolicy.isAdmin(SAM));
  assert.deepEqual([isAllowed('web'), isAllowed('db')], [true, false]);
  assert.deepEqual(await groupsOf(at), ['dev']);
});

test('A133: a wrong or removed SCIM token is refused at every registry', async (t) => {
  const { r1, r2, logs, stop } = await openRestoreBench(t, STORES[0]);
  const { token } = await connectScim(t, r1);
  const statusWith = async (text: string) => (await (await connectScim(t, r2, text)).send('GET', '/Users')).code;
  assert.equal(await statusWith(token), 200);
  assert.notEqual((await r1.call(ScimService.listScimTokens, {})).tokens[0].lastUsedAtMs, 0n);
  for (const wrong of ['', `xylem-scim.okta.${'A'.repeat(43)}`, token.replace('okta', 'entra')])
    assert.equal(await statusWith(wrong), 401);
  await r1.call(ScimService.removeScimToken, { name: 'okta' });
  assert.equal(await statusWith(token), 401);
  await stop();
  const refusals = readFileSync(join(logs, 'r2.audit'), 'utf8').match(/^.*scim\.refused.*$/gm);
  const counts = refusals.map((line) => JSON.parse(line).details.repeats ?? 1);
  assert.deepEqual(counts, [1, 3]);
});

test('lists are filtered and paged, and names are unique', async (t) => {
  const { create, send, patch } = (await open(t)).scim;
  const emails = [{ type: 'work', value: 'b@example.com' }];
  const a = await create('/Users', { userName: 'A', externalId: 'X' });
  await create('/Users', { userName: 'b', emails, active: false });
  const group = await create('/Groups', { displayName: 'Ops', members: [member(a)] });
  const find = async (filter: string, endpoint = '/Users') =>
    (await send('GET', `${endpoint}?filter=${encodeURIComponent(filter)}`)).Resources?.map(
      (each) => each.userName ?? each.displayName,
    );
  assert.deepEqual(await find('userName eq "a"'), ['A']);
  assert.deepEqual(await find('USERNAME eq "B" and active eq false'), ['b']);
  assert.deepEqual(await find('emails[type eq "work"].value eq "b@example.com"'), ['b']);
  assert.deepEqual([await find('externalId eq "X"'), await find('externalId eq "x"')], [['A'], []]);
  assert.deepEqual(await find(`id eq "${member(group).value}" and members eq "${member(a).value}"`, '/Groups'), [
    'Ops',
  ]);
  for (const filter of ['userName', 'title eq "x"', 'userName eq "a" junk'])
    assert.equal(await find(filter), undefined);
  const page = await send('GET', '/Users?startIndex=2&count=1&attributes=userName');
  assert.deepEqual([page.totalResults, Object.keys(page.Resources[0])], [2, ['schemas', 'id', 'userName']]);
  assert.equal((await send('GET', `${group}?excludedAttributes=members`)).members, undefined);
  assert.equal((await send('POST', '/Users', { userName: 'a' })).code, 409);
  assert.equal((await patch(a, { op: 'replace', path: 'userName', value: 'B' })).scimType, 'uniqueness');
  for (const body of ['{', '[]', '{}', { userName: 'x'.repeat(257) }])
    assert.equal((await send('POST', '/Users', body)).code, 400);
});

test('groups share a name only if their external IDs differ, also after a restore', async (t) => {
  const bench = await openRestoreBench(t, STORES[0]);
  const scim = await connectScim(t, bench.r1);
  const post = async (externalId?: string) =>
    (await scim.send('POST', '/Groups', { displayName: 'Ops', externalId })).code;
  const find = async ({ send } = scim) =>
    (await send('GET', '/Groups?filter=displayName+eq+%22ops%22')).Resources.map((each) => each.externalId).toSorted();
  const first = await scim.create('/Groups', { displayName: 'ops', externalId: '1' });
  const backup = await bench.r1.takeBackup();
  assert.deepEqual([await post('1'), await post()], [409, 409]);
  assert.deepEqual(new Set(await Promise.all([post('2'), post('2')])), new Set([201, 409]));
  const third = await scim.create('/Groups', { displayName: 'other', externalId: '3' });
  await scim.patch(third, { op: 'replace', path: 'displayName', value: 'ops' });
  assert.deepEqual(await find(), ['1', '2', '3']);
  await scim.patch(third, { op: 'replace', path: 'displayName', value: 'other' });
  assert.deepEqual(await find(), ['1', '2']);
  await scim.send('DELETE', first);
  assert.deepEqual([await post('2'), await post('4'), await find()], [409, 201, ['2', '4']]);
  await bench.stop();
  assert.deepEqual(await find(await connectScim(t, await bench.restore(backup, [bench.logs]), scim.token)), ['2', '4']);
});

test('strings in filters and paths are JSON, and may have an unescaped backslash', async (t) => {
  const { create, send, patch } = (await open(t)).scim;
  const cases = [
    [String.raw`"CORP\\dana"`, String.raw`CORP\dana`],
    [String.raw`"CORP\erik"`, String.raw`CORP\erik`],
    [String.raw`"CORP\tom"`, String.raw`CORP\tom`],
    [String.raw`"CORP\\nina"`, String.raw`CORP\nina`],
    [String.raw`"j\u00f6rg@example.com"`, 'jörg@example.com'],
    [String.raw`"a\/\"b\" \ud83d\ude00]\\"`, 'a/"b" 😀]\\'],
    [String.raw`"tab\there"`, 'tab\there'],
  ];
  for (const [written, value] of cases) {
    const user = await create('/Users', { userName: value, emails: [{ value }, { value: 'kept' }] });
    for (const filter of [`userName eq ${written}`, `not (userName eq "0") and emails[value eq ${written}]`]) {
      const { Resources } = await send('GET', `/Users?filter=${encodeURIComponent(filter)}`);
      assert.deepEqual([filter, Resources?.map(({ userName }) => userName)], [filter, [value]]);
    }
    assert.deepEqual((await patch(user, { op: 'remove', path: `emails[value eq ${written}]` })).emails, [
      { value: 'kept' },
    ]);
  }
});

test('an overlong list of attributes is refused before anything is changed', async (t) => {
  const { send } = (await open(t)).scim;
  const refusal = await send('POST', `/Users?attributes=${'x'.repeat(8_193)}`, { userName: 'a' });
  assert.deepEqual([refusal.code, refusal.scimType], [400, 'invalidValue']);
  assert.equal((await send('GET', '/Users')).totalResults, 0);
});

test('filters compare times as instants', async (t) => {
  const { send } = (await open(t)).scim;
  const { created } = (await send('POST', '/Users', { userName: 'a' })).meta;
  const inZone = (hours: number): string =>
    new Date(Date.parse(created) + hours * 3_600_000).toISOString().slice(0, -1);
  for (const [filter, expected] of [
    [`meta.created eq "${inZone(2)}+02:00"`, 1],
    [`meta.created eq "${inZone(0)}0000"`, 1],
    [`meta.lastModified gt "${inZone(1)}+02:00"`, 1],
    [`meta[created gt "${inZone(-1)}-02:00"]`, 0],
    [`meta.created ge "${created.slice(0, 19)}Z"`, 1],
    ['meta.created gt "yesterday"', 'invalidFilter'],
    ['meta.created gt "2030-02-30T00:00:00Z"', 'invalidFilter'],
  ] as const) {
    const { totalResults, scimType } = await send('GET', `/Users?filter=${encodeURIComponent(filter)}`);
    assert.equal(totalResults ?? scimType, expected, filter);
  }
});

test('a refused method names the allowed ones, and discovery documents cannot be filtered', async (t) => {
  const { send } = (await open(t)).scim;
  const { code, allow } = await send('PUT', '/Users');
  assert.deepEqual([code, allow], [405, 'GET, POST']);
  for (const path of ['/Schemas', '/ResourceTypes', '/ResourceTypes/User', '/ServiceProviderConfig'])
    assert.deepEqual([(await send('GET', path)).code, (await send('GET', `${path}?filter=id+pr`)).code], [200, 403]);
});

test('a restore repeats deactivations and withdrawals, and keeps the IDs that the provider was given', async (t) => {
  const bench = await openRestoreBench(t, STORES[0]);
  const { r1 } = bench;
  const scim = await connectScim(t, r1);
  const { secret: removedToken } = await r1.call(ScimService.addScimToken, { name: 'old' });
  for (const name of [SAM, 'left', 'late', 'blocked']) await signOn(r1, name, ['dev']);
  await r1.putUser(SAM, { sshKeys: { lines: [SSH_KEY] } });
  const [sam, left] = [
    await scim.create('/Users', { userName: SAM }),
    await scim.create('/Users', { userName: 'left' }),
  ];
  const blocked = await scim.create('/Users', { userName: 'blocked', active: false });
  const backup = await r1.takeBackup();
  await scim.setActive(sam, false);
  await scim.send('DELETE', await scim.create('/Groups', { displayName: 'dev', members: [member(left)] }));
  const late = await scim.create('/Users', { userName: 'l123', emails: [{ value: 'late' }] });
  await r1.putUser('blocked', { disabled: true });
  await r1.call(ScimService.removeScimToken, { name: 'old' });
  await bench.stop();

  const r3 = await bench.restore(backup, [bench.logs]);
  assert.deepEqual(r3.report.undecided, []);
  const restored = await connectScim(t, r3, scim.token);
  const { disabled, sshKeys } = await readUser(r3);
  assert.deepEqual([disabled, sshKeys, (await restored.send('GET', sam)).active], [true, [], false]);
  assert.deepEqual([await groupsOf(r3, 'left'), await groupsOf(r3, 'late')], [[], ['dev']]);
  await restored.setActive(late, false);
  await restored.setActive(blocked, true);
  for (const name of ['late', 'blocked']) assert.equal((await readUser(r3, name)).disabled, true);
  assert.equal((await (await connectScim(t, r3, removedToken)).send('GET', '/Users')).code, 401);
});
