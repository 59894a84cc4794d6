import assert from 'node:assert/strict';
import { copyFileSync, mkdtempDisposableSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';

import { makeDiscoveryPackage } from './discovery-package.ts';
import { run } from './run.ts';

const root = join(import.meta.dirname, '..', '..');

test('the library installs in an empty folder, has types, and runs its example', async () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'xylem-library-user-'));
  const [directory, installed] = [folder.path, join(folder.path, 'node_modules', 'xylem-discovery')];
  const tarball = await makeDiscoveryPackage({ root, version: '1.2.3', directory });
  writeFileSync(join(directory, 'package.json'), '{}');
  run(['npm', 'install', '--offline', '--no-audit', tarball], 'npm', directory);
  assert.deepEqual(readdirSync(join(directory, 'node_modules')), ['.package-lock.json', 'xylem-discovery']);
  // The package has no notices, so it must bundle no third-party code.
  assert.doesNotMatch(readFileSync(join(installed, 'index.js'), 'utf8'), /^import |^\/\/ .*node_modules/m);

  copyFileSync(join(installed, 'example.ts'), join(directory, 'example.mts'));
  const output = run([process.execPath, 'example.mts'], 'nodejs', directory);
  assert.match(
    output,
    /^claimed p1, p2, p3 with 3 dials\nclaimed p1, p2, p3, p4 with 4 dials\nclaimed p1, p2, p3 with \d+ dials\n$/,
  );

  const tsc = [process.execPath, join(root, 'node_modules', 'typescript', 'lib', 'tsc.js'), '--noEmit', '--strict'];
  const node = ['--module', 'nodenext', '--typeRoots', join(root, 'node_modules', '@types'), '--types', 'node'];
  assert.equal(run([...tsc, ...node, 'example.mts'], 'nodejs', directory), '');
});
