import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CertificateIssuer, createRootCa } from '@xylem/pki';
import { membershipDigest, StatementSigner, StatementVerifier } from '@xylem/pki/statements';
import { readGossip, verifyGossip } from '../trust/gossip-verification.ts';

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

test('accepts a tunnel limit only if a registry signed it for this member list', async () => {
  const domain = 'xylem.internal';
  const createIssuer = async () => new CertificateIssuer({ domain, root: await createRootCa(domain) });
  const [ours, theirs] = [await createIssuer(), await createIssuer()];
  const [registry, untrusted] = [
    new StatementSigner({ issuer: () => ours }),
    new StatementSigner({ issuer: () => theirs }),
  ];
  const verifier = new StatementVerifier({ domain, trust: () => ours.ca });
  const statement = registry.membership({ revision, sha256: membershipDigest('p1@ffffffffffffffff:ready') }, 60_000);
  const read = async (placementStatement: string) => {
    const reading = await verifyGossip(verifier, { revision, proxies: [proxy], statement, placementStatement });
    return reading.kind === 'gossip' ? reading.snapshot.placement : reading.kind;
  };
  const placement = { tunnels: 1, zones: [0] };
  assert.deepEqual(await read(registry.placement({ revision, ...placement }, 60_000)), placement);
  for (const bad of [
    untrusted.placement({ revision, ...placement }, 60_000),
    registry.placement({ revision: 1n, ...placement }, 60_000),
    registry.placement({ revision, ...placement, tunnels: 0 }, 60_000),
    statement,
    '',
  ])
    assert.equal(await read(bad), 'malformed');
});
