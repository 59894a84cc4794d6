import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { test } from 'node:test';

import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { EVENT } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import { findDownload, requirePackages } from '@xylem/testkit';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';

import { REPOSITORY } from '../testing/fixture.ts';
import { bundleProgram } from './bundle.ts';
import { makeNpmPackage } from './packages.ts';

// Debian has no supported Node.js for 32-bit ARM, and on an older one only the agent and its commands run.
test('an agent from the npm package joins and forwards on 32-bit ARM, under qemu-user', async (t) => {
  await requirePackages('qemu-user-static');
  const tree = await findDownload('armhf:nodejs');
  const [qemu, ...node] = ['qemu-arm-static', '-L', tree, join(tree, 'usr/bin/node')];
  assert.equal(execFileSync(qemu, [...node, '-p', 'process.arch'], { encoding: 'utf8' }), 'arm\n');
  const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000 });
  t.after(() => deployment.close());
  const { directory, program: native } = deployment;
  const tarball = makeNpmPackage({ root: REPOSITORY, version: VERSION, directory }, await bundleProgram(REPOSITORY));
  execFileSync('npm', ['install', '--offline', '--global', '--prefix', directory, tarball]);
  await deployment.startRegistry();
  const root = (await deployment.startProxy('p1')).addresses.public;
  const token = await deployment.token('--site', 'berlin');

  deployment.program = [qemu, ...node, join(directory, 'bin', 'xylem')];
  await deployment.joinAgent('berlin', 'a1', root, token);
  await deployment.startAgent('berlin', 'a1', root);
  deployment.program = native;
  await eventually(() => deployment.recorder.events(EVENT.claimRecorded, 'berlin/a1').length > 0, {
    timeoutMs: LONG_WAIT_MS,
  });

  const sent = randomBytes(1_000_000).toString('hex');
  const flags = ['--root', root, '--identity-dir', deployment.userDir, '--timeout-ms', '60000'];
  const { status, out, err } = await deployment.xylem(['connect', 'echo.berlin:7', ...flags], sent);
  assert.equal(status, 0, err);
  assert.ok(out === sent, `${out.length} of ${sent.length} bytes returned`);
});
