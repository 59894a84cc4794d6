import assert from 'node:assert/strict';
import { test } from 'node:test';
import { expandIdPrefix } from './id-prefix.ts';

test('an empty ID does not select the only record', () => {
  assert.equal(expandIdPrefix('1', ['123'], 'token', 'xylem tokens ls'), '123');
  assert.throws(() => expandIdPrefix('', ['123'], 'token', 'xylem tokens ls'), /token "" not found/);
});
