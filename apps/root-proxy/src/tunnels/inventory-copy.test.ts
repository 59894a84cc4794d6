import assert from 'node:assert/strict';
import { test } from 'node:test';
import { InventoryCopy } from './inventory-copy.ts';

const agentsOf = (names) =>
  names
    .split(' ')
    .filter(Boolean)
    .map((name) => ({ leaf: name[0], agent: name, absentMs: 1n }));
const page = (names, revision, total, rest = {}) => ({
  agents: agentsOf(names),
  page: { revoked: [], nextPageToken: '', revision, total, ...rest },
});

// Each case starts with a1, a2 and b1 at revision 5. A request is written as leaf@changedAfter/pageToken.
for (const [name, leaves, responses, requests, expected] of [
  ['changes are added', ['', ''], [page('c1', 6n, 4), page('', 6n, 4)], '@5 @6', 'a1 a2 b1 c1'],
  [
    'all pages are read',
    ['', ''],
    [page('c1', 6n, 5, { nextPageToken: 'c' }), page('d1', 7n, 5), page('', 7n, 5)],
    '@5 @5/c @6',
    'a1 a2 b1 c1 d1',
  ],
  ['a revoked agent is dropped', [''], [page('', 6n, 3, { revoked: ['leaf/a/agent/a2'] })], '@5', 'a1 b1'],
  ['a deleted record causes a reload', [''], [page('c1', 6n, 3), page('a1 b1 c1', 6n, 3)], '@5 @0', 'a1 b1 c1'],
  ['an earlier revision causes a reload', [''], [page('', 4n, 3), page('a1 a2 c1', 4n, 3)], '@5 @0', 'a1 a2 c1'],
  [
    'a reload that fails keeps the copy',
    [''],
    [page('', 4n, 3), page('a1', 4n, 3, { nextPageToken: 'a' })],
    '@5 @0 @0/a',
    'a1 a2 b1',
  ],
  ['one site replaces only itself', ['a', ''], [page('a3', 9n, 1), page('', 9n, 2)], 'a@0 @5', 'a3 b1'],
  ['an empty site is dropped', ['a'], [page('', 9n, 0)], 'a@0', 'b1'],
  [
    'what a lagging registry undid is fetched again',
    ['a', ''],
    [page('a1', 4n, 1), page('a2', 5n, 3)],
    'a@0 @4',
    'a1 a2 b1',
  ],
]) {
  test(name, async () => {
    const [queue, seen] = [[page('a1 a2 b1', 5n, 3), responses].flat(), []];
    const copy = new InventoryCopy({
      unary: async (_method, { leaf, changedAfter, pageToken }) => {
        seen.push(`${leaf}@${changedAfter}${pageToken ? `/${pageToken}` : ''}`);
        return queue.shift() ?? Promise.reject(new Error('away'));
      },
    });
    for (const leaf of ['', leaves].flat()) await copy.update(leaf, 1_000).catch(() => undefined);
    const list = (leaf) =>
      copy
        .list(leaf)
        .map(({ agent }) => agent)
        .join(' ');
    assert.deepEqual([seen.slice(1).join(' '), list('')], [requests, expected]);
    assert.equal(list('b'), expected.includes('b1') ? 'b1' : '');
  });
}

for (const [jumpMs, expected] of [
  [1_000, [0n, 5n, 5n]],
  [86_400_000, [0n, 0n, 5n]],
  [-86_400_000, [0n, 0n, 5n]],
] as const) {
  test(`after a clock jump of ${jumpMs} ms, the copy asks for the changes after ${expected[1]}`, async (t) => {
    const seen = [];
    const copy = new InventoryCopy({
      unary: async (_method, { changedAfter }) => (seen.push(changedAfter), page('a1', 5n, 1)),
    });
    await copy.update('', 1_000);
    t.mock.timers.enable({ apis: ['Date'], now: Date.now() + jumpMs });
    await copy.update('', 1_000);
    await copy.update('', 1_000);
    assert.deepEqual(seen, expected);
  });
}

test("an agent's addresses are kept out of the list that users see", async () => {
  const storedAddresses = { hosts: [], machineAddresses: ['10-0-0-5'] };
  const agents = [{ leaf: 'a', agent: 'a1', absentMs: 1n, nodes: [], storedAddresses }];
  const copy = new InventoryCopy({ unary: async () => ({ ...page('', 5n, 1), agents }) });
  await copy.update('', 1_000);
  copy.recordDisconnect(agents[0]);
  assert.deepEqual(copy.listOffers('a'), [{ nodes: [], addresses: storedAddresses }]);
  assert.deepEqual(Object.keys(copy.list('a')[0]), ['leaf', 'agent', 'absentMs', 'nodes', 'detail']);
});
