import assert from 'node:assert/strict';
import { test } from 'node:test';
import { derivePlacement, rankProxies } from './placement.ts';

const SITES = Array.from({ length: 500 }, (_, index) => `site-${index}`);
const proxies = (count: number, zones: number) =>
  Array.from({ length: count }, (_, index) => ({ id: `p${index + 1}`, zone: index % zones }));

test('ranks as the protocol specifies, whatever the order of the members', () => {
  for (const members of [proxies(6, 1), proxies(6, 6).reverse()])
    assert.deepEqual(rankProxies('berlin', members, 9), ['p2', 'p1', 'p4', 'p6', 'p5', 'p3']);
});

test('uses every zone before it uses one twice', () => {
  for (const site of SITES) {
    const zones = rankProxies(site, proxies(12, 3), 6).map((id) => Number(id.slice(1)) % 3);
    assert.deepEqual([new Set(zones.slice(0, 3)).size, new Set(zones.slice(3)).size], [3, 3]);
  }
});

test('a new root proxy takes its share of the tunnels, and no other tunnel moves', () => {
  const moved = SITES.flatMap((site) => {
    const before = rankProxies(site, proxies(9, 5), 3);
    return rankProxies(site, proxies(10, 5), 3).filter((id) => !before.includes(id));
  });
  assert.deepEqual(new Set(moved), new Set(['p10']));
  assert.ok(moved.length > 120 && moved.length < 180, `${moved.length}`);
});

test('the host is the default zone, and a member without a setting turns placement off', () => {
  const members = [
    { peerAddress: '[::1]:1', tunnelsPerAgent: 2 },
    { peerAddress: '[::2]:1', tunnelsPerAgent: 3 },
    { peerAddress: '[::1]:2', tunnelsPerAgent: 2 },
    { peerAddress: '[::1]:3', tunnelsPerAgent: 2, zone: 'west' },
  ];
  assert.deepEqual(derivePlacement(members), { tunnels: 3, zones: [0, 1, 0, 2] });
  assert.equal(derivePlacement([...members, { peerAddress: 'old:1' }]), undefined);
});
