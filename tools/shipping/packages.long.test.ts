import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';

import { REPOSITORY } from '../testing/fixture.ts';
import { makeNpmPackage, makeSystemPackages } from './packages.ts';

const directory = mkdtempSync(join(tmpdir(), 'xylem-packages-'));
after(() => rmSync(directory, { recursive: true, force: true }));
const release = { root: REPOSITORY, version: '1.2.3', directory };
const PROGRAM = '#!/bin/sh\necho 1.2.3\n';

/** Files that the packages must contain, excluding directories. */
const SHIPPED = [
  '/usr/bin/xylem',
  '/usr/lib/systemd/system/xylem-leaf-agent.service',
  '/usr/lib/systemd/system/xylem-leaf-agent.socket',
  '/usr/lib/systemd/system/xylem-registry.service',
  '/usr/lib/systemd/system/xylem-root-proxy.service',
  '/usr/lib/sysusers.d/xylem.conf',
  '/usr/share/doc/xylem/LICENSE',
  '/usr/share/doc/xylem/THIRD-PARTY-NOTICES',
];

test('the Debian and Fedora packages contain the executable, the units and the system users', () => {
  const program = join(directory, 'program');
  writeFileSync(program, PROGRAM);
  chmodSync(program, 0o755);
  const [deb = '', rpm = ''] = makeSystemPackages(release, 'linux-arm64', program);
  assert.deepEqual(
    [deb, rpm],
    [join(directory, 'xylem_1.2.3_arm64.deb'), join(directory, 'xylem-1.2.3-1.aarch64.rpm')],
  );
  const listed = execFileSync('dpkg-deb', ['--contents', deb], { encoding: 'utf8' });
  const inDeb = [...listed.matchAll(/^-\S+ root\/root .* \.(\/\S+)$/gm)].map(([, path = '']) => path);
  assert.deepEqual(new Set(inDeb), new Set(SHIPPED));
  const inRpm = execFileSync('rpm', ['-qlp', rpm], { encoding: 'utf8' }).trim().split('\n');
  assert.deepEqual(new Set(inRpm), new Set(['/etc/xylem', ...SHIPPED]));
});

test('the npm package runs, and reports an outdated Node.js in one line', () => {
  const file = makeNpmPackage(release, new Map([['main.js', "console.log('started');"]]));
  execFileSync('tar', ['-xzf', file, '-C', directory]);
  const start = join(directory, 'package', 'xylem.js');
  assert.equal(execFileSync(process.execPath, [start], { encoding: 'utf8' }), 'started\n');
  const old = "Object.defineProperty(process.versions, 'node', { value: '18.20.4' }); require(process.argv[1]);";
  assert.throws(() => execFileSync(process.execPath, ['-e', old, start], { encoding: 'utf8', stdio: 'pipe' }), {
    status: 1,
    stderr:
      'xylem: Node 24.18.1 or newer is required (found 18.20.4); upgrade Node or use the standalone xylem executable\n',
  });
});
