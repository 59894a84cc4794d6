import assert from 'node:assert/strict';
import { test } from 'node:test';
import { NodeList } from './list.ts';

test('a node advertises the ports on which an SSH server has been found', () => {
  const pinned = new Set([22, 2200]);
  const ports = [22, 2200, 2201, 5432].map((port) => ({ port, address: `10.0.0.5:${port}` }));
  const nodes = new NodeList([{ name: 'web', ports }], '');
  nodes.findSshServers((_node, port) => pinned.has(port));
  assert.deepEqual(nodes.offered[0]?.sshPorts, { ports: [2200] });
  pinned.add(2201);
  assert.deepEqual([nodes.foundSshServer('web', 22), nodes.foundSshServer('web', 2201)], [false, true]);
  assert.deepEqual(nodes.offered[0]?.sshPorts, { ports: [2200, 2201] });
  const alone = new NodeList([{ name: 'git', ports: ports.slice(1, 2) }], '');
  alone.findSshServers(() => true);
  assert.deepEqual(alone.offered[0]?.sshPorts, { ports: [2200] });
});
