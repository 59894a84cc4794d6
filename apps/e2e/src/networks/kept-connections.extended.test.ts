/** See docs/internals/decisions/kept-connections.md. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { requirePackages } from '@xylem/testkit';
import { findObstacle } from '../lifecycle-model/isolation.ts';

const ALL = ['page', 'client', 'connect', 'published'];

test('kept connections behind a NAT that forgets flows after 30 s', { skip: findObstacle() }, async (t) => {
  await requirePackages('nftables', 'iproute2');
  const program = join(import.meta.dirname, '..', 'processes', 'kept-connections.ts');
  const user = process.getuid?.() === 0 ? [] : ['--map-root-user'];
  const command = [...user, '--net', '--mount', process.execPath, program];
  const { stdout, stderr } = await promisify(execFile)('unshare', command, { signal: t.signal });
  t.diagnostic(stderr);
  const { forgetful, metered, dropped, posted, stalled, unresolved, misresolved, blocked } = JSON.parse(stdout);

  await t.test('they outlast 40 s of silence', () => {
    assert.deepEqual(forgetful, { result: ALL, opened: 0 });
    // A metered agent keeps no idle connection to an app.
    assert.deepEqual(metered, ALL.with(0, 'page differs'));
  });
  await t.test('they resume if the network drops everything but the tunnel', () => assert.deepEqual(dropped, ALL));
  await t.test('a POST on such a connection arrives once', () => assert.deepEqual(posted, ['1', '2', '3', '3']));
  await t.test('a node that does not read is not taken for a dead lane', () => {
    assert.deepEqual(stalled, { result: 'open', opened: 0 });
  });
  await t.test('new connections need no name server, and survive a wrong record', () => {
    assert.deepEqual([unresolved, misresolved], [ALL, ALL]);
  });
  await t.test('an agent that cannot open a connection says why', () => {
    for (const text of [blocked.message, blocked.page])
      assert.match(text, /agent blocked\/a1 could not open a connection to the root proxy: .*192\.0\.2\.1/);
    assert.match(blocked.doctor, /warn .*agent blocked\/a1 has a tunnel, but could not open a connection/);
    assert.equal(blocked.isLogged, true);
  });
});
