// @test-alone: it measures the memory or the descriptors of its process.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import * as z from 'zod';

test('without file descriptors, dials, lookups and reads report the limit and the remedy', () => {
  const program = fileURLToPath(new URL('../testing/without-descriptors.ts', import.meta.url));
  const output = execFileSync('prlimit', ['--nofile=200', process.execPath, program], { encoding: 'utf8' });
  const results = z.record(z.string(), z.string()).parse(JSON.parse(output));
  assert.equal(Object.keys(results).length, 5);
  for (const [name, result] of Object.entries(results)) {
    assert.match(
      result,
      /is out of file descriptors \(EMFILE, limit 200\); raise the hard limit/,
      `${name}: ${result}`,
    );
    if (name.startsWith('node')) assert.match(result, /^overloaded: the agent /);
  }
});
