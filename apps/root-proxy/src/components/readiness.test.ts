import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { rootCertificates } from 'node:tls';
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
