import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test, type TestContext } from 'node:test';

import { makeFixture } from './fixture.ts';
import { parseShard, planTests, type Suite } from './test-files.ts';

const RUNNER = join(import.meta.dirname, 'run-tests.ts');

/** Runs a program in a separate process, because test runners cannot be nested. */
function runProgram(root: string, program: string) {
  const file = join(root, 'program.mjs');
  writeFileSync(file, program);
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
  const { status, stdout, stderr } = spawnSync(process.execPath, [file], { encoding: 'utf8', env });
  return { status, lines: stdout.trim().split('\n'), output: stdout + stderr };
}

function runIn(root: string, patterns: readonly string[] = []) {
  return runProgram(
    root,
    `import { runTests } from ${JSON.stringify(RUNNER)};
    import { isSuccess, summaryLines } from ${JSON.stringify(join(import.meta.dirname, 'summary.ts'))};
    const outcome = await runTests(${JSON.stringify(root)}, ${JSON.stringify(patterns)}, 'standard');
    console.log(summaryLines(outcome).join('\\n'));
    process.exit(isSuccess(outcome) ? 0 : 1);`,
  );
}

function makeTests(t: TestContext, files: Readonly<Record<string, string>>): string {
  const root = makeFixture(t, { 'libs/core/pool/src/size.test.ts': '' });
  for (const [file, body] of Object.entries(files)) {
    mkdirSync(dirname(join(root, file)), { recursive: true });
    writeFileSync(
      join(root, file),
      `import { describe, test } from 'node:test';\nimport assert from 'node:assert/strict';\n${body}\n`,
    );
  }
  return root;
}

test('runs end-to-end tests after unit tests and prints one summary for both', (t) => {
  const root = makeTests(t, {
    'apps/e2e/src/whole.test.ts': "test('goes end to end', () => {});",
    'libs/core/pool/src/size.test.ts': "test('has a size', () => {});\ntest('has no size', () => {});",
    'libs/core/link/src/link.test.ts': "test('links', (t) => t.skip('no cable'));",
    'libs/core/link/src/slow.extended.test.ts': "test('runs only in the extended suite', () => assert.fail());",
  });
  const { status, lines, output } = runIn(root);
  assert.equal(status, 0, output);
  assert.deepEqual(lines.slice(-3), [
    'Skipped tests:',
    '  libs/core/link/src/link.test.ts: links: no cable',
    'PASSED: 3 passed, 0 failed, 1 skipped',
  ]);
  assert.deepEqual(
    lines.filter((line) => line.includes('tests ')),
    ['ℹ tests 4'],
  );
  assert.ok(output.indexOf('has no size') < output.indexOf('goes end to end'), output);
});

test('counts failures, lists them at the end and exits with status 1', (t) => {
  const root = makeTests(t, {
    'libs/core/pool/src/size.test.ts':
      "describe('a pool', () => test('has a size', () => assert.equal(1, 2, 'too small')));",
    'libs/core/link/src/crash.test.ts': 'process.exit(3);',
  });
  const { status, lines, output } = runIn(root);
  assert.equal(status, 1);
  assert.match(output, /failing tests:[^]*has a size/);
  assert.deepEqual(lines.slice(lines.indexOf('Failed tests, shown in full above:')), [
    'Failed tests, shown in full above:',
    '  libs/core/link/src/crash.test.ts: test failed',
    '  libs/core/pool/src/size.test.ts: has a size: too small 1 !== 2',
    'FAILED: 0 passed, 2 failed, 0 skipped',
  ]);
});

test('aborts a file that leaks a handle and continues with the others', (t) => {
  const root = makeTests(t, {
    'libs/core/pool/src/size.test.ts': "test('has a size', () => {});\nsetInterval(() => {}, 1_000);",
    'libs/core/link/src/link.test.ts': "test('links', () => {});",
  });
  const { lines } = runProgram(
    root,
    `import { runPhases } from ${JSON.stringify(join(import.meta.dirname, 'run-files.ts'))};
    const files = ['libs/core/pool/src/size.test.ts', 'libs/core/link/src/link.test.ts'];
    const options = { root: ${JSON.stringify(root)}, testTimeoutMs: 10_000, signal: new AbortController().signal };
    options.onFile = ({ file, failures }) => console.log(file + ' failed ' + failures.length);
    for await (const event of runPhases([{ name: 'unit', files, concurrency: 1, fileDeadlineMs: 5_000 }], options)) {
      if (event.type === 'test:pass') console.log('pass ' + event.data.name);
      if (event.type === 'test:fail') console.log('fail ' + event.data.details.error.message);
    }`,
  );
  assert.deepEqual(lines, [
    'libs/core/pool/src/size.test.ts failed 1',
    'pass has a size',
    'fail All tests finished, but the process did not exit; a handle was left open.',
    'libs/core/link/src/link.test.ts failed 0',
    'pass links',
  ]);
});

test('reports that no file matches', (t) => {
  const { status, output } = runIn(makeTests(t, {}), ['nothing-like-it']);
  assert.equal(status, 1);
  assert.match(output, /^No test file matches "nothing-like-it"\.$/m);
});

test('accepts any part of a path as a pattern', (t) => {
  const root = makeTests(t, { 'apps/e2e/src/whole.test.ts': '', 'libs/core/link/src/link.test.ts': '' });
  const filesFor = (...patterns: readonly string[]) =>
    planTests(root, patterns, 2, 'standard').map((phase) => phase.files);
  assert.deepEqual(filesFor('libs/core/link', 'whole'), [
    ['libs/core/link/src/link.test.ts'],
    ['apps/e2e/src/whole.test.ts'],
  ]);
  assert.deepEqual(filesFor('libs/'), [['libs/core/link/src/link.test.ts', 'libs/core/pool/src/size.test.ts'], []]);
});

test('long tests run in CI, and otherwise only if a pattern names them', (t) => {
  const [short, long] = ['apps/e2e/src/a.test.ts', 'apps/e2e/src/compatibility/old.long.test.ts'];
  const root = makeTests(t, { [short]: '', [long]: '', 'apps/e2e/src/compatibility/old.extended.test.ts': '' });
  const filesFor = (suite: Suite, ...patterns: readonly string[]) => planTests(root, patterns, 2, suite).at(-1)?.files;
  assert.deepEqual(filesFor('standard'), [short]);
  assert.deepEqual(filesFor('all'), [short, long]);
  assert.deepEqual(filesFor('standard', 'compatibility'), [long]);
});

test('the shards of a suite divide its files between them', (t) => {
  const [a, b, c] = ['apps/e2e/a', 'libs/core/link/src/b', 'tools/c'].map((name) => `${name}.extended.test.ts`);
  const root = makeTests(t, { [a]: '', [b]: '', [c]: '' });
  const filesOf = (shard: string) => planTests(root, [], 2, 'extended', parseShard(shard))[0]?.files;
  assert.deepEqual([filesOf('1/2'), filesOf('2/2')], [[a, c], [b]]);
  for (const text of ['', '2', '0/2', '3/2', '1/0', '1/2/3']) assert.equal(parseShard(text), undefined, text);
});
