import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HostIndex, isLoopbackLabel } from './hosts.ts';

const host = (node: string, changes: object) => ({
  ...{ node, dnsName: '', addresses: [], isLocal: false, ports: [22], hostPorts: [22] },
  ...changes,
});
const local = (node: string) => host(node, { dnsName: 'localhost', addresses: ['127-0-0-1'], isLocal: true });
const index = new HostIndex([
  {
    hosts: [
      host('web', { dnsName: 'web.corp', addresses: ['10-1-0-5'], ports: [22, 80], hostPorts: [2222, 8080] }),
      host('www', { dnsName: 'web.corp', ports: [443], hostPorts: [8080] }),
      host('www', { addresses: ['10-1-0-6'] }),
      local('one'),
      local('two'),
    ],
    machineAddresses: ['10-7-0-1'],
  },
  { hosts: [local('elsewhere'), host('agent', { addresses: ['10-7-0-1'] })], machineAddresses: [] },
]);

test("a node's aliases are its addresses and DNS name, and for recording, whatever leads to the same server", () => {
  for (const [node, port, expected] of [
    ['web', 22, '10-1-0-5:2222 web.corp:2222'],
    ['web', 80, '10-1-0-5:8080 web.corp:8080 (www:443)'],
    ['one', 22, '127-0-0-1:22 (10-7-0-1:22) (two:22) (agent:22)'],
  ]) {
    const format = (alias) => (alias.isRecordOnly ? `(${alias.node}:${alias.port})` : `${alias.node}:${alias.port}`);
    assert.equal(index.listNodeAliases(node, port).map(format).join(' '), expected);
  }
});

test('a node is resolved only if all of its hosts have an address', () => {
  assert.deepEqual(
    ['web', 'www', 'unknown'].map((node) => index.isResolved(node)),
    [true, false, false],
  );
});

test('only a whole loopback or unspecified address is a loopback label', () => {
  const loopback = ['127-10-0-1', '0-0-0-0', '0--1'];
  assert.deepEqual([...loopback, '10-0-0-1', '0--1f', '127-0-0-1-a'].filter(isLoopbackLabel), loopback);
});

test("a machine's ports include those of its other nodes, and its Unix sockets", () => {
  const own = { dnsName: '', addresses: ['127-0-0-1'], isLocal: true };
  const hosts = [
    { ...own, node: 'box', ports: [22], hostPorts: [22] },
    { ...own, node: 'wiki', ports: [80], hostPorts: [3_000] },
    { ...own, node: 'git', addresses: [], ports: [80], hostPorts: [0] },
    { ...own, node: 'box', addresses: ['10-0-0-9'], isLocal: false, ports: [81], hostPorts: [81] },
  ];
  const machine = new HostIndex([{ hosts, machineAddresses: ['127-0-0-1', '10-0-0-5'] }]);
  const list = (name) =>
    machine.listHostPorts(name, 22).map(({ node, port, hostPort }) => `${node}:${port}=${hostPort}`);
  for (const name of [{ node: 'box', isListedNode: true }, { node: '10-0-0-5' }])
    assert.deepEqual(list(name), ['box:22=22', 'wiki:80=3000', 'git:80=0']);
  assert.deepEqual(list({ node: '10-0-0-6' }), []);
});
