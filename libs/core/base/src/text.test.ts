import assert from 'node:assert/strict';
import { test } from 'node:test';
import { errorCode, listFirst } from './text.ts';

test('a list counts only the items that it leaves out', () => {
  assert.equal(listFirst([], 2), '');
  assert.equal(listFirst(['a', 'b'], 2), 'a, b');
  assert.equal(listFirst(['a', 'b', 'c'], 2), 'a, b and 1 more');
  assert.equal(listFirst(['a', 'b'], 2, 9), 'a, b and 7 more');
});

test('only the textual code of an Error counts as an error code', () => {
  assert.equal(errorCode(Object.assign(new Error(), { code: 'ENOENT' })), 'ENOENT');
  for (const other of [Object.assign(new Error(), { code: 14 }), { code: 'ENOENT' }, undefined])
    assert.equal(errorCode(other), undefined);
});
