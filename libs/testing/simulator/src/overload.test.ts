import assert from 'node:assert/strict';
import { test } from 'node:test';
import { checkOverload } from './overload.ts';
import { detectPlantedBug } from './planted.ts';

test('an overload ends by itself, and more load does not slow the return of agents', () => {
  assert.equal(checkOverload(1), undefined);
});

test('fixed rates of handshakes and retries violate this property', () => {
  const { violation } = detectPlantedBug('handshakes and retries have fixed rates', 1);
  assert.equal(violation?.invariant, 'L16');
});
