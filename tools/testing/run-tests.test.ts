import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test, type TestContext } from 'node:test';

import { WAIT_MS } from '@xylem/testkit/deadlines';

import { NOT_RUN } from './file-report.ts';
import { makeFixture } from './fixture.ts';
import { assertExtendedTestsPassed } from './passed-commits.ts';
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

function runIn(root: string, patterns: readonly string[] = [], shuffle?: string) {
  return runProgram(
    root,
    `import { runTests } from ${JSON.stringify(RUNNER)};
    import { isSuccess, summaryLines } from ${JSON.stringify(join(import.meta.dirname, 'summary.ts'))};
    const outcome = await runTests(${JSON.stringify(root)}, 'all', ${JSON.stringify({ patterns, shuffle })});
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

test('property tests try the same cases on every run, and others in a shuffled run', (t) => {
  const root = makeTests(t, {
    'libs/core/pool/src/size.test.ts':
      "import * as fc from 'fast-check';\ntest(`cases ${await fc.sample(fc.nat(), 20)}`, () => {});",
  });
  const [first, second, shuffled] = [undefined, undefined, 'another seed'].map(
    (shuffle) => /cases [\d,]+/.exec(runIn(root, [], shuffle).output)[0],
  );
  assert.equal(second, first);
  assert.notEqual(shuffled, first);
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
    const options = { root: ${JSON.stringify(root)}, signal: new AbortController().signal };
    options.onFile = ({ file, failures }) => console.log(file + ' failed ' + failures.length);
    for await (const event of runPhases([{ name: 'unit', files, concurrency: 1, deadlines: { testMs: 10_000, fileMs: 5_000 } }], options)) {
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

test('a failure ends a file whose tests share a deployment, and no other file', (t) => {
  const tests = `test('first', () => {}); describe('steps', () => { test('second', () => assert.fail('broken'));
    test('third', () => console.log('ran third')); }); test('fourth', () => {}); test.after(() => console.log('closed'));`;
  const root = makeTests(t, {
    'apps/e2e/src/own.test.ts': tests,
    'apps/e2e/src/shared.test.ts': `const { before } = test;\nbefore(() => {});\n${tests}`,
  });
  const { status, lines, output } = runIn(root, ['apps/e2e']);
  assert.equal(status, 1);
  assert.deepEqual(output.match(/^(ran third|closed)$/gm)?.sort(), ['closed', 'closed', 'ran third']);
  assert.deepEqual(lines.slice(lines.indexOf('Skipped tests:') + 1), [
    `  apps/e2e/src/shared.test.ts: third: ${NOT_RUN}`,
    `  apps/e2e/src/shared.test.ts: fourth: ${NOT_RUN}`,
    'Failed tests, shown in full above:',
    '  apps/e2e/src/own.test.ts: second: broken',
    '  apps/e2e/src/shared.test.ts: second: broken',
    'FAILED: 4 passed, 2 failed, 2 skipped',
  ]);
});

test('a file fails if a pending test keeps later ones from running', (t) => {
  const body = `const { before } = test;\nbefore(() => {});
    test('a', () => {}); test.todo('b', () => assert.fail()); test('c', () => {});`;
  const { status, output } = runIn(makeTests(t, { 'apps/e2e/src/shared.test.ts': body }), ['apps/e2e']);
  assert.equal(status, 1, output);
});

test('no more deployments run at once than there are cores', (t) => {
  const body = (count: number) => `// @test-deployments: ${count}
    import fs from 'node:fs';
    test('t', async () => {
      fs.appendFileSync('log', '${count} ');
      await new Promise((resolve) => setTimeout(resolve, 300));
      fs.appendFileSync('log', '-${count} ');
    });`;
  const root = makeTests(t, Object.fromEntries([1, 1, 2, 1].map((n, i) => [`apps/e2e/${i}.test.ts`, body(n)])));
  runProgram(
    root,
    `import { runPhases } from ${JSON.stringify(join(import.meta.dirname, 'run-files.ts'))};
    const options = { root: import.meta.dirname, signal: new AbortController().signal, onFile: () => {} };
    await runPhases([${JSON.stringify(planTests(root, [], 2, 'all').at(-1))}], options).toArray();`,
  );
  let running = 0;
  const counts = readFileSync(join(root, 'log'), 'utf8')
    .trim()
    .split(' ')
    .map((change) => (running += Number(change)));
  assert.deepEqual([counts.length, Math.max(...counts)], [8, 2]);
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
  const [short, long] = ['apps/e2e/src/tunnels/discovery.test.ts', 'apps/e2e/src/compatibility/old.long.test.ts'];
  const root = makeTests(t, { [short]: '', [long]: '', 'apps/e2e/src/compatibility/old.extended.test.ts': '' });
  const filesFor = (suite: Suite, ...patterns: readonly string[]) => planTests(root, patterns, 2, suite).at(-1)?.files;
  assert.deepEqual(filesFor('standard'), [short]);
  assert.deepEqual(filesFor('all'), [long, short]);
  assert.deepEqual(filesFor('standard', 'compatibility'), [long]);
});

test('the shards of a suite divide its files between them', (t) => {
  const [a, b, c] = ['apps/e2e/a', 'libs/core/link/src/b', 'tools/c'].map((name) => `${name}.extended.test.ts`);
  const root = makeTests(t, { [a]: '', [b]: '', [c]: '' });
  const filesOf = (shard: string) => planTests(root, [], 2, 'extended', parseShard(shard))[0]?.files;
  assert.deepEqual([filesOf('1/2'), filesOf('2/2')], [[a, c], [b]]);
  for (const text of ['', '2', '0/2', '3/2', '1/0', '1/2/3']) assert.equal(parseShard(text), undefined, text);
});

/** Runs files in one batch, in the given order, and returns their reports by name. */
function runAsBatch(t: TestContext, bodies: Readonly<Record<string, string>>, fileMs = WAIT_MS) {
  const root = makeTests(t, Object.fromEntries(Object.entries(bodies).map(([name, body]) => [`${name}.mjs`, body])));
  const phase = {
    files: Object.keys(bodies).map((name) => `${name}.mjs`),
    concurrency: 1,
    shares: 'processes',
    deadlines: { testMs: WAIT_MS, fileMs },
  };
  const { status, output } = runProgram(
    root,
    `import { spec } from 'node:test/reporters';
    import { runPhases } from ${JSON.stringify(join(import.meta.dirname, 'run-files.ts'))};
    const reports = {};
    const onFile = (report) => (reports[report.file.slice(0, -4)] = report);
    const options = { root: import.meta.dirname, signal: new AbortController().signal, onFile };
    await runPhases([${JSON.stringify(phase)}], options).compose(new spec()).toArray();
    console.log(JSON.stringify(reports));`,
  );
  assert.equal(status, 0, output);
  return JSON.parse(output);
}

const PASSES = "test('passes', () => {});";

test('files share a process but not their hooks or results, unless one asks to be alone', (t) => {
  const { first, second, alone } = runAsBatch(t, {
    first: `globalThis.calls = 0; test.beforeEach(() => calls++); test.after(() => (calls += 10)); ${PASSES}`,
    alone: "// @test-alone: it sets a variable\nprocess.env.LEFT = 1; test('a', () => assert.ok(!globalThis.calls));",
    second: "describe('s', () => { test('b', () => assert.equal(calls, 11)); test.skip('c'); });",
  });
  assert.partialDeepStrictEqual(first.counts, { tests: 1, passed: 1, suites: 0 });
  assert.partialDeepStrictEqual(second.counts, { tests: 2, passed: 1, skipped: 1, suites: 1 });
  assert.partialDeepStrictEqual(alone.counts, { tests: 1, passed: 1 });
  assert.deepEqual([second.ranAfter, alone.ranAfter], [['first.mjs'], []]);
});

test('a file that breaks its batch is named, and the later files still run', (t) => {
  const faults = {
    state: [
      `process.env.LEFT = 1; Date.now = () => 0; ${PASSES}`,
      /changed: Date.now, process.env.LEFT\..*@test-alone/,
    ],
    spawn: [`process.getBuiltinModule('child_process').spawn('true'); ${PASSES}`, /starts a process.*@test-starts/],
    sync: [`process.getBuiltinModule('child_process').execSync('true'); ${PASSES}`, /starts a process.*@test-starts/],
    load: [`${PASSES} throw new Error('cannot load');`, /cannot load/],
    hook: [`test.after(() => assert.fail('cannot clean up')); ${PASSES}`, /cannot clean up/],
    suite: ["describe('s', () => assert.fail('cannot declare'));", /cannot declare/],
    late: ["test('t', () => void setTimeout(() => assert.fail(), 50));", /test failed/],
    crash: ['process.exit(3);', /test failed/],
    exit: ["test('t', () => process.exit(0));", /exited before its tests had finished/],
    alone: ["// @test-alone: it exits\ntest('t', () => process.exit(0));", /exited before its tests had finished/],
    nested: [
      `describe('s', () => { ${PASSES} test('t', () => new Promise(() => setTimeout(process.exit, 200, 3))); });`,
      /test failed/,
    ],
  };
  const clean = "test('clean', () => assert.equal(process.env.LEFT, undefined));";
  const pairs = Object.entries(faults).flatMap(([name, [body]]) => [
    [`before-${name}`, clean],
    [name, body],
  ]);
  const reports = runAsBatch(t, Object.fromEntries(pairs));
  for (const [name, [, reason]] of Object.entries(faults)) {
    assert.partialDeepStrictEqual(reports[`before-${name}`].counts, { tests: 1, passed: 1 }, name);
    assert.equal(reports[name].counts.failed, 1, name);
    assert.match(reports[name].failures.at(-1).reason, reason);
  }
});

test('a file that leaves a handle open in a batch is named', (t) => {
  const { leaks, next } = runAsBatch(t, { leaks: `setInterval(() => {}, 1_000); ${PASSES}`, next: PASSES }, 15_000);
  assert.match(leaks.failures[0].reason, /a handle was left open/);
  assert.deepEqual([next.counts.passed, next.failures, next.ranAfter], [1, [], []]);
});

test('a handle that closes by itself ends the batch without failing the file', (t) => {
  const { slow, next } = runAsBatch(t, {
    // The runner's notice is the first thing that the process logs.
    slow: `const timer = setInterval(() => {}, 1_000); console.log = () => clearInterval(timer); ${PASSES}`,
    next: PASSES,
  });
  assert.deepEqual([slow.failures, next.counts.passed, next.ranAfter], [[], 1, []]);
});

test('CI runs npm test and then the other files, each once, and judges them together', (t) => {
  const body = (name: string) => `test('${name}', () => console.log('ran ${name} in', process.env.STAGE ?? 'rest'));`;
  const root = makeTests(t, {
    'libs/core/pool/src/size.test.ts': `${body('table')} test('fails', () => assert.fail()); describe.skip('etcd');`,
    'libs/core/link/src/link.test.ts': `// @test-starts: a program\n${body('program')}`,
    'apps/e2e/src/whole.long.test.ts': body('long'),
  });
  writeFileSync(
    join(root, 'test.mjs'),
    `import { writeFileSync } from 'node:fs';
    import { runTests } from ${JSON.stringify(RUNNER)};
    writeFileSync(process.argv[3], JSON.stringify(await runTests(import.meta.dirname, 'standard', { patterns: [] })));`,
  );
  const runWith = (script: string) => {
    writeFileSync(join(root, 'package.json'), JSON.stringify({ type: 'module', scripts: { test: script } }));
    return runProgram(
      root,
      `import { runCiTests } from ${JSON.stringify(join(import.meta.dirname, 'ci-run.ts'))};
      import { summaryLines } from ${JSON.stringify(join(import.meta.dirname, 'summary.ts'))};
      console.log(summaryLines(await runCiTests(import.meta.dirname, { patterns: [] }, [])).join('\\n'));`,
    ).output;
  };
  const output = runWith('STAGE=npm node test.mjs');
  assert.deepEqual(output.match(/^ran .*/gm), ['ran table in npm', 'ran program in rest', 'ran long in rest']);
  assert.match(output, /allowed-skips\.ts: "etcd"\nFAILED: 3 passed, 1 failed, 1 skipped\n/);
  assert.match(runWith('true'), /npm test ended unexpectedly with status 0.*\nFAILED/);
});

test('the extended tests continue after an interruption, and count for a release once all have passed', (t) => {
  const body = (name: string) => `import fs from 'node:fs';
    test('${name}', async (t) => {
      fs.appendFileSync('.git/ran', '${name}');
      const action = JSON.parse(fs.readFileSync('.git/actions')).${name};
      if (action === 'kill') process.kill(process.ppid, 'SIGKILL');
      if (action === 'skip') t.skip();
      assert.notEqual(action, 'fail');
    });`;
  const root = makeTests(
    t,
    Object.fromEntries(['a', 'b', 'c'].map((name) => [`tools/${name}.extended.test.ts`, body(name)])),
  );
  const shell = (script: string) => execFileSync('sh', ['-ec', script], { cwd: root, encoding: 'utf8' });
  const commit = 'git add -A; git -c user.name=test -c user.email=test@example.com commit -qm change';
  shell(`git init -q; echo program.mjs > .gitignore; ${commit}`);
  const runWith = (actions: object, patterns: string[] = []) => {
    writeFileSync(join(root, '.git/actions'), JSON.stringify(actions));
    runProgram(
      root,
      `import { runExtendedTests } from ${JSON.stringify(join(import.meta.dirname, 'extended-run.ts'))};
      await runExtendedTests(import.meta.dirname, ${JSON.stringify({ patterns })});`,
    );
    return shell('cat .git/ran; rm .git/ran');
  };
  assert.equal(runWith({ b: 'kill' }), 'ab');
  assert.equal(runWith({ c: 'skip' }), 'bc');
  assert.equal(runWith({ a: 'fail' }, ['tools/a']), 'a');
  shell('touch changed');
  assert.equal(runWith({}), 'abc', 'a changed working tree used the results of its commit');
  shell(commit);
  assert.equal(runWith({ a: 'skip', b: 'kill' }), 'ab', 'another commit used the results');
  shell('git checkout -q HEAD~');
  assert.throws(() => assertExtendedTestsPassed(root), /have not passed/);
  assert.equal(runWith({}), 'ac');
  assertExtendedTestsPassed(root);
  assert.equal(runWith({ a: 'fail' }, ['tools/a']), 'a');
  assert.throws(() => assertExtendedTestsPassed(root), /have not passed/);
});
