// @test-starts: git, and Node.js to list its V8 flags
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

import { REPOSITORY } from '../testing/fixture.ts';

// V8 only prints a warning about a flag that it no longer has, so the tuning would be lost unnoticed.
test('V8 knows every flag that the sources set', () => {
  const known = execFileSync(process.execPath, ['--v8-options'], { encoding: 'utf8' });
  const files = execFileSync('git', ['grep', '-lz', String.raw`setFlagsFromString(`, '--', 'apps', 'libs'], {
    cwd: REPOSITORY,
    encoding: 'utf8',
  });
  const flags = files
    .split('\0')
    .filter((file) => file !== '')
    .flatMap((file) => [...readFileSync(join(REPOSITORY, file), 'utf8').matchAll(/['`]--(?:no-)?([a-z-]+)/g)])
    .map(([, name]) => name);
  assert.ok(flags.includes('heap-growing-percent'));
  const unknown = flags.filter((name) => !known.includes(`\n  --${name} `));
  assert.deepEqual(unknown, []);
});
