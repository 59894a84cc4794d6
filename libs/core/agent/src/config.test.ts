import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadAgentConfig } from './config.ts';
import { configProblems } from './testing/config.ts';

const GOOD = `
leaf: berlin
agent: a1
root: root.example.com:7200
identity: { dir: /var/lib/xylem/a1 }
nodes:
  - name: web
    ports: [{ port: 80, address: "10.0.0.5:8080" }]
`;

test('loads a valid file, and flags override it', () => {
  assert.deepEqual(configProblems([], GOOD), []);
  const [problem] = configProblems(['--log-level', 'sometimes'], GOOD);
  assert.equal(problem?.key, 'log.level');
});

test('reports every error with its key', () => {
  const bad = `
leaf: ber_lin
agent: -a1
root: root.example.com:99999
tls: { ca: /nowhere/ca.pem }
log: { level: loud }
maxConnectionsPerTunnel: 50000
nodes:
  - name: web
    ports: [{ port: 80, address: "10.0.0.5:" }, { port: 80, address: "10.0.0.5:8080" }]
  - name: web
    ports: []
surprise: 1
`;
  const keys = configProblems([], bad).map(({ key }) => key);
  for (const key of [
    'leaf',
    'agent',
    'root',
    'tls.ca',
    'tls.cert',
    'log.level',
    'maxConnectionsPerTunnel',
    'nodes[0].ports[0].address',
    'nodes[1].ports',
    'surprise',
  ]) {
    assert.ok(keys.includes(key), `${key} is named among ${keys.join(', ')}`);
  }
});

test('reports duplicate nodes and ports', () => {
  const twice = `${GOOD}  - name: web
    ports: [{ port: 81, address: "10.0.0.5:81" }, { port: 81, address: "10.0.0.5:82" }]
`;
  assert.deepEqual(
    configProblems([], twice).map(({ key, detail }) => [key, detail]),
    [
      ['nodes[1].ports[1].port', 'port 81 of node web is listed twice'],
      ['nodes[1].name', 'node web is listed twice; merge its ports into one entry'],
    ],
  );
});

test('warns that an agent ignores audit.required', () => {
  const warningsOf = (text: string) => {
    const outcome = loadAgentConfig({ argv: ['--config', 'agent.yaml'], env: {}, readFile: () => text });
    assert.ok(outcome.kind === 'loaded');
    return outcome.warnings;
  };
  assert.equal(warningsOf(`${GOOD}audit: { file: audit.log }`), undefined);
  assert.deepEqual(warningsOf(`${GOOD}audit: { file: audit.log, required: true }`), [
    'audit.required has no effect on an agent; set it on the root proxies instead',
  ]);
});
