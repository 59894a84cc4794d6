/** Runs the bundled tests for one mutant, and exits at the first failure. */
import { writeSync } from 'node:fs';
import { enableCompileCache } from 'node:module';
import { afterEach } from 'node:test';
import { pathToFileURL } from 'node:url';

afterEach((test) => {
  if (!('passed' in test) || test.passed) return;
  writeSync(1, `not ok - ${test.name}\n`);
  process.exit(1);
});
enableCompileCache('compile-cache');
await import(pathToFileURL('tests.mjs').href);
