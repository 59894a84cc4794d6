import assert from 'node:assert/strict';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { test } from 'node:test';

import { missingTools, withServerPaths, formatInstallHint } from './host-tools.ts';

const etcd = ['etcd'];

test('finds a tool in the search path only if it is executable', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-tools-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const path = ['/nowhere', directory].join(delimiter);
  assert.deepEqual(missingTools(path, etcd), etcd);
  writeFileSync(join(directory, 'etcd'), '');
  chmodSync(join(directory, 'etcd'), 0o644);
  assert.deepEqual(missingTools(path, etcd), etcd);
  chmodSync(join(directory, 'etcd'), 0o755);
  assert.deepEqual(missingTools(path, etcd), []);
});

test("searches the system directories after the user's PATH", () => {
  const directory = dirname(process.execPath);
  const directories = withServerPaths([directory, '/usr/bin'].join(delimiter)).split(delimiter);
  assert.equal(directories[0], directory);
  assert.ok(directories.includes('/usr/sbin'));
  assert.equal(directories.filter((entry) => entry === '/usr/bin').length, 1);
});

test('names the missing tools and the command that installs them', () => {
  for (const [tools, platform, remedy] of [
    [['etcd', 'git'], 'linux', 'run: sudo apt-get install --no-install-recommends etcd-server git'],
    [['etcd', 'etcdctl'], 'darwin', 'run: brew install etcd'],
    [['etcd', 'chromium'], 'darwin', 'run the tests on Debian'],
  ] as const)
    assert.equal(formatInstallHint(tools, platform), `Cannot find ${tools.join(', ')}. Add them to PATH, or ${remedy}`);
});
