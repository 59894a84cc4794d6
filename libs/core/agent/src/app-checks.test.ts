import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { test } from 'node:test';
import { freeAddress } from '@xylem/testkit';
import { NetworkGate } from './networks/gate.ts';
import { checkApps } from './app-checks.ts';
import { NodeList } from './nodes/list.ts';

test('only dead apps that the agent may reach are reported, and only when that changes', async (t) => {
  const live = createServer((socket) => socket.resume()).listen(0, '127.0.0.1');
  await once(live, 'listening');
  t.after(() => live.close());
  const dead = await freeAddress();
  const deadPort = Number(dead.split(':')[1]);
  const node = (name, address) => ({ name, ports: [{ port: 80, address }] });
  const nodes = new NodeList(
    [node('live', `127.0.0.1:${live.address().port}`), node('dead', dead), node('closed', dead)],
    '',
  );
  let changes = 0;
  nodes.onChanged = () => (changes += 1);
  const resolve = async (name) => [name === 'inside.lan' ? '127.0.0.1' : '127.0.0.2'];
  const network = { subnets: ['127.0.0.1/32'], dnsSuffixes: ['*.lan'], ports: [{ from: 1, to: 65_535 }] };
  const checkedUpstreams = [
    ...['live', 'dead', 'closed', 'unknown'].map((name) => ({ node: name, port: 80 })),
    ...['inside.lan', 'outside.lan'].map((name) => ({ node: name, port: deadPort })),
  ];
  const deps = {
    policy: { latest: () => ({ leaf: 'home', policy: { rules: [], groups: new Map(), checkedUpstreams } }) },
    nodes,
    networks: new NetworkGate([network], { nodes, resolve, opsPort: 0 }),
    owner: { describeNodes: () => (name) => (name === 'closed' ? 'closed' : undefined) },
    resolve,
  };
  await checkApps(deps, t.signal);
  await checkApps(deps, t.signal);
  assert.deepEqual(nodes.reportAddresses(0).failedAppChecks.checks, [
    { node: 'dead', port: 80, outcome: 'refused' },
    { node: 'inside.lan', port: deadPort, outcome: 'refused' },
  ]);
  assert.equal(changes, 1);
  checkedUpstreams.length = 1;
  await checkApps(deps, t.signal);
  assert.deepEqual([nodes.reportAddresses(0).failedAppChecks, changes], [undefined, 2]);
});
