import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

import { readReleases } from '@xylem/testkit/releases';

import { REPOSITORY } from '../testing/fixture.ts';
import { findUnannouncedRemovals, readRetired, SNAPSHOT_FILE, splitSnapshotLines } from './snapshot.ts';
import { currentSurface } from './surface.ts';

const surface = currentSurface(REPOSITORY);
const read = (file: string): string => readFileSync(join(REPOSITORY, file), 'utf8');

test('the snapshot lists what exists today', () => {
  assert.deepEqual(splitSnapshotLines(read(SNAPSHOT_FILE)), surface, 'run `npm run generate`');
});

test('the changelog names every command, flag, key, variable, route, metric or event removed since the latest release', () => {
  const { name, ref } = readReleases().at(-1) ?? assert.fail('there is no release');
  const released = execFileSync('git', ['show', `${ref}:${SNAPSHOT_FILE}`], { cwd: REPOSITORY, encoding: 'utf8' });
  assert.deepEqual(
    findUnannouncedRemovals({ name, surface: splitSnapshotLines(released) }, surface, read('CHANGELOG.md')),
    [],
    'keep these, or name them with their upgrade step under "### Removed" in CHANGELOG.md',
  );
});

const COMMAND = ['command xylem old', 'command xylem old ls', 'flag xylem old ls --json'];

for (const [removed, text, isAccepted] of [
  [COMMAND, '### Removed\n\n- `xylem old`. Use `xylem new`.', true],
  [COMMAND, '### Removed\n\n- `xylem old ls`', false],
  [COMMAND, '### Removed\n\n- xylem old', false],
  [COMMAND, '### Removed\n\n- `x`\n\n### Changed\n\n- `xylem old`', false],
  [COMMAND, '## 0.9, 2027-02-01\n\n### Removed\n\n- `xylem old`', true],
  [COMMAND, '## 0.8, 2027-01-05\n\n### Removed\n\n- `xylem old`', false],
  [['command xylem older'], '### Removed\n\n- `xylem old`, `older`', false],
  [['flag xylem kept --all'], '### Removed\n\n- `xylem kept --all`', true],
  [['flag xylem kept --all'], '### Removed\n\n- `--all`', true],
  [['flag xylem kept --all'], '### Removed\n\n- `--any`. Use `xylem kept`.', false],
  [['key registry audit.old', 'variable registry XYLEM_AUDIT_OLD'], '### Removed\n\n- `audit.old`', false],
  [['key registry audit.old', 'variable XYLEM_OLD'], '### Removed\n\n- `audit.old`, `XYLEM_OLD`', true],
  [['metric xylem_old gauge', 'metric xylem_old label site'], '### Removed\n\n- `xylem_old`', true],
  [['json-route POST /v1/old'], '### Removed\n\n- `GET /v1/old`', false],
] as const)
  test(`${JSON.stringify(text)} ${isAccepted ? 'announces' : 'does not announce'} the removal of ${removed[0]}`, () => {
    const kept = ['command xylem kept'];
    const release = { name: '0.8', surface: [...kept, ...removed] };
    assert.equal(findUnannouncedRemovals(release, kept, `## Unreleased\n\n${text}\n`).length === 0, isAccepted);
  });

test('a retired name is not reused for something else', () => {
  const reused = Object.keys(readRetired(REPOSITORY)).filter((entry) => surface.includes(entry));
  assert.deepEqual(reused, []);
});
