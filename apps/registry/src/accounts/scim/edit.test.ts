import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { applyPatch, readResource } from './edit.ts';
import { listGroupNames } from './records.ts';
import { GROUP, USER } from './schemas.ts';

const CORE = 'urn:ietf:params:scim:schemas:core:2.0:User';
const ENTERPRISE = 'urn:ietf:params:scim:schemas:extension:enterprise:2.0:User';
const plain = (value: object): object => JSON.parse(JSON.stringify(value));
const patchUser = (...Operations: readonly unknown[]) =>
  plain(applyPatch(USER, { userName: 'sam', active: true }, { Operations }).attributes);
const patchGroup = (...Operations: readonly unknown[]) =>
  applyPatch(GROUP, { displayName: 'ops', members: [{ value: 'a' }, { value: 'b' }] }, { Operations });

describe('a change of active', () => {
  for (const operation of [
    { op: 'replace', value: { active: false } },
    { op: 'Replace', path: 'active', value: 'False' },
    { op: 'replace', path: 'active', value: false },
    { op: 'Add', path: 'Active', value: 'FALSE' },
    { OP: 'REPLACE', Path: `${CORE}:active`, Value: false },
    { op: 'replace', path: null, value: { [CORE]: { active: 'false' } } },
    { op: 'replace', value: { id: 'x', title: 'Chief', [`${CORE}:active`]: false } },
  ])
    it(`is understood in ${JSON.stringify(operation)}`, () =>
      assert.deepEqual(patchUser(operation), { userName: 'sam', active: false }));

  for (const operation of [
    { op: 'replace', path: 'active', value: 0 },
    { op: 'replace', path: 'active', value: 'no' },
    { op: 'replace', path: 'active', value: [false] },
    { op: 'replace', path: 'active', value: null },
    { op: 'replace', path: 'active' },
    { op: 'remove', path: 'active' },
    { op: 'replace', path: 'activ', value: false },
    { op: 'replace', path: 'active ', value: false },
    { op: 'replace', path: 'active.value', value: false },
    { op: 'replace', path: 'active[value eq true]', value: false },
    { op: 'replace', path: `${ENTERPRISE}:active`, value: false },
    { op: 'replace', path: ENTERPRISE, value: { active: false } },
    { op: 'replace', path: CORE, value: { active: false } },
    { op: 'replace', value: { [ENTERPRISE]: { active: false } } },
    { op: 'replace', value: { active: false, Active: true } },
    { op: 'replace', value: '{"active":false}' },
    { op: 'replace', value: [{ active: false }] },
    { op: 'replace', value: {} },
    { op: 'move', path: 'active', value: false },
    { op: 'replace', path: '__proto__.active', value: false },
    'replace',
  ])
    it(`is refused in ${JSON.stringify(operation)}`, () =>
      assert.throws(() => patchUser(operation), { name: 'ScimError', status: 400 }));

  it('is read from a whole resource, or refused', () => {
    const read = (body: object) => plain(readResource(USER, body).attributes);
    assert.deepEqual(read({ UserName: 'sam', ACTIVE: 'False', password: 'x', x: 1 }), {
      userName: 'sam',
      active: false,
    });
    assert.throws(() => read({ active: 'off' }), { scimType: 'invalidValue' });
    assert.throws(() => read({ [ENTERPRISE]: { active: false } }), { scimType: 'invalidPath' });
  });
});

describe('a change of members', () => {
  for (const [operation, left] of [
    [{ op: 'remove', path: 'members[value eq "a"]' }, ['b']],
    [{ op: 'remove', path: 'Members[Value EQ "a" or value eq "b"]' }, []],
    [{ op: 'Remove', path: 'members', value: [{ $ref: null, value: 'a' }] }, ['b']],
    [{ op: 'remove', path: 'members', value: { value: 'a', display: 'Sam' } }, ['b']],
    [{ op: 'remove', path: 'members' }, []],
    [{ op: 'replace', path: 'members', value: [{ value: 'b' }] }, ['b']],
    [{ op: 'replace', value: { id: 'x', members: null } }, []],
    [{ op: 'add', path: 'members', value: [{ value: 'b' }, { value: 'c' }] }, ['a', 'b', 'c']],
  ] as const)
    it(`is understood in ${JSON.stringify(operation)}`, () =>
      assert.deepEqual(patchGroup(operation).attributes.members?.map(({ value }) => value) ?? [], left));

  for (const operation of [
    { op: 'remove', path: 'members[display eq "Sam"]' },
    { op: 'remove', path: 'members[value eq a]' },
    { op: 'remove', path: 'members[value sw "a"]' },
    { op: 'remove', path: 'members[value eq "a"].value' },
    { op: 'remove', path: 'members', value: ['a'] },
    { op: 'remove', path: 'members', value: [{ display: 'Sam' }] },
    { op: 'remove', path: 'member', value: [{ value: 'a' }] },
    { op: 'remove', value: { members: [{ value: 'a' }] } },
    { op: 'replace', path: 'members[value eq "a"]', value: { value: 'c' } },
    { op: 'add', path: 'members', value: [{ value: 'a', operation: 'delete' }] },
  ])
    it(`is refused in ${JSON.stringify(operation)}`, () =>
      assert.throws(() => patchGroup(operation), { name: 'ScimError', status: 400 }));
});

it("applies Entra ID's default mappings, and ignores those that are not stored", () => {
  const user = patchUser(
    { op: 'Replace', path: 'emails[type eq "work"].value', value: 'old@example.com' },
    { op: 'Replace', path: 'emails[type eq "work"].Value', value: 'sam@example.com' },
    { op: 'Add', path: 'phoneNumbers[type eq "mobile"].value', value: '555' },
    { op: 'Add', path: 'manager', value: [{ value: 'x' }] },
    { op: 'replace', value: { 'name.givenName': 'Sam', 'name.familyName': 'Lee', [`${ENTERPRISE}:department`]: 'IT' } },
  );
  const [emails, name] = [[{ type: 'work', value: 'sam@example.com' }], { givenName: 'Sam', familyName: 'Lee' }];
  assert.deepEqual(user, { userName: 'sam', active: true, emails, name });
});

describe('a group', () => {
  it('refuses the removal of an empty list, which may mean all members or none', () =>
    assert.throws(() => patchGroup({ op: 'remove', path: 'members', value: [] }), { name: 'ScimError', status: 400 }));

  it('is named as the groups of an ID token are stored', () => {
    const attributes = { displayName: 'Cafe\u0301 ' };
    assert.deepEqual(listGroupNames({ attributes, formerNames: [' old'] }), ['Caf\u00e9', 'old']);
  });
});

describe('a PATCH of 1,000 operations', () => {
  const members = Array.from({ length: 20_000 }, (_, index) => ({ value: `user-${index}` }));
  const changed = members.slice(0, 1_000).map(({ value }) => value);

  for (const [what, toOperation, count] of [
    ['listed removals', (value) => ({ op: 'Remove', path: 'members', value: [{ value }] }), 19_000],
    ['filtered removals', (value) => ({ op: 'remove', path: `members[value eq "${value}"]` }), 19_000],
    ['additions', (value) => ({ op: 'Add', path: 'members', value: [{ value }] }), 20_000],
  ] as const)
    it(`applies ${what} to the largest group within 0.5 s of CPU time`, () => {
      const before = process.cpuUsage();
      const edit = applyPatch(GROUP, { displayName: 'all', members }, { Operations: changed.map(toOperation) });
      const { user, system } = process.cpuUsage(before);
      assert.deepEqual(edit.attributes.members, members.slice(-count));
      assert.deepEqual(edit.removed, count === members.length ? [] : changed);
      assert.ok(user + system < 500_000, `${user + system} µs`);
    });

  it('is refused if operations without a path multiply them', () => {
    const value = Object.fromEntries(changed.map((type) => [`emails[type eq "${type}"].value`, null]));
    const operations = Array.from({ length: 3 }, () => ({ op: 'replace', value }));
    assert.throws(() => patchUser(...operations), { status: 400, message: /more than 2000 attributes/ });
  });
});

it('changes members in the order of the operations', () => {
  const { attributes, removed } = patchGroup(
    { op: 'remove', path: 'members[value eq "a"]' },
    { op: 'add', path: 'members', value: [{ value: 'c' }, { value: 'a' }] },
    { op: 'remove', path: 'members', value: [{ value: 'c' }] },
  );
  assert.deepEqual(attributes.members, [{ value: 'b' }, { value: 'a' }]);
  assert.deepEqual(removed, ['a', 'c']);
});
