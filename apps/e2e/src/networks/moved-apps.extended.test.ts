/** See docs/internals/decisions/kept-connections.md. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { findRelease, releaseCommand, requirePackages } from '@xylem/testkit';
import { findObstacle } from '../lifecycle-model/isolation.ts';

const skip = findObstacle();

/** Returns the server that answered each app's last request. */
async function moveApps(t, ...release) {
  await requirePackages('nftables', 'iproute2');
  const program = join(import.meta.dirname, '..', 'processes', 'moved-apps.ts');
  const user = process.getuid?.() === 0 ? [] : ['--map-root-user'];
  const command = [...user, '--net', '--mount', process.execPath, program, ...release];
  const { stdout, stderr } = await promisify(execFile)('unshare', command, { signal: t.signal });
  t.diagnostic(stderr);
  return JSON.parse(stdout);
}

test("requests follow an app's name, and leave a server that has vanished", { skip }, async (t) => {
  const moved = { moved: 'new', http2: 'new', forwarded: 'new', vanished: 'new', hasty: 'new' };
  assert.deepEqual(await moveApps(t), { ...moved, forgotten: 'old', download: 'old new' });
});

test('root proxies of 0.8 ignore `retire`, and still leave a server that has vanished', { skip }, async (t) => {
  // The namespace has no network with which to build the release.
  await releaseCommand(findRelease('0.8'));
  const kept = { moved: 'old', http2: 'old', forwarded: 'old', forgotten: 'old', download: 'old old' };
  assert.deepEqual(await moveApps(t, '0.8'), { ...kept, vanished: 'new', hasty: 'new' });
});
