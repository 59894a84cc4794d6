import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { VERSION } from '@xylem/service/version';
import { readReleases } from '@xylem/testkit/releases';
import { assertNewerVersion } from './release-order.ts';

const ROOT = join(import.meta.dirname, '..', '..');
const read = (file: string): string => readFileSync(join(ROOT, file), 'utf8');

test('a release must be newer than all earlier ones, tagged or not', () => {
  const releases = [{ name: '0.3' }, { name: '0.9.1' }];
  for (const version of ['0.1.0', '0.3.0', '0.9.1'])
    assert.throws(() => assertNewerVersion(version, releases), /not newer than release 0\.9\.1/);
  for (const version of ['0.9.2', '0.10.0']) assertNewerVersion(version, releases);
});

test('the program, the package and the charts have one version, which no earlier release had', () => {
  assert.equal(JSON.parse(read('package.json')).version, VERSION);
  for (const chart of globSync('deploy/charts/*/Chart.yaml', { cwd: ROOT }))
    assert.ok(read(chart).includes(`\nversion: ${VERSION}\nappVersion: ${VERSION}\n`), chart);
  assertNewerVersion(
    VERSION,
    readReleases().filter(({ name }) => name !== VERSION),
  );
});

test('the changelog has a section for every release', () => {
  for (const { name } of readReleases()) assert.ok(read('CHANGELOG.md').includes(`\n## ${name}, `), name);
});
