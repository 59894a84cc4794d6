import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  escapeUserName,
  formatGroupList,
  isUserName,
  normalizeGroupName,
  normalizeUserName,
  parseGroupList,
  unescapeUserName,
} from './principal-names.ts';

test('user names may be e-mail addresses in any letter case', () => {
  assert.equal(normalizeUserName(' Alice '), 'alice');
  assert.equal(normalizeUserName("Sean.O'Brien@example.com"), "sean.o'brien@example.com");
  assert.equal(normalizeUserName('first+tag@example.com'), 'first+tag@example.com');
  assert.equal(normalizeUserName('bo_x.com#EXT#@t.example'), undefined);
  for (const text of ['', '..', 'a/b', 'a b', 'a;b', '$(x)', 'ou=g', '\u212Aate', 'a'.repeat(129)]) {
    assert.equal(normalizeUserName(text), undefined, text);
  }
});

test('an escaped user name is valid in 0.2, reversible, and not available as a name', () => {
  assert.equal(escapeUserName('a_27b'), 'a_27b');
  for (const name of ["o'brien@x.com", 'a+b_27', 'a+_5f']) {
    const escaped = escapeUserName(name);
    assert.match(escaped, /^[a-z0-9._@-]{1,128}$/);
    assert.equal(unescapeUserName(escaped), name);
    assert.equal(isUserName(escaped), false);
  }
  assert.equal(isUserName('@@plain'), true);
});

test('group names keep their characters and are compared in NFC', () => {
  for (const name of ['R&D', 'CN=Ops,OU=G,DC=corp', 'Team (EU)', '__ops']) assert.equal(normalizeGroupName(name), name);
  assert.equal(normalizeGroupName('Gescha\u0308ft '), 'Gesch\u00e4ft');
  for (const text of [' ', 'a\nb', 'a\u202eb', '__proto__']) assert.equal(normalizeGroupName(text), undefined);
});

test('a group list survives formatting and parsing, and an ambiguous one is refused', () => {
  const groups = ['ops', 'Domain Users', 'CN=Ops,OU=G', 'the "A" team', 'a=b', 'R&D'];
  assert.deepEqual(parseGroupList(formatGroupList(groups)), groups);
  assert.deepEqual(parseGroupList(' dba,ops , '), ['dba', 'ops']);
  assert.throws(() => parseGroupList('CN=Ops,OU=G'), /put double quotes around a name/);
  assert.throws(() => parseGroupList('"ops, dba'), /invalid group list/);
});
