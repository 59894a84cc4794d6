/** The set-ups of "Several regions" in docs/operate/high-availability.md, which processes/region-routes.ts builds. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { findRelease, releaseCommand, requirePackages } from '@xylem/testkit';
import { helperCommand } from '../run.ts';

await requirePackages('iproute2', 'perl', 'haproxy', 'openssh-server');

test('two regions', async (t) => {
  const command = helperCommand('region-routes', ...(await releaseCommand(findRelease('0.8'))));
  const { stdout } = await promisify(execFile)('unshare', ['--net', ...command], { signal: t.signal });
  t.diagnostic(stdout);
  const routes = JSON.parse(stdout);

  await t.test('behind one load balancer, neighbours stay in their region', () => {
    // The load balancer may send every attempt of a connection to the other region.
    for (const name of ['forward', 'reused', 'ssh', 'pageAtNearProxy'])
      assert.ok(routes[name].filter((crossings) => crossings > 0).length <= 1, `${name}: ${routes[name]}`);
  });
  await t.test('with a load balancer in each region, only a distant site is reached across the link', () => {
    assert.deepEqual(routes.eachForward, [0, 0, 0, 0]);
    assert.deepEqual(routes.eachPage, [0, 0, 0, 0]);
    assert.deepEqual(routes.farSite, [1, 1, 1, 1]);
  });
  await t.test('agents and clients of 0.8 connect', () =>
    assert.deepEqual([routes.earlierAgent.length, routes.earlierClient.length], [4, 4]),
  );
  await t.test('abandoned handshakes cause no warnings', () => assert.deepEqual(routes.warnings, []));
  await t.test('connections survive the loss of the near root proxy', () => {
    assert.deepEqual(routes.resumed, ['fulfilled', 'fulfilled', 'fulfilled', 'fulfilled']);
    assert.deepEqual(routes.withoutNearProxy, [2, 2]);
  });
});
