import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findRegionDistance } from './peer.ts';

for (const [name, roundTripsMs, expected] of [
  ['an unmeasured peer is in this region', [], undefined],
  ['one slow health check does not make a region', [150], undefined],
  ['one prompt health check shows that the peer is near', [150, 19, 150, 150], undefined],
  ['a peer that is always slow is in another region', [25, 20.2], 20],
] as const)
  test(name, () => assert.equal(findRegionDistance(roundTripsMs), expected));
