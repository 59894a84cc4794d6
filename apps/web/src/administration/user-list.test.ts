import assert from 'node:assert/strict';
import { test } from 'node:test';
import { admin } from '@xylem/wire/admin';
import { buildUserRow, filterUserRows, sortUserRows } from './user-list.ts';

const BLANK = admin.User.decode(new Uint8Array());
const DETAILS = admin.UserDetails.decode(new Uint8Array());
const ROWS = [
  { ...BLANK, name: 'u10', groups: ['Ops'], details: { ...DETAILS, isAdmin: true, passkeys: 2, lastLoginMs: 900n } },
  { ...BLANK, name: 'u9', groups: ['Ops'], details: { ...DETAILS, lastLoginMs: 1_000n } },
  { ...BLANK, name: 'u1', disabled: true, details: DETAILS },
].map((user) => buildUserRow(user, 0));

const names = (rows: readonly { readonly name: string }[]): string => rows.map(({ name }) => name).join();

test('sorts names and times by their numeric value', () => {
  assert.equal(names(sortUserRows(ROWS, { column: 'name', isDescending: false })), 'u1,u9,u10');
  assert.equal(names(sortUserRows(ROWS, { column: 'lastLoginMs', isDescending: true })), 'u9,u10,u1');
  assert.equal(names(sortUserRows(ROWS, { column: 'role', isDescending: false })), 'u10,u1,u9');
});

test('the search matches every word that a row shows', () => {
  assert.equal(names(filterUserRows(ROWS, ' ops ADMIN passkeys')), 'u10');
  assert.equal(names(filterUserRows(ROWS, 'disabled')), 'u1');
});
