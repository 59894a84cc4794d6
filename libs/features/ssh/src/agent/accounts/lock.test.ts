import assert from 'node:assert/strict';
import { test } from 'node:test';
import { listUnlockOptions } from './lock.ts';
import type { AccountMarks } from './marker.ts';

function optionsFor(marks: AccountMarks, password: string): readonly string[] {
  return listUnlockOptions(marks, { password, changedDay: '20000', expiryDay: '1' });
}

test('an unlock restores the expiry, and leaves a password locked that an administrator had locked', () => {
  assert.deepEqual(optionsFor({ expiry: '21000' }, '!*'), ['--expiredate', '21000', '--unlock']);
  assert.deepEqual(optionsFor({ password: 'locked' }, '!'), ['--expiredate', '']);
});

test('an account whose password was empty is unlocked without --unlock, which usermod would refuse', () => {
  assert.deepEqual(optionsFor({}, '!'), ['--expiredate', '', '--password', '*']);
});
