import assert from 'node:assert/strict';
import { test } from 'node:test';
import { buildUserUpdate, createUpdate, toUserForm } from './user-form.ts';

const KEY = 'ssh-ed25519 AAAA';
const SHOWN = {
  name: 'bob',
  groups: ['ops'],
  sshKeys: [KEY],
  disabled: false,
  details: { id: '1', logins: ['a', 'b'] },
};
const UNCHANGED = createUpdate('bob', { expectedId: '1', firstLogin: undefined, disabled: undefined });
const build = (typed: object, meanwhile: object) =>
  buildUserUpdate(SHOWN, { ...toUserForm(SHOWN), ...typed }, { ...SHOWN, ...meanwhile });

for (const [typed, meanwhile, expected] of [
  [{}, { groups: ['dba'], sshKeys: [], disabled: true }, {}],
  [{ groups: 'dba' }, {}, { addGroups: ['dba'], removeGroups: ['ops'] }],
  [{ groups: '', sshKeys: '', logins: 'a' }, { groups: [], sshKeys: [], details: { logins: ['a'] } }, {}],
  [{ logins: 'b, a' }, {}, { firstLogin: 'b' }],
  [{ sshKeys: `${KEY} laptop` }, {}, { addSshKeys: [`${KEY} laptop`] }],
  [{ sshKeys: '', disabled: true }, {}, { removeSshKeys: [KEY], disabled: true }],
])
  test(`sends ${JSON.stringify(expected)} for ${JSON.stringify(typed)}`, () =>
    assert.deepEqual(build(typed, meanwhile), { ...UNCHANGED, ...expected }));

test('a new comment does not bring back a key that someone else has removed', () =>
  assert.throws(() => build({ sshKeys: `${KEY} laptop` }, { sshKeys: [] }), /has removed an SSH key/));
