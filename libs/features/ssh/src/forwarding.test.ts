import assert from 'node:assert/strict';
import { test } from 'node:test';
import { grantToWire } from '@xylem/agent/grants/wire';
import { GrantBench } from '@xylem/agent/testing/grants';
import { createPolicyGate } from './agent/recording/policy-gate.ts';
import { ForwardAuthorizer } from './forwarding.ts';

const NODES = Object.entries({
  box: [22, '127.0.0.1:22'],
  wiki: [80, 'localhost:3000'],
  git: [80, 'unix:/run/git.sock'],
  far: [80, '10.9.0.5:4000'],
  db: [5432, '127.0.0.1:5432'],
}).map(([name, [port, address]]) => ({ name, ports: [{ port, address }] }));
const APPS = { 'wiki.test': 'wiki.berlin:80', 'git.test': 'git.berlin:80', 'far.test': 'far.berlin:80' };

test("a forward to the node's own machine does not reach the closed upstream of another node", async () => {
  const bench = new GrantBench(NODES);
  const rules = [{ nodes: ['*'] }, { deny: ['alice'], nodes: ['db'] }];
  await bench.sign({ rules });
  const userRequest = { who: { $case: 'session' }, wantsHostKey: true };
  const issued = await bench.issue({ node: 'box', port: 22, requester: { proxy: 'p1', by: 'session' }, userRequest });
  const { aliases, hostPorts } = grantToWire(issued);
  const forwards = new ForwardAuthorizer({
    ...{ gate: createPolicyGate(bench.policy, issued), user: 'alice', databases: [], aliases },
    ...{ target: { leaf: 'berlin', node: 'box', port: 22 }, hostPorts: hostPorts.entries },
  });
  const local = (port) => ({ type: 'local', host: 'localhost', port });
  const all = [local(3_000), { type: 'local-socket', path: '/run/git.sock' }, local(4_000), local(5_432), local(80)];
  const listClosed = () => all.map((forward) => forwards.mustClose(forward));
  assert.deepEqual(listClosed(), [false, false, false, false, false]);
  await bench.sign({ rules: [...rules, { deny: ['alice'], apps: Object.keys(APPS) }], apps: APPS });
  assert.deepEqual(listClosed(), [true, true, false, false, false]);
  await bench.sign({ rules: [...rules, { deny: ['bob'], apps: Object.keys(APPS) }], apps: APPS });
  assert.deepEqual(listClosed(), [false, false, false, false, false]);
});
