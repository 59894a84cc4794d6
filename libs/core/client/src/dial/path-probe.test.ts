import assert from 'node:assert/strict';
import { test } from 'node:test';
import { selectPath } from './path-probe.ts';
import type { PathProbe } from './path-probe.ts';

function probe(address: string, roundTripMs: number, tunnelRoundTripMs?: number): PathProbe {
  return { address, roundTripMs, tunnelRoundTripMs, hasTunnel: true, holders: ['a', 'b'], isOnAll: true };
}

test('both links count, unless a tunnel has yet to be measured', () => {
  assert.equal(selectPath(probe('lb', 90, 90), [probe('a', 5, 100), probe('b', 40, 10)]), 'b');
  assert.equal(selectPath(probe('lb', 90, 90), [probe('a', 5, 100), probe('b', 40)]), 'a');
});

test('the load balancer is bypassed only for a clear gain, or if it may pick a root proxy without the tunnel', () => {
  const [usual, others] = [probe('lb', 20, 20), [probe('a', 15, 20)]];
  assert.equal(selectPath(usual, others), undefined);
  assert.equal(selectPath({ ...usual, isOnAll: false }, others), 'a');
  assert.equal(selectPath({ ...probe('lb', 1), hasTunnel: false }, others), 'a');
  assert.equal(selectPath(undefined, [{ ...probe('a', 1), hasTunnel: false }]), undefined);
});
