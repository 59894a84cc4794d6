import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ProxyRecord, MembershipSnapshot } from './gossip.ts';
import { serializeProxyRecords, checkSnapshot, MAX_PROXIES, normaliseProxyRecords } from './gossip-view.ts';
import type { Incarnation, ProxyId } from '@xylem/base';

const UINT64_MAX = 2n ** 64n - 1n;

function record(id: string, incarnation: bigint): ProxyRecord {
  return { id: id as ProxyId, incarnation: incarnation as Incarnation, state: 'ready' };
}

function snapshotOf(proxies: readonly ProxyRecord[], revision = 1n): MembershipSnapshot {
  return { revision, proxies };
}

test('a proxy named twice in one message counts once, whatever the order', () => {
  const twice = [record('a', 3n), record('a', 9n), record('b', 1n)];
  assert.deepEqual(normaliseProxyRecords(twice), normaliseProxyRecords(twice.toReversed()));
  assert.equal(serializeProxyRecords(normaliseProxyRecords(twice)).split(' ').length, 2);
});

for (const [what, message] of [
  ['an invalid name', snapshotOf([record('UPPER', 1n)])],
  ['a name with a slash', snapshotOf([record('a/b', 1n)])],
  ['__proto__', snapshotOf([record('__proto__', 1n)])],
  ['a negative incarnation', snapshotOf([record('a', -1n)])],
  ['an incarnation of 65 bits', snapshotOf([record('a', 2n ** 64n)])],
  ['a negative revision', snapshotOf([], -1n)],
  ['a revision of 65 bits', snapshotOf([], 2n ** 64n)],
  ['too many proxies', snapshotOf(Array.from({ length: MAX_PROXIES + 1 }, (_, index) => record(`p${index}`, 1n)))],
] as const) {
  test(`refuses a message with ${what}`, () => {
    assert.notEqual(checkSnapshot(message), undefined);
  });
}

test('accepts a message with the maximum size and values', () => {
  const full = Array.from({ length: MAX_PROXIES }, (_, index) => record(`p${index}`, UINT64_MAX));
  assert.equal(checkSnapshot(snapshotOf(full, UINT64_MAX)), undefined);
});
