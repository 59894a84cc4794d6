import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AgentId, LeafId } from '@xylem/base';
import { tunnel } from '@xylem/wire';
import type { access } from '@xylem/wire/access';
import { AgentInventory, describeArrival } from './agent-inventory.ts';

test('reports the absence of an agent that has just disconnected from the disconnect, not from its last registry update', async () => {
  const hello = { leaf: 'berlin' as LeafId, agent: 'a1' as AgentId, nodes: [] };
  const known: access.KnownAgent = { ...hello, absentMs: 3_600_000n, lastProxy: 'p1', detail: '' };
  const agents = [known, { ...known, agent: 'a2', detail: 'the connection broke' }];
  const registry = { unary: () => Promise.resolve({ agents } as never) };
  const inventory = new AgentInventory({ link: registry, isAttached: () => false });
  for (const [cause, detail, why] of [['goodbye', 'leaving', 'the agent was stopped']] as const) {
    inventory.agentDisconnected(hello, { cause, detail, graceful: true });
    const [left, other] = (await inventory.describe(1_000)).agents;
    assert.ok(left !== undefined && left.absentMs < 60_000n);
    assert.deepEqual([left.detail, left.lastProxy, other?.absentMs >= 3_600_000n], [why, 'p1', true]);
  }
  inventory.close();
});

test('does not count the connected time of an agent as absence after its root proxy restarts', async () => {
  const known = { leaf: 'berlin', agent: 'a1', nodes: [], absentMs: 3_600_000n, lastProxy: 'p1', detail: '' };
  let isUp = true;
  const registry = {
    unary: () => (isUp ? Promise.resolve({ agents: [known] } as never) : Promise.reject(new Error('away'))),
  };
  const restarted = new AgentInventory({ link: registry, isAttached: () => false });
  for (isUp of [true, false]) {
    const [agent] = (await restarted.describe(1_000)).agents;
    assert.ok(agent !== undefined && agent.absentMs < 60_000n);
    assert.equal(agent.detail, 'no root proxy observed the disconnect');
  }
});

test('reports no node list that the agent has yet to send', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const reported: string[] = [];
  const link = {
    unary: async (_method: unknown, { agents }) => void reported.push(...agents.map(({ agent }) => agent)),
  };
  const inventory = new AgentInventory({ link, isAttached: () => false });
  const hello = { leaf: 'berlin', agent: 'slow', nodes: [], isOfferDeferred: true };
  inventory.agentConnected(hello);
  inventory.agentDisconnected(hello, { cause: 'lost', detail: '' });
  inventory.agentConnected({ leaf: 'berlin', agent: 'empty', nodes: [] });
  t.mock.timers.tick(5_000);
  assert.deepEqual(reported, ['empty']);
  inventory.close();
});

test('reports all connected agents again, without delaying one that connects meanwhile', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const reports: string[][] = [];
  const link = { unary: async (_method: unknown, { agents }) => void reports.push(agents.map(({ agent }) => agent)) };
  const inventory = new AgentInventory({ link, isAttached: () => true });
  const names = Array.from({ length: 1_200 }, (_, index) => `a${index}`);
  inventory.reportAgain(names.values().map((agent) => ({ leaf: 'berlin', agent, nodes: [] })));
  inventory.agentConnected({ leaf: 'berlin', agent: 'new', nodes: [] });
  for (let round = 0; round < 10; round += 1) {
    t.mock.timers.tick(5_000);
    await new Promise(setImmediate);
  }
  assert.ok(reports[0].includes('new'));
  assert.deepEqual(reports.flat().sort(), [...names, 'new'].sort());
  inventory.close();
});

test('divides the report of agents with long node lists, so that a registry accepts each part', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const nodes = Array.from({ length: 2_000 }, (_, i) => tunnel.Node.fromPartial({ name: `node-${i}`.padEnd(40, 'x') }));
  const reported: number[] = [];
  const link = { unary: async (_method: unknown, { agents }) => void reported.push(agents.length) };
  const inventory = new AgentInventory({ link, isAttached: () => false });
  for (const agent of ['a1', 'a2', 'a3', 'a4', 'a5'])
    inventory.agentDisconnected(
      { leaf: 'berlin', agent, nodes },
      { cause: 'goodbye', detail: 'leaving', graceful: true },
    );
  for (const ms of [5_000, 100, 100]) {
    t.mock.timers.tick(ms);
    await new Promise(setImmediate);
  }
  assert.deepEqual(reported, [2, 2, 1]);
  inventory.close();
});

test('remembers a reported disconnect while the registry is unreachable', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const hello = { leaf: 'berlin', agent: 'a1', nodes: [] };
  const known = { ...hello, absentMs: 3_600_000n, lastProxy: '', detail: '' };
  let isUp = true;
  const link = { unary: async () => (isUp ? { agents: [known] } : Promise.reject(new Error('away'))) };
  const inventory = new AgentInventory({ link, isAttached: () => false });
  await inventory.describe(1_000);
  inventory.agentDisconnected(hello, { cause: 'lost', detail: '' });
  t.mock.timers.tick(5_000);
  await new Promise(setImmediate);
  isUp = false;
  const [{ absentMs, detail }] = (await inventory.describe(1_000)).agents;
  assert.equal(detail, 'the connection was lost');
  assert.ok(absentMs > 0n && absentMs < 3_600_000n);
  inventory.close();
});

test("an agent's distance tells which outages would cut it off", () => {
  for (const [address, expected] of [
    ['127.0.0.1:1', 0],
    ['192.0.2.1:1', 0],
    ['[::ffff:10.0.0.5]:1', 1],
    ['[fd00::5]:1 via p2', 1],
    ['198.51.100.7:1', 2],
  ]) {
    const arrived = { hello: {}, peer: { address }, connection: { socket: { localAddress: '::ffff:192.0.2.1' } } };
    assert.equal(describeArrival(arrived).presence.distance, expected, address);
  }
});

test('the installed version is the running one, unless the agent accepts upgrades', () => {
  for (const [upgrade, installedVersion, acceptsUpgrades] of [
    [undefined, '0.9.0', false],
    [{ obstacle: 'not opted in' }, '0.9.0', false],
    [{ obstacle: '', installedVersion: '0.6.0' }, '0.6.0', true],
    [{ obstacle: '' }, '', true],
  ]) {
    const hello = { software: '0.9.0', upgrade, capabilities: { names: ['app-rules'] } };
    const { installation } = describeArrival({ hello, peer: { address: '127.0.0.1:1' }, connection: { socket: {} } });
    assert.deepEqual(installation, { installedVersion, capabilities: ['app-rules'], acceptsUpgrades });
  }
});
