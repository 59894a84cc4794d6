import assert from 'node:assert/strict';
import { test } from 'node:test';

import { SUPPORT_WINDOW } from '@xylem/base';

import { findOldReleaseProblems } from './old-releases.ts';

const SOURCE = 'apps/cli/src/main.ts';

for (const [text, isFound] of [
  ['// Release 0.3 omits it.', true],
  ['// Registries up to 0.5 ignore it.', true],
  ['// Agents of 0.6 stop polling.', true],
  ['// A 0.2 registry lacks the path.', true],
  ['// Unsigned recordings were made before 0.5.', true],
  ["throw new Error('the agent is older than 0.5');", true],
  ["if (compareVersions(version, '0.5.0') < 0) return;", true],
  ['/**\n * The helper of release\n * 0.3 refuses it.\n */', true],
  ['// Registries of release 0.7 drop it.', true],
  [`// Agents of ${SUPPORT_WINDOW.agents} omit it.`, false],
  [`// Registries of ${SUPPORT_WINDOW.servers} omit it.`, false],
  ['// Release 0.10 adds it.', false],
  ['// Listens on 127.0.0.1, 0.0.0.0 or a host in 0.1.2.0/24 or in 10.0.1.0.', false],
  ["const unknown = ['0.0.0', '0.1', 0.5 * share];", false],
  ['// It answers in 0.1 ms, or in 0.5 to 3 s, with a share of 0.3.', false],
  ["const script = 'until true; do sleep 0.1; done';", false],
  ['// libnotify rejects it before 0.6.10, and so does libfoo 0.4.', false],
  ['// Servers before OpenSSH 7.5 use TLS 1.2.', false],
] as const)
  test(`${isFound ? 'finds' : 'accepts'} ${JSON.stringify(text)}`, () => {
    assert.equal(findOldReleaseProblems(SOURCE, text).length, Number(isFound));
  });

for (const [file, lines] of [
  [SOURCE, [2]],
  ['proto/xylem/admin/v1/admin.proto', [2]],
  ['apps/registry/src/store/migration/migrate.ts', []],
  ['apps/registry/src/store/record-migration/run.ts', [2]],
  ['libs/core/wire/src/gen/admin.ts', []],
  ['apps/cli/src/main.test.ts', []],
  ['CHANGELOG.md', []],
  ['libs/core/base/src/compat/names.test.ts', [undefined]],
] as const)
  test(`${lines.length === 0 ? 'exempts' : 'reports'} ${file}`, () => {
    assert.deepEqual(
      findOldReleaseProblems(file, '\n// Release 0.3 omits it.').map(({ line }) => line),
      lines,
    );
  });
