// @test-alone: it changes environment variables.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

import { makeFixture } from './fixture.ts';
import { precompile } from './precompile.ts';

test('caches all that a file needs without running it', (t) => {
  const source = "import { mkdirSync } from 'node:fs';\nmkdirSync(`${import.meta.dirname}/ran`);\n";
  const root = makeFixture(t, { 'first.mts': source });
  const cache = (process.env['NODE_COMPILE_CACHE'] = join(root, 'cache'));
  precompile(root, ['first.mts']);
  assert.equal(existsSync(join(root, 'ran')), false);

  const entries = readdirSync(cache, { recursive: true });
  execFileSync(process.execPath, [join(root, 'first.mts')]);
  assert.equal(existsSync(join(root, 'ran')), true);
  assert.deepEqual(readdirSync(cache, { recursive: true }), entries);
});
