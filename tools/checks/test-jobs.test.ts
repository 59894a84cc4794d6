import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';

import { makeFixture, REPOSITORY } from '../testing/fixture.ts';
import { testJobs } from './test-jobs.ts';

const [CI, NIGHTLY] = ['.github/workflows/ci.yml', '.github/workflows/nightly.yml'];
const read = (file: string): string => readFileSync(join(REPOSITORY, file), 'utf8');
const VALID = {
  [CI]: read(CI),
  [NIGHTLY]: read(NIGHTLY),
  'apps/e2e/src/a.extended.test.ts': '',
  'apps/e2e/src/b.extended.test.ts': '',
  'apps/e2e/src/c.long.test.ts': '',
};

async function findOrphans(t: TestContext, changes: Record<string, string>): Promise<string[]> {
  const outcome = await testJobs.run(makeFixture(t, { ...VALID, ...changes }));
  return outcome.kind === 'failed' ? outcome.output.split('\n').map((line) => line.split(':')[0]) : [];
}

test('the workflows run every tier', async (t) => {
  assert.deepEqual(await findOrphans(t, {}), []);
});

test('reports a test that the runner does not find, by its place or its name', async (t) => {
  const files = [
    'libs/core/pool/src/fixtures/a.test.ts',
    'libs/core/pool/src/b.spec.ts',
    'libs/core/pool/src/c.test.tsx',
    'libs/core/pool/test/d.test.ts',
  ];
  const changes = {
    ...Object.fromEntries(files.map((file) => [file, ''])),
    'libs/core/pool/src/e-test.ts': "test('e', () => {});",
  };
  assert.deepEqual(await findOrphans(t, changes), Object.keys(changes).sort());
});

test('reports the files of a shard that the matrix omits', async (t) => {
  const orphans = await findOrphans(t, { [NIGHTLY]: read(NIGHTLY).replace(/ 2\/\d+,/, '') });
  assert.deepEqual(orphans, ['apps/e2e/src/b.extended.test.ts']);
  assert.ok((await findOrphans(t, { [CI]: read(CI).replace(/1\/\d+, /, '') })).includes('apps/e2e/src/c.long.test.ts'));
});

test('a workflow that only starts by hand does not count', async (t) => {
  const orphans = await findOrphans(t, { [NIGHTLY]: read(NIGHTLY).replace(/ {2}schedule:\n.*\n/, '') });
  assert.deepEqual(orphans, ['apps/e2e/src/a.extended.test.ts', 'apps/e2e/src/b.extended.test.ts']);
});
