import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { parse } from 'yaml';

import { REPOSITORY } from './fixture.ts';
import { assertExtendedTestsPassed, findCleanCommit, recordExtendedTestsPassed } from './passed-commits.ts';

const COMMIT = 'git -c user.name=test -c user.email=test@example.com commit -q --allow-empty -m change';
const REFUSAL = /have not passed on commit \w{8}\. .*npm run test:extended/;

const shell = (cwd: string, script: string) => execFileSync('sh', ['-ec', script], { cwd, stdio: 'pipe' });

/** Returns an origin with one commit, and two clones of it. */
function makeClones(t: TestContext): string[] {
  const base = mkdtempSync(join(tmpdir(), 'xylem-passed-'));
  t.after(() => rmSync(base, { recursive: true }));
  shell(base, `git init -q origin; (cd origin; ${COMMIT}); git clone origin runner; git clone origin maintainer`);
  return ['origin', 'runner', 'maintainer'].map((name) => join(base, name));
}

test('a local run vouches for its own commit only, and not for a changed working tree', (t) => {
  const [root] = makeClones(t);
  assert.throws(() => assertExtendedTestsPassed(root), REFUSAL);
  recordExtendedTestsPassed(root, findCleanCommit(root));
  assertExtendedTestsPassed(root);
  shell(root, COMMIT);
  assert.throws(() => assertExtendedTestsPassed(root), REFUSAL);
  writeFileSync(join(root, 'new.ts'), '');
  assert.equal(findCleanCommit(root), undefined);
});

test("the nightly workflow's last job lets another clone release the commit", (t) => {
  const [, runner, maintainer] = makeClones(t);
  const { record } = parse(readFileSync(join(REPOSITORY, '.github/workflows/nightly.yml'), 'utf8')).jobs;
  assert.deepEqual([record.needs, record.if], ['extended', undefined]);
  assert.throws(() => assertExtendedTestsPassed(maintainer), REFUSAL);
  shell(runner, `GITHUB_SHA=${findCleanCommit(runner)}; ${record.steps.at(-1).run}`);
  assertExtendedTestsPassed(maintainer);
});
