import assert from 'node:assert/strict';
import { test } from 'node:test';
import { diagnoseRootProxy } from './root-proxy.ts';

test('only a running site proxy is expected to have an agent', () => {
  const files = { file: 'f', name: 'attic', registries: [], certificate: { error: 'none' }, audit: null };
  const running = { problem: null, isRegistryConnected: true };
  for (const [isSiteProxy, process, expected] of [
    [true, { ...running, hasAgent: true }, 'ok'],
    [true, { ...running, hasAgent: false }, 'warn'],
    [true, null, undefined],
    [false, { ...running, hasAgent: false }, undefined],
  ]) {
    const findings = diagnoseRootProxy({ ...files, isSiteProxy, process }, 0);
    assert.equal(findings.find(({ what }) => what === 'site proxy')?.state, expected);
  }
});
