import assert from 'node:assert/strict';
import { test } from 'node:test';
import { access } from '@xylem/wire/access';
import { checkUpgrades } from './versions.ts';

const OLD = 'older than 0.7.0, and so too old to serve ordinary users';

for (const [name, servers, online, offline, expected] of [
  ['all are current', ['0.9.0'], ['0.9.0'], ['0.9.0', undefined], []],
  ['every agent is one release behind', ['0.9.0'], ['0.8.0', '0.8.0'], [], ['warn older than 0.9.0: on/0, on/1']],
  ['the server reports no version', [undefined], ['0.7.0', '0.8.0'], [], ['warn older than 0.8.0: on/0']],
  ['a root proxy is still to be upgraded', ['0.9.0', undefined], ['0.8.0'], [], []],
  ['an agent is ahead of the server', ['0.9.0'], ['0.9.0', '0.10.0'], [], ['warn older than 0.10.0: on/0']],
  ['an offline agent is behind', ['0.9.0'], [], ['0.8.0'], ['warn older than 0.9.0: off/0']],
  ['an offline agent is below the window', ['0.9.0'], [], ['0.6.0'], [`warn ${OLD}: off/0`]],
  [
    'an agent is below the window',
    ['0.9.0'],
    ['0.6.0', '0.7.0'],
    [],
    [`fail ${OLD}: on/0`, 'warn older than 0.9.0: on/1'],
  ],
])
  test(`agents are compared with the server: ${name as string}`, async () => {
    const status = access.GetStatusResponse.fromPartial({
      proxies: servers.map((version) => ({ answered: true, version, tunnels: [{ leaf: 'on', agent: '0' }] })),
      absent: offline.map((version, index) => ({ leaf: 'off', agent: `${index}`, version })),
    });
    const agents = online.map((version, index) => ({ agent: `on/${index}`, version }));
    const findings = await checkUpgrades(status, async () => ({ agents }));
    assert.deepEqual(
      findings.map(({ state, diagnosis }) => `${state} ${diagnosis}`),
      expected,
    );
  });
