import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findReservation, readNewPolicy } from '@xylem/policy';
import { findOldAppAgents, listAgentOffers, listUnsupportedNodes } from './listed-nodes.ts';

const mirrorOf = (texts) => ({
  range: (prefix) => (prefix.endsWith('/leaf/berlin/') ? texts.map((value) => ({ value })) : assert.fail(prefix)),
});

test("another name is closed if every agent leads it to an app's closed upstream", () => {
  const { policy } = readNewPolicy(`rules: []\napps: { git.test: { upstream: 'web.berlin:80', exclusive: true } }`);
  const web = { node: 'web', dnsName: '', addresses: ['10-0-0-5'], isLocal: false, ports: [80], hostPorts: [3000] };
  const agent = (change = {}, enforcesAppRules = true) => {
    const hosts = [web, { ...web, node: 'twin', ...change }];
    const nodes = hosts.map(({ node, ports }) => ({ name: node, ports }));
    return JSON.stringify({ leaf: 'berlin', nodes, addresses: { hosts, machineAddresses: [], enforcesAppRules } });
  };
  for (const [what, entries, expected, target] of [
    ['the same server', [agent()], 'exclusive.git.test'],
    ['beside an agent without the port', [agent(), agent({ ports: [81] })], 'exclusive.git.test'],
    ['another port', [agent({ hostPorts: [3001] })]],
    ['another host', [agent({ addresses: ['10-0-0-6'] })]],
    ['beside an older agent', [agent(), agent({}, false)]],
    ['no agent', []],
    [
      'another port of the node',
      [agent({ node: 'web', ports: [81] })],
      'exclusive.git.test',
      { node: 'web', port: 81 },
    ],
    ['the address', [agent()], 'exclusive.git.test', { node: '10-0-0-5', port: 3000 }],
    ['another port of the address', [agent()], undefined, { node: '10-0-0-5', port: 3001 }],
  ])
    assert.equal(
      findReservation(() => listAgentOffers(mirrorOf(entries), 'berlin'), policy.rules, {
        leaf: 'berlin',
        node: 'twin',
        port: 80,
        ...(target as object),
      })?.name,
      expected,
      what,
    );
});

test("a site's inventory is read once to find the older agents of all its apps", (t) => {
  const apps = { 'a.test': 'old.berlin:80', 'b.test': 'new.berlin:80', 'c.test': 'old.berlin:81' };
  const { policy } = readNewPolicy(
    JSON.stringify({ apps, rules: [{ name: 'r', allow: ['a'], apps: Object.keys(apps) }] }),
  );
  const entries = ['old', 'new'].map((name) => {
    const addresses = { hosts: [], machineAddresses: [], enforcesAppRules: name === 'new' };
    return JSON.stringify({ leaf: 'berlin', agent: name, nodes: [{ name }], addresses });
  });
  const range = t.mock.fn(mirrorOf(entries).range);
  assert.deepEqual([...findOldAppAgents({ range, get: () => undefined }, policy).keys()], ['a.test', 'c.test']);
  assert.equal(range.mock.callCount(), 1);
});

test('a node is unsupported unless a supported agent offers it too', () => {
  const entry = (agent: string, names: readonly string[], addresses?: object) =>
    JSON.stringify({ leaf: 'berlin', agent, nodes: names.map((name) => ({ name })), addresses });
  const report = { hosts: [], machineAddresses: [] };
  const { range } = mirrorOf([
    entry('silent', ['a']),
    entry('old', ['b', 'shared'], report),
    entry('new', ['c', 'shared'], { ...report, enforcesAppRules: true }),
  ]);
  assert.deepEqual(
    listUnsupportedNodes({ range, get: () => undefined }, 'berlin').map(({ name }) => name),
    ['a', 'b'],
  );
});
