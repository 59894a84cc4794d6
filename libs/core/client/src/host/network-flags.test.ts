import assert from 'node:assert/strict';
import { test } from 'node:test';
import { offersMoreThanNodes, readNetworkFlags } from './network-flags.ts';

test('--discover turns a source on and keeps the settings of an earlier join', async () => {
  const first = await readNetworkFlags({ discover: ['docker'] }, null);
  assert.deepEqual(first, { discover: { docker: { enabled: true } } });
  assert.ok(offersMoreThanNodes(first));
  const docker = { enabled: false, socket: '/srv/engine.sock' };
  const earlier = { networks: [{ subnets: ['10.1.0.0/16'] }], discover: { docker } };
  assert.deepEqual(await readNetworkFlags({}, earlier), earlier);
  assert.deepEqual(await readNetworkFlags({ discover: ['docker'] }, earlier), {
    ...earlier,
    discover: { docker: { ...docker, enabled: true } },
  });
});

test('invalid network and discovery flags are refused with a remedy', async (t) => {
  const { env } = process;
  process.env = {};
  t.after(() => (process.env = env));
  for (const [flags, problem] of [
    [{ discover: ['podman'] }, /invalid --discover "podman"; write docker or kubernetes/],
    [{ discover: ['docker', ''] }, /invalid --discover ""/],
    [{ discover: ['kubernetes'] }, /works only in a pod/],
    [{ networkPorts: ['22'] }, /requires --subnet or --dns-suffix/],
    [{ subnet: ['10.1.0.0/33'] }, /invalid subnet "10\.1\.0\.0\/33"/],
    [{ dnsSuffix: ['*'] }, /invalid DNS suffix "\*"/],
    [{ subnet: ['10.1.0.0/16'], networkPorts: ['65536'] }, /invalid port "65536"/],
  ] as const)
    await assert.rejects(readNetworkFlags(flags, null), problem);
});
