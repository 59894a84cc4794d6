import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readGossip } from '../trust/gossip-admission.ts';

const revision = 2n ** 64n - 1n;
const proxy = { id: 'p1', incarnation: 2n ** 64n - 1n, state: 1 as const };

test('parses a snapshot, including boundary values', () => {
  assert.deepEqual(readGossip({ revision, proxies: [proxy, { ...proxy, id: 'p2', state: 2 }], statement: '' }), {
    kind: 'gossip',
    snapshot: {
      revision,
      proxies: [
        { id: 'p1', incarnation: 2n ** 64n - 1n, state: 'ready' },
        { id: 'p2', incarnation: 2n ** 64n - 1n, state: 'draining' },
      ],
    },
  });
});

for (const [what, bad] of [
  ['a proxy with a bad name', { ...proxy, id: 'P1\n' }],
  ['a proxy without a state', { ...proxy, state: 0 as const }],
] as const) {
  test(`rejects a whole message that contains ${what}`, () => {
    assert.equal(readGossip({ revision, proxies: [proxy, bad], statement: '' }).kind, 'malformed');
  });
}
