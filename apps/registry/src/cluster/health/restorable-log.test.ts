import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { createTempDir } from '../../testing/world.ts';
import { describeShortLog } from './restorable-log.ts';

const GIB = 2 ** 30;
const DAY_MS = 86_400_000;

test('warns if the next file that a full disk would cost is newer than the oldest backup', async (t) => {
  for (const [ageDays, freeGib, keys, warns] of [
    [3, 1.9, {}, true],
    [3, 2.1, {}, false],
    [40, 1.9, {}, false],
    [40, 1.9, { backup: { keep: 90, intervalMs: DAY_MS } }, true],
  ] as const) {
    const file = join(await createTempDir(t), 'audit');
    writeFileSync(`${file}.${Date.now() - ageDays * DAY_MS}`, '');
    const disk = { freeBytes: freeGib * GIB, totalBytes: 100 * GIB };
    const warning = await describeShortLog({ audit: { file, required: false }, ...keys }, () => disk);
    assert.equal(warning !== undefined, warns, `${ageDays} days, ${freeGib} GiB`);
  }
});
