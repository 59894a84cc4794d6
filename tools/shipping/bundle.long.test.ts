import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

import { makeFixture } from '../testing/fixture.ts';
import { bundleProgram } from './bundle.ts';

test('a CommonJS package that is imported on demand has the same exports as in Node.js', async (t) => {
  const root = makeFixture(t, {
    'greeter.cjs': "exports.greet = () => 'hello';\n",
    'main.mjs': "void import('./greeter.cjs').then((m) => console.log(m.greet(), m.default.greet()));\n",
  });
  const output = join(root, 'bundle');
  mkdirSync(output);
  writeFileSync(join(output, 'package.json'), '{}');
  for (const [name, text] of await bundleProgram(root, 'main.mjs')) writeFileSync(join(output, name), text);
  for (const program of [join(root, 'main.mjs'), join(output, 'main.js')]) {
    assert.equal(execFileSync(process.execPath, [program], { encoding: 'utf8' }), 'hello hello\n');
  }
});
