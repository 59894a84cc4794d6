/** Installs from a git URL, and upgrades an agent with npm on the Node.js of the latest release. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';

import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { EVENT } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { findRelease, releaseCommand } from '@xylem/testkit/releases';

import { assertInstalls } from '../testing/npm-session.ts';
import { openShell, SOURCES } from '../testing/npm-shell.ts';

test('npm 12 installs a git URL, which runs a server, an agent and a connection on this Node.js', () =>
  assertInstalls(12, 'a git URL'));

test('an installation on too old a Node.js leaves the machine of an agent reachable', async (t) => {
  const [node, entry] = await releaseCommand(findRelease('0.8'));
  const { directory, exec } = openShell(node);
  const packed = join(directory, 'package');
  await exec(11, ['node', join(entry, '../../../../tools/package.ts'), '--npm-directory', '--output', packed]);
  await exec(11, ['npm', 'install', '--global', '--install-links', join(packed, 'npm')]);

  const policy = "admins: [tester]\nrules: [{ name: all, allow: [tester], sites: ['*'], nodes: ['*'] }]";
  const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy });
  t.after(() => deployment.close());
  await deployment.startRegistry();
  const root = (await deployment.startProxy('p1')).addresses.public;
  await deployment.joinAgent('berlin', 'a1', root);
  const { program, recorder } = deployment;
  const assertReachable = async (version: string) => {
    const flags = ['--root', root, '--identity-dir', deployment.userDir];
    const { out, err } = await deployment.xylem(['connect', 'echo.berlin:7', ...flags], 'hello');
    assert.equal(out, 'hello', err);
    assert.match((await deployment.xylem(['agents', 'ls', ...flags])).out, new RegExp(`^berlin/a1 +${version} `, 'm'));
  };
  /** Starts the agent as its unit does: with a fixed command, without a home, and without npm. */
  const boot = async () => {
    await deployment.services.findLast(({ name }) => name === 'berlin/a1')?.stop(WAIT_MS);
    const since = performance.now();
    deployment.program = ['env', '-i', node, join(directory, 'bin/xylem')];
    await deployment.startAgent('berlin', 'a1', root, { keys: { upgrade: { enabled: true } } });
    deployment.program = program;
    await recorder.until('a tunnel', () => recorder.events(EVENT.claimRecorded, 'berlin/a1', since)[0], WAIT_MS);
  };
  await boot();

  const install = ['npm', 'install', '--global'];
  const refusal = { stderr: /xylem: Node [\d.]+ or newer is required \(found 24\./ };
  await assert.rejects(exec(11, [...install, ...SOURCES['the tarball']]), refusal);
  for (const source of Object.values(SOURCES))
    await assert.rejects(exec(12, [...install, '--engine-strict', ...source]), /EBADENGINE/);
  await assertReachable('0.8.0');
  await boot();
  await assertReachable('0.8.0');

  // npm 12 does not run the script that refuses, and a git URL has none.
  for (const [npm, name] of [
    [12, 'the tarball'],
    [11, 'a git URL'],
  ] as const) {
    await exec(npm, [...install, ...SOURCES[name]]);
    await assert.rejects(exec(npm, ['xylem', 'status']), refusal);
    await assertReachable(npm === 12 ? '0.8.0' : VERSION);
    await boot();
    await assertReachable(VERSION);
  }
});
