import assert from 'node:assert/strict';
import { test } from 'node:test';

import { makeFixture } from '../testing/fixture.ts';
import { typecheckProjects } from './typecheck.ts';

const PURE = JSON.stringify({ compilerOptions: { types: [], lib: ['ES2022'] }, include: ['src'] });
const WITH_NODE = JSON.stringify({ include: ['src'] });
const NOTHING = 'export {};\n';
/** The fixture's sources import packages that are not installed. */
const CONFIGS = {
  'libs/core/pool/src/index.ts': NOTHING,
  'libs/core/pool/src/size.test.ts': NOTHING,
  'libs/core/link/src/index.ts': NOTHING,
  'apps/agent/src/main.ts': NOTHING,
  'libs/core/pool/tsconfig.json': PURE,
  'libs/core/link/tsconfig.json': WITH_NODE,
  'libs/core/other/tsconfig.json': WITH_NODE,
  'apps/agent/tsconfig.json': WITH_NODE,
};

test('accepts a project whose files are all compiled', async (t) => {
  assert.equal((await typecheckProjects(makeFixture(t, CONFIGS), ['libs/core/pool'])).kind, 'passed');
});

test('does not type-check test files', async (t) => {
  const root = makeFixture(t, {
    ...CONFIGS,
    'libs/core/pool/src/size.test.ts': "export const size: number = 'one';\n",
  });
  assert.equal((await typecheckProjects(root, ['libs/core/pool'])).kind, 'passed');
});

test('reports a file that no tsconfig includes', async (t) => {
  const root = makeFixture(t, { ...CONFIGS, 'apps/agent/e2e/whole.ts': NOTHING });
  assert.deepEqual(await typecheckProjects(root, ['apps/agent']), {
    kind: 'failed',
    output: 'apps/agent/e2e/whole.ts: no tsconfig of apps/agent includes it',
  });
});

test('reports a compiler error once, with its path in the repository', async (t) => {
  const root = makeFixture(t, { ...CONFIGS, 'libs/core/pool/src/size.ts': "export const size: number = 'one';\n" });
  const outcome = await typecheckProjects(root, ['libs/core/pool']);
  assert.equal(outcome.kind, 'failed');
  assert.match(outcome.output, /^libs\/core\/pool\/src\/size\.ts:1: error TS2322: .*$/);
});

test('compiles each of several projects with its own options', async (t) => {
  const source = 'export const last = [1].toSorted();\n';
  const root = makeFixture(t, {
    ...CONFIGS,
    'libs/core/link/tsconfig.json': PURE.replace('ES2022', 'ES2024'),
    'libs/core/link/src/index.ts': source,
    'libs/core/pool/src/index.ts': source,
  });
  const { output } = await typecheckProjects(root, ['libs/core/link', 'libs/core/pool']);
  assert.match(output, /^libs\/core\/pool\/src\/index\.ts:1: error TS2550: .*$/);
});
