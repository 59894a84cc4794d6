import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findUpstreamProblem } from './upstream-problem.ts';

const wiki = { name: 'wiki', ports: [80] };
const agent = (more = {}) => ({
  leaf: 'home',
  agent: 'a1',
  absentMs: 0n,
  lastProxy: 'p1',
  nodes: [wiki],
  failedChecks: [],
  ...more,
});
const failing = (outcome, node = 'wiki', port = 80) => ({ failedChecks: [{ node, port, outcome }] });
const many = (length, make) => Array.from({ length }, (_, index) => make(index));

for (const [name, agents, expected, node = 'wiki'] of [
  ['healthy', [agent()], /^$/],
  ['no machine', [], /^no machine has joined/],
  ['offline, whatever it last reported', [agent({ absentMs: 1n, ...failing('refused') })], /^site home is offline/],
  [
    'closed',
    [agent({ nodes: [{ ...wiki, restriction: 'closed' }], ...failing('refused') })],
    /^the owner has closed.* site open wiki$/,
  ],
  ['locked', [agent({ nodes: [{ ...wiki, restriction: 'locked' }] })], /^the owner has locked/],
  ['refused', [agent(failing('refused'))], /^down nothing listens on wiki.home:80/],
  ['timed out', [agent(failing('timed-out'))], /^down machine home\/a1 cannot reach/],
  ['dead behind one of two machines', [agent(), agent({ agent: 'a2', ...failing('refused') })], /^down .*home\/a2/],
  ['another port is dead', [agent(failing('refused', 'wiki', 81))], /^$/],
  ['another node is dead', [agent(failing('refused', 'mail'))], /^$/],
  ['a host in a network', [agent()], /^$/, '10-0-0-5'],
  ['a dead host in a network', [agent(failing('unreachable', '10-0-0-5'))], /^down .*cannot reach/, '10-0-0-5'],
  ['a wrong port', [agent({ nodes: [{ ...wiki, ports: [81] }] })], /^down .*only 81/],
  ['a node that is gone', [agent({ nodes: [] })], /^down no connected machine.* xylem\.name=wiki,/],
  [
    'its machine is offline',
    [agent({ nodes: [] }), agent({ agent: 'a2', absentMs: 1n })],
    /^down machine home\/a2, .* is offline/,
  ],
  ['one of its machines is offline', [agent(), agent({ agent: 'a2', absentMs: 1n })], /^$/],
  ['another machine is offline', [agent({ nodes: [] }), agent({ absentMs: 1n, nodes: [] })], /^down no connected/],
  ['an agent that has not reported yet', [agent({ nodes: [], lastProxy: '' })], /^$/],
  ['a truncated list of ports', [agent({ nodes: [{ ...wiki, ports: many(16, (at) => at + 1) }] })], /^$/],
  ['a truncated list of nodes', [agent({ nodes: many(64, (at) => ({ ...wiki, name: `n${at}` })) })], /^$/],
])
  test(`an app's upstream: ${name as string}`, () => {
    const { upstreamProblem, isDown } = findUpstreamProblem({ leaf: 'home', node, port: 80 }, agents);
    assert.match(`${isDown ? 'down ' : ''}${upstreamProblem}`, expected);
  });
