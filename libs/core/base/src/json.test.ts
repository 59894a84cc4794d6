import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findJsonExcess } from './json.ts';

test('limits the depth and the number of values, whether or not the text is valid', () => {
  assert.equal(findJsonExcess('['.repeat(32) + ']'.repeat(32)), undefined);
  assert.equal(findJsonExcess('[{"a":'.repeat(17)), 'nests deeper than 32 levels');
  assert.equal(findJsonExcess('[1,2,3]', 3), undefined);
  assert.equal(findJsonExcess('[1,2,3,4]', 3), 'has more than 3 values');
});

test('counts nothing inside strings, and finds where they end', () => {
  assert.equal(findJsonExcess(JSON.stringify(['"[,'.repeat(100)]), 1), undefined);
  assert.equal(findJsonExcess(JSON.stringify(['\\', 2]), 1), 'has more than 1 values');
});
