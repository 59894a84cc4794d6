import assert from 'node:assert/strict';
import { test } from 'node:test';
import { udpPort } from '@xylem/base';
import { loadAgentConfig } from '../config.ts';
import { configProblems } from '../testing/config.ts';
import type { ListedNode } from '../nodes/list.ts';

const HEAD = 'leaf: berlin\nagent: a1\nroot: 127.0.0.1:7200\nidentity: { dir: a1 }\nnodes:\n';

function nodesOf(yaml: string): readonly ListedNode[] {
  const outcome = loadAgentConfig({ argv: ['-c', 'agent.yaml'], env: {}, readFile: () => HEAD + yaml });
  return outcome.kind === 'loaded' ? outcome.config.nodes : assert.fail(outcome.text);
}

function problemsOf(yaml: string): string {
  return configProblems([], HEAD + yaml)
    .map(({ key, detail }) => `${key}: ${detail}`)
    .join('\n');
}

const entry = (port: string, address: string): string =>
  `- { name: web, ports: [{ port: ${port}, address: "${address}" }] }\n`;
const times = (count: number, line: (index: number) => string): string =>
  Array.from({ length: count }, (_, index) => line(index)).join('');

test('ports may name their protocol, and ranges are expanded', () => {
  const portsOf = (port: string, address: string): unknown =>
    nodesOf(entry(port, address))[0]?.ports.map((each) => [each.port, each.address]);
  assert.deepEqual(portsOf('80/tcp', '127.0.0.1:8080'), [[80, '127.0.0.1:8080']]);
  assert.deepEqual(portsOf('80', 'http://App.lan:8080/'), [[80, 'app.lan:8080']]);
  assert.deepEqual(portsOf('53/udp', '10.0.0.5:53/udp'), [[udpPort(53), '10.0.0.5:53']]);
  assert.deepEqual(portsOf('22', 'rack-1'), [[22, 'rack-1:22']]);
  assert.deepEqual(portsOf('20-21', '::1'), [
    [20, '[::1]:20'],
    [21, '[::1]:21'],
  ]);
  assert.deepEqual(portsOf('20-21/udp', '10.0.0.5:8020-8021'), [
    [udpPort(20), '10.0.0.5:8020'],
    [udpPort(21), '10.0.0.5:8021'],
  ]);
});

test('an address must match the size and protocol of its range', () => {
  for (const [port, address] of [
    ['20-21', '10.0.0.5:20'],
    ['20-21', '10.0.0.5:20-22'],
    ['20', '10.0.0.5:20-21'],
    ['20-21', 'unix:/run/a.sock'],
    ['53', '10.0.0.5:53/udp'],
  ] as const)
    assert.match(problemsOf(entry(port, address)), /^nodes\[0]\.ports\[0]\.address: .* does not match port/);
  assert.match(problemsOf(entry('1-2', '10.0.0.5:65535-65536')), /is not an address/);
});

test('node names are folded to lower case, and numeric names stay as written', () => {
  const ports = 'ports: [{ port: 22, address: host }]';
  const names = nodesOf(`- { name: Web, ${ports} }\n- { name: 007, ${ports} }\n`).map(({ name }) => name);
  assert.deepEqual(names, ['web', '007']);
  assert.match(problemsOf(`- { name: Web, ${ports} }\n- { name: web, ${ports} }\n`), /node web is listed twice/);
});

test('accepts the maximum number of nodes sharing a YAML anchor, and rejects one more', () => {
  const shared = (count: number): string =>
    `- { name: web, ports: &http [{ port: 80, address: "10.0.0.5:8080" }] }\n${times(count - 1, (n) => `- { name: n${n}, ports: *http }\n`)}`;
  assert.deepEqual(nodesOf(shared(4_096)).at(-1), { name: 'n4094', ports: [{ port: 80, address: '10.0.0.5:8080' }] });
  assert.match(problemsOf(shared(4_097)), /^nodes: lists 4097 nodes, but an agent may have at most 4096/);
});

test('limits of root proxies are enforced when the file is read', () => {
  const listed = (count: number): string =>
    `- name: ftp\n  ports:\n${times(count, (n) => `  - { port: ${30_000 + n}, address: 10.1.0.9 }\n`)}`;
  assert.equal(nodesOf(listed(64))[0]?.ports.length, 64);
  assert.match(problemsOf(listed(65)), /^nodes\[0]\.ports: node ftp has 65 ports, but a node may have at most 64/);
  assert.match(problemsOf(entry('1-65535', 'host')), /1-65535 has 65535 ports/);
  const wide = times(700, (n) => `- { name: n${n}, ports: [{ port: 30000-30063, address: 10.1.0.9 }] }\n`);
  assert.match(problemsOf(wide), /^nodes: names and ports take \d+ bytes, but root proxies accept at most/);
});
