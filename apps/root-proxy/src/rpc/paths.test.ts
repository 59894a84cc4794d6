import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findPath } from './paths.ts';

for (const [name, via, expected] of [
  ['a direct tunnel reports its round trip', undefined, 300],
  ['a tunnel that is relayed within the region reports its round trip', 'near', 300],
  ['a tunnel through another region says nothing about the path of lanes', 'far', undefined],
] as const)
  test(name, () => {
    const services = {
      authorizer: { denial: () => undefined },
      leaves: new Map([['berlin', new Set([{ connection: { via }, roundTripMs: 300, measureRoundTrip() {} }])]]),
      overview: { findHolders: () => ({}) },
      peers: { get: (proxy) => ({ regionDistanceMs: proxy === 'far' ? 150 : undefined }) },
    };
    const target = { leaf: 'berlin', node: 'web', port: 22 };
    assert.equal(findPath(services, { user: 'alice' }, { target }).tunnelRoundTripMs, expected);
  });
