import assert from 'node:assert/strict';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';

import { makeFixture, REPOSITORY } from '../testing/fixture.ts';
import { CHECKS } from './catalogue.ts';
import { lintProject } from './lint.ts';

/** Returns the named check's output for a workspace with one extra file, using this repository's settings. */
async function reportOn(t: TestContext, name: string, file: string, content: string): Promise<string> {
  const root = makeFixture(t, {
    'tsconfig.json': JSON.stringify({ compilerOptions: { strict: true, types: [] }, include: ['libs'] }),
    [file]: content,
  });
  for (const settings of ['.oxlintrc.json', '.oxfmtrc.json'])
    copyFileSync(join(REPOSITORY, settings), join(root, settings));
  const outcome = await (name === 'lint'
    ? lintProject(root, 'libs')
    : CHECKS.find((check) => check.name === name)?.run(root));
  return outcome?.kind === 'failed' ? outcome.output : '';
}

const FORBIDDEN: readonly (readonly [rule: string, content: string])[] = [
  ['no-floating-promises', 'async function work() {}\nexport function start() {\n  work();\n}\n'],
  ['no-explicit-any', 'export const size = (value: any) => value as number;\n'],
  ['no-non-null-assertion', 'export const first = (list: number[]) => list[0]!.toFixed();\n'],
  [
    'switch-exhaustiveness-check',
    "export function of(kind: 'a' | 'b') {\n  switch (kind) {\n    case 'a':\n      return 1;\n  }\n}\n",
  ],
  ['consistent-type-imports', "import { Size } from './size.ts';\nexport const size: Size = 1;\n"],
  ['max-lines-per-function', `export function long() {\n${'  Math.abs(1);\n'.repeat(71)}}\n`],
];

for (const [rule, content] of FORBIDDEN) {
  test(`lint reports ${rule}`, async (t) => {
    const output = await reportOn(t, 'lint', 'libs/core/link/src/dial.ts', content);
    assert.match(output, new RegExp(`^libs/core/link/src/dial\\.ts:\\d+:\\d+: .*${rule}`, 'm'));
  });
}

test('format reports a file that oxfmt would change', async (t) => {
  const output = await reportOn(t, 'format', 'libs/core/link/src/dial.ts', 'export const dial = "double";\n');
  assert.match(output, /^libs\/core\/link\/src\/dial\.ts$/m);
});

test('every check has a unique name', () => {
  const names = CHECKS.map((check) => check.name);
  assert.deepEqual([...new Set(names)], names);
});
