import assert from 'node:assert/strict';
import { test } from 'node:test';
import { listUserConsequences, revocationConfirmation } from './confirmations.ts';
import { createUpdate } from './user-form.ts';

test('a revocation warns about the only running root proxy and about your own identity', () => {
  assert.match(revocationConfirmation('proxy/p1', ['p1'], 'ann').warning ?? '', /^This is the only root proxy/);
  assert.equal(revocationConfirmation('proxy/p1', ['p1', 'p2'], 'ann').warning, undefined);
  assert.equal(revocationConfirmation('proxy/stopped', ['p1'], 'ann').warning, undefined);
  assert.match(revocationConfirmation('user/ann', ['p1'], 'ann').warning ?? '', /your own identity/);
  assert.equal(revocationConfirmation('user/bob', ['p1'], 'ann').warning, undefined);
  assert.match(revocationConfirmation('leaf/berlin/agent/a1', [], 'ann').command ?? '', /--site berlin --name a1$/);
});

test('a revocation names a machine once, without the path in its certificate', () => {
  assert.equal(revocationConfirmation('leaf/stg-db/agent/stg-db', [], 'ann').title, 'Revoke machine stg-db?');
  assert.equal(revocationConfirmation('leaf/berlin/agent/a1', [], 'ann').title, 'Revoke machine berlin/a1?');
});

test('a change to a user names what it ends', () => {
  const bob = { name: 'bob', disabled: false, hasPassword: true };
  const textOf = (change: object) => listUserConsequences(bob, createUpdate('bob', change)).join();
  assert.equal(textOf({ addGroups: ['dba'], addSshKeys: ['new'], disabled: false }), '');
  assert.match(textOf({ disabled: true }), /^bob is disabled/);
  assert.match(textOf({ password: 'new' }), /removes their passkeys.*connections are closed/);
  assert.match(textOf({ removeSshKeys: ['key'] }), /^This change removes one or more of their SSH keys/);
  assert.match(textOf({ removeGroups: ['ops'] }), /rules for ops no longer apply/);
});
