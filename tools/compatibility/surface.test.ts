import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

import { readReleases } from '@xylem/testkit/releases';

import { REPOSITORY } from '../testing/fixture.ts';
import { findUnannouncedRemovals, parseSnapshot, selectDocumented, SNAPSHOT_FILE } from './snapshot.ts';
import { currentSurface } from './surface.ts';

const read = (file: string): string => readFileSync(join(REPOSITORY, file), 'utf8');
const released = parseSnapshot(read(SNAPSHOT_FILE));

test('the snapshot is that of the latest release', () => {
  const remedy = "in a checkout of that release's code, run: node tools/compatibility/write-snapshot.ts";
  assert.equal(released.name, readReleases().at(-1)?.name, remedy);
});

test("each name in the latest release's manual still exists, or the changelog lists it as removed", () => {
  assert.deepEqual(
    findUnannouncedRemovals(released, currentSurface(REPOSITORY), read('CHANGELOG.md')),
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

const MANUAL = new Map([
  [
    'docs/reference/cli.md',
    '## Shared options\n`--root <address>`\n## xylem ls\n  --json\nAlso takes [options](#shared-options).\n## xylem up\n',
  ],
  ['docs/use.md', 'Run `xylem up --quiet`, and set XYLEM_A.\n`xylem_a` counts.\n`old.key` is deprecated.'],
  ['docs/reference/compatibility.md', '`xylem agent` and XYLEM_B'],
]);

for (const [entry, isShown] of [
  ['command xylem ls', true],
  ['command xylem agent', false],
  ['flag xylem ls --json', true],
  ['flag xylem ls --root', true],
  ['flag xylem up --quiet', true],
  ['flag xylem up --json', false],
  ['flag xylem up --root', false],
  ['variable XYLEM_A', true],
  ['variable XYLEM_B', false],
  ['metric xylem_a label site', true],
  ['key registry old.key', false],
] as const)
  test(`the manual ${isShown ? 'shows' : 'does not show'} ${entry} as current`, () => {
    assert.equal(selectDocumented([entry], MANUAL).includes(entry), isShown);
  });
