import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';

import { MINIMUM_NODE } from '../launcher/node-runtime.mjs';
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
  // With a mere dependency, `dpkg --install` would replace a working executable before it reports the missing library.
  assert.equal(execFileSync('dpkg-deb', ['--field', deb, 'Pre-Depends'], { encoding: 'utf8' }), 'libatomic1\n');
  assert.match(execFileSync('rpm', ['-qRp', rpm], { encoding: 'utf8' }), /^libatomic\.so\.1\(\)\(64bit\)$/m);
});

test('the npm package reports an outdated Node.js in one line, and then starts only an agent', () => {
  const file = makeNpmPackage(release, new Map([['main.js', "console.log('started');"]]));
  execFileSync('tar', ['-xzf', file, '-C', directory]);
  for (const [version, command, isReported, isStarted] of [
    [MINIMUM_NODE, 'server', false, true],
    ['100.0.0', 'server', false, true],
    ['26.9.9', 'server', true, false],
    ['18.20.4', '--version', true, false],
    ['24.24.0', 'leaf-agent', true, true],
    ['24.24.0', 'supervise-service', true, true],
    ['24.24.0', 'create-account', true, true],
    ['24.24.0', 'sites', true, false],
  ] as const) {
    const script = `Object.defineProperty(process.versions, 'node', { value: '${version}' }); require(process.argv[1]);`;
    const args = ['-e', script, join(directory, 'package', 'xylem.js'), command];
    const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
    const report = `xylem: Node ${MINIMUM_NODE} or newer is required (found ${version}); upgrade Node or use the standalone xylem executable\n`;
    const expected = [...(isStarted ? [0, 'started\n'] : [1, '']), isReported ? report : ''];
    assert.deepEqual([status, stdout, stderr], expected, `${command} on ${version}`);
  }
});
