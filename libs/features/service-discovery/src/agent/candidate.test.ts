import assert from 'node:assert/strict';
import { test } from 'node:test';
import { buildDiscoveredNode, excludeOpsPort, readOptIn, readPortList } from './candidate.ts';

test('a service cannot take an invalid name, an address or the name of the Kubernetes API server', () => {
  for (const [name, problem] of [
    ['git corp', /invalid node name/],
    ['10.1.0.5', /is an IP address/],
    ['xylem_kubernetes', /is reserved/],
    ['10-0-0-5', /is an IP address/],
    ['Xylem-Kubernetes', /xylem-kubernetes is reserved/],
  ] as const)
    assert.match(JSON.stringify(buildDiscoveredNode(name, '192.0.2.1', [443], 'xylem/')), problem);
});

test('malformed and oversized settings of a service are reported', () => {
  assert.match(String(readOptIn('xylem/expose', 'yes')), /write "true" or "false"/);
  for (const text of ['', '80,', '0', '9-1', '80/sctp'])
    assert.match(String(readPortList('xylem/ports', text)), /write ports such as/);
  assert.match(String(readPortList('xylem/ports', '1-65535')), /lists more than/);
  assert.ok(String(readPortList('xylem/ports', 'x'.repeat(100_000))).length < 200);
});

test("a container in the host's network cannot expose the agent's metrics", () => {
  const isOffered = (host: string, port: number): boolean => {
    const node = buildDiscoveredNode('wiki', host, [80, port], 'xylem.');
    assert.ok(typeof node !== 'string');
    return 'node' in excludeOpsPort({ source: 'container wiki', createdAtMs: 0, node }, 9_102);
  };
  assert.equal(isOffered('localhost', 9_102), false);
  assert.equal(isOffered('localhost', 9_103), true);
  assert.equal(isOffered('192.0.2.1', 9_102), true);
});

test('a name that Docker or Kubernetes allows becomes a node name, and long ones stay distinct', () => {
  const [short, first, second] = ['Shop_db.1_', `${'a'.repeat(63)}-dev`, `${'a'.repeat(63)}-prod`].map((written) => {
    const node = buildDiscoveredNode(written, '127.0.0.1', [80], 'xylem.');
    return typeof node === 'string' ? assert.fail(node) : node.name;
  });
  assert.equal(short, 'shop-db-1');
  assert.match(first ?? '', /^a{54}-[0-9a-f]{8}$/);
  assert.notEqual(first, second);
});
