import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { rootCertificates } from 'node:tls';
import { tunnel } from '@xylem/wire';
import { ProxyReadiness } from './readiness.ts';

test('long without a registry, a root proxy is unready only if another may have one', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const peer = {};
  const readiness = new ProxyReadiness(
    { config: { audit: {} }, tls: { notAfterMs: () => Infinity, current: () => ({ cert: rootCertificates[0] }) } },
    {
      link: { status: () => ({ incarnation: 1n }), silence: () => ({ silentMs: 1_800_000 }) },
      peers: { names: () => ['p2'], get: () => peer },
      dials: { setIsolated: () => undefined },
      tunnelServer: { status: () => ({}) },
      security: { authorizer: { version: 1 } },
    },
  );
  const check = async (unary) => {
    peer.unary = unary;
    t.mock.timers.tick(5_000);
    await turn();
    return readiness.problems().join();
  };
  assert.equal(await check(async () => ({ status: { registryConnected: false } })), '');
  assert.match(await check(() => Promise.reject(new Error('timed out'))), /registries for so long/);
});

for (const [name, peerNotAfterMs, expected] of [
  ['disconnects agents that have a tunnel limit, with backoff', 2n, ['20 limited', '40 limited', '80 limited']],
  ['keeps its agents if the certificate of its peer has also expired', 0n, []],
] as const)
  test(`a root proxy with an expired certificate ${name}`, async (t) => {
    t.mock.timers.enable({ apis: ['setInterval'] });
    const proxy = { state: tunnel.ProxyState.PROXY_STATE_READY };
    const status = { proxy, registryConnected: true, problems: [], clockMs: 1n, notAfterMs: peerNotAfterMs };
    const tunnels = [
      { hello: { agent: 'limited' }, pool: { tunnelLimit: 1 } },
      { hello: { agent: 'default' }, pool: {} },
    ];
    const disconnected = [];
    let seconds = 0;
    const disconnect = (isSelected) =>
      disconnected.push(...tunnels.filter(isSelected).map(({ hello }) => `${seconds} ${hello.agent}`));
    const readiness = new ProxyReadiness(
      { config: { audit: {} }, tls: { notAfterMs: () => 0 } },
      {
        link: { status: () => ({ incarnation: 1n }), silence: () => ({ silentMs: 0 }) },
        peers: { names: () => ['p2'], get: () => ({ unary: async () => ({ status }) }) },
        dials: { setIsolated: () => undefined },
        tunnelServer: { status: () => ({}), disconnect },
        security: { authorizer: { version: 1 } },
      },
    );
    for (seconds = 5; seconds <= 100; seconds += 5) {
      t.mock.timers.tick(5_000);
      await turn();
    }
    readiness.close();
    assert.deepEqual(disconnected, expected);
  });
