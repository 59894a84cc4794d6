import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { TestContext } from 'node:test';

export const REPOSITORY = dirname(dirname(import.meta.dirname));

/** A small workspace that passes the checks, for a test to break in one place. */
const VALID_WORKSPACE: Readonly<Record<string, string>> = {
  'package.json': JSON.stringify({
    name: 'fixture',
    workspaces: ['libs/*/*', 'apps/*'],
    devDependencies: { 'fast-check': '*' },
  }),
  '.gitignore': 'node_modules\n',
  'docs/internals/architecture.md':
    '| `libs/core/pool` |\n| `libs/core/link` |\n| `libs/core/other` |\n| `apps/agent` |\n',
  'libs/core/pool/package.json': manifest('pool'),
  'libs/core/pool/src/index.ts': "export { size } from './size.ts';\n",
  'libs/core/pool/src/size.ts': 'export const size = 1;\n',
  'libs/core/pool/src/size.test.ts': "import * as fc from 'fast-check';\nimport 'node:test';\nfc.assert;\n",
  'libs/core/link/package.json': manifest('link', ['@fixture/pool', 'ws']),
  'libs/core/link/src/index.ts':
    "import 'node:net';\nimport 'ws';\nexport { size as linkSize } from '@fixture/pool';\nexport const link = 1;\n",
  'libs/core/other/package.json': manifest('other'),
  'libs/core/other/src/index.ts': 'export const other = 1;\n',
  'apps/agent/package.json': manifest('agent', ['@fixture/link'], 'process'),
  'apps/agent/src/main.ts': "import { link } from '@fixture/link';\nlink.toFixed();\n",
};

/** Returns the package.json text for a fixture project. */
export function manifest(name: string, dependencies: readonly string[] = [], layer = 'core'): string {
  return JSON.stringify({
    name: `@fixture/${name}`,
    version: '0.0.0',
    type: 'module',
    exports: { '.': './src/index.ts' },
    dependencies: Object.fromEntries(dependencies.map((dependency) => [dependency, '*'])),
    nx: { tags: [`layer:${layer}`] },
  });
}

/** Writes the valid workspace plus `changes` to a directory that is removed after the test, and returns its path. */
export function makeFixture(t: TestContext, changes: Readonly<Record<string, string>> = {}): string {
  const root = mkdtempSync(join(tmpdir(), 'xylem-fixture-'));
  t.after(() => rmSync(root, { recursive: true, force: true }));
  for (const [file, content] of Object.entries({ ...VALID_WORKSPACE, ...changes })) {
    mkdirSync(dirname(join(root, file)), { recursive: true });
    writeFileSync(join(root, file), content);
  }
  symlinkSync(join(REPOSITORY, 'node_modules'), join(root, 'node_modules'));
  return root;
}
