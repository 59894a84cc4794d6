import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatSize } from './format.ts';

test('a round binary size keeps its unit, and any other is decimal', () => {
  assert.deepEqual([0, 4_200_000, 2 ** 29, 2 ** 30, 2 ** 30 + 1, 1e9].map(formatSize), [
    '0 B',
    '4.2 MB',
    '512 MiB',
    '1 GiB',
    '1.1 GB',
    '1.0 GB',
  ]);
});
