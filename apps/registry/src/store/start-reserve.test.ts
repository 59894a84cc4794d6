import assert from 'node:assert/strict';
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { createTempDir } from '../testing/world.ts';
import { adjustStartReserve } from './start-reserve.ts';

const MIB = 1024 * 1024;

test('each start on a full disk frees half of the reserve, and only ample space refills it', async (t) => {
  const dir = await createTempDir(t);
  const sizes = [0, 20, 100, 2, 0, 0, 20, 100].map((free) => {
    adjustStartReserve(dir, () => ({ freeBytes: free * MIB, totalBytes: 200 * MIB }));
    return (statSync(join(dir, 'start-reserve'), { throwIfNoEntry: false })?.size ?? 0) / MIB;
  });
  assert.deepEqual(sizes, [0, 0, 8, 8, 4, 2, 2, 8]);
});
