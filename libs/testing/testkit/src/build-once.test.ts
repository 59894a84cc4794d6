import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { buildOnce } from './build-once.ts';

test('concurrent callers share one build, also after a build that was killed or failed', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-build-once-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'release');
  symlinkSync(String(spawnSync('true').pid), `${path}.lock`);
  await assert.rejects(
    buildOnce(path, () => Promise.reject(new Error('no network'))),
    /no network/,
  );
  await Promise.all([1, 2, 3].map(() => buildOnce(path, () => appendFile(path, 'built'))));
  assert.deepEqual([readFileSync(path, 'utf8'), readdirSync(directory)], ['built', ['release']]);
});
