import assert from 'node:assert/strict';
import { test } from 'node:test';
import { NodeList } from './list.ts';

const node = (name: string, address: string, port = 22) => ({ name, ports: [{ port, address }] });
const listNodeAliases = ({ book }: NodeList, name: string): readonly string[] =>
  book.index.listNodeAliases(name, 22).flatMap((alias) => (alias.isListedNode ? `${alias.node}:${alias.port}` : []));

test('two nodes are one server only at the same address and port, also through DNS', async (t) => {
  const nodes = new NodeList(
    [
      node('web', '10.9.0.5:22'),
      node('www', 'WWW.corp.test:22', 2_222),
      node('container', '10.9.0.5:2222'),
      node('db', '10.9.0.6:22'),
    ],
    '',
  );
  nodes.onChanged = t.mock.fn();
  assert.deepEqual([listNodeAliases(nodes, 'web'), nodes.book.index.isResolved('www')], [[], false]);
  const resolve = t.mock.fn(async () => ['10.9.0.5']);
  await nodes.refreshAddresses(resolve);
  await nodes.refreshAddresses(resolve);
  assert.deepEqual(listNodeAliases(nodes, 'web'), ['www:2222']);
  assert.deepEqual([resolve.mock.callCount(), nodes.onChanged.mock.callCount()], [1, 1]);

  const later = performance.now() + 3_600_000;
  t.mock.method(performance, 'now', () => later);
  await nodes.refreshAddresses(() => Promise.reject(new Error('no answer')));
  assert.deepEqual(listNodeAliases(nodes, 'web'), ['www:2222']);
});

test('a name without an address is tried again after seconds', async (t) => {
  const nodes = new NodeList([node('web', '10.9.0.5:22'), node('www', 'www.corp.test:22')], '');
  await nodes.refreshAddresses(() => Promise.reject(new Error('no answer')));
  const later = performance.now() + 5_001;
  t.mock.method(performance, 'now', () => later);
  await nodes.refreshAddresses(async () => ['10.9.0.5']);
  assert.deepEqual(listNodeAliases(nodes, 'web'), ['www:22']);
});

test('a report that would be too large leaves out whole nodes', () => {
  const many = Array.from({ length: 1_000 }, (_, index) => ({
    name: `node-${index}`,
    ports: [22, 80].map((port) => ({ port, address: `10.9.${port}.1:${index + 1}` })),
  }));
  const { hosts } = new NodeList(many, '').reportAddresses(16_384);
  assert.ok(hosts.length > 200 && hosts.length < 2_000 && hosts.length % 2 === 0, String(hosts.length));
});

for (const [count, reported] of [
  [17, 17],
  [32, 32],
  [33, 0],
] as const)
  test(`all ${count} addresses of a name find aliases, and ${reported} are reported`, async () => {
    const addresses = Array.from({ length: count }, (_, index) => `10.9.0.${100 + index}`);
    const nodes = new NodeList([node('pool', 'pool.corp.test:22'), node('last', `10.9.0.${99 + count}:22`)], '');
    await nodes.refreshAddresses(async () => addresses);
    assert.deepEqual(listNodeAliases(nodes, 'pool'), ['last:22']);
    assert.equal(nodes.reportAddresses(0).hosts[0].addresses.length, reported);
  });
