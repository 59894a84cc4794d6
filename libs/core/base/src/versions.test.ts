import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compareVersions } from './versions.ts';

test('orders versions by number, with pre-releases and unknown versions first', () => {
  const ordered = ['unknown', '0.8', '0.9.0-rc.2', '0.9.0-rc.10', '0.9.0', '0.10.0', '1.0.0'];
  assert.deepEqual(ordered.toReversed().toSorted(compareVersions), ordered);
  assert.equal(compareVersions('0.8', '0.8.0'), 0);
});
