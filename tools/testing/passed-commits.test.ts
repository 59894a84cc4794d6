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
  shell(base, `git init -q origin; cd origin; mkdir .github; touch .github/ci.yml; git add .; ${COMMIT}`);
  shell(base, 'git clone origin runner; git clone origin maintainer');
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
  const [origin, runner, maintainer] = makeClones(t);
  const { record } = parse(readFileSync(join(REPOSITORY, '.github/workflows/nightly.yml'), 'utf8')).jobs;
  assert.deepEqual([record.needs, record.if], ['extended', undefined]);
  assert.throws(() => assertExtendedTestsPassed(maintainer), REFUSAL);
  // GitHub can refuse the job's token a commit that contains workflows.
  const hook = '#!/bin/sh\ntest -z "$(git ls-tree "$3" .github)"\n';
  writeFileSync(join(origin, '.git/hooks/update'), hook, { mode: 0o755 });
  for (const night of ['2027-01-01T03:00:00', '2027-01-02T03:00:00'])
    shell(runner, `export GIT_AUTHOR_DATE=${night} GITHUB_SHA=${findCleanCommit(runner)}; ${record.steps.at(-1).run}`);
  assertExtendedTestsPassed(maintainer);
});
