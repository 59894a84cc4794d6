import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { before, describe, it } from 'node:test';
import type { Incarnation, InstanceNonce, ProxyId } from '@xylem/base';
import type { Member } from '@xylem/discovery';
import { CertificateIssuer, createRootCa } from '@xylem/pki';
import { StatementSigner, StatementVerifier } from '@xylem/pki/statements';
import { MembershipSigner } from './membership-signer.ts';

const DOMAIN = 'xylem.internal';
const HOUR_MS = 3_600_000;

function member(proxy: string, incarnation: bigint, draining = false): Member {
  const addresses = { peerAddress: '192.0.2.1:7201', tunnelAddress: '192.0.2.1:7200' };
  const state = draining ? 'draining' : 'ready';
  const record = { id: proxy as ProxyId, incarnation: incarnation as Incarnation, state } as const;
  return { record, ...addresses, instanceNonce: 'n' as InstanceNonce, software: 'test' };
}

/** The example member lists from docs/reference/protocol.md, unsorted. */
const VECTORS: readonly (readonly [canonical: string, members: readonly Member[]])[] = [
  ['', []],
  ['p1@0000000000000007:ready', [member('p1', 7n)]],
  [
    'p1@0000000000000007:ready p10@00001000000001ff:ready p2@ffffffffffffffff:draining',
    [member('p2', 2n ** 64n - 1n, true), member('p10', (1n << 44n) + 511n), member('p1', 7n)],
  ],
];

function unexpected(detail: string): never {
  throw new Error(detail);
}

describe('a signed member list', () => {
  let authority: CertificateIssuer;
  let verifier: StatementVerifier;

  before(async () => {
    authority = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
    verifier = new StatementVerifier({ domain: DOMAIN, trust: () => authority.ca });
  });

  const signer = (): StatementSigner => new StatementSigner({ issuer: () => authority });

  it('contains the digest of the canonical form, regardless of member order', async () => {
    const protocol = readFileSync(new URL('../../../../../docs/reference/protocol.md', import.meta.url), 'utf8');
    const attestor = new MembershipSigner(signer(), HOUR_MS, unexpected);
    for (const [canonical, members] of VECTORS) {
      const verdict = await verifier.membership(attestor.attest(17n, members));
      assert.ok(verdict.kind === 'verified');
      const { revision, sha256 } = verdict.content;
      assert.equal(revision, 17n);
      const shown = canonical === '' ? '(no root proxy)' : canonical;
      assert.ok(
        protocol.includes(`| \`${shown}\` | \`${sha256}\` |`),
        `docs/reference/protocol.md lacks ${shown} ${sha256}`,
      );
    }
  });

  it('is signed once per revision and list, and again after a renewal', () => {
    const attestor = new MembershipSigner(signer(), HOUR_MS, unexpected);
    const revision = 2n;
    const first = attestor.attest(revision, [member('p1', 7n)]);
    assert.equal(attestor.attest(revision, [member('p1', 7n)]), first);
    assert.notEqual(attestor.attest(3n, [member('p1', 7n)]), first);
    assert.notEqual(attestor.attest(revision, [member('p1', 8n)]), first);
    const again = attestor.attest(revision, [member('p1', 7n)]);
    attestor.renewed();
    assert.notEqual(attestor.attest(revision, [member('p1', 7n)]), again, 'ECDSA signatures differ each time');
  });

  it('is empty if signing fails, and the failure is reported', () => {
    const problems: string[] = [];
    const broken = { membership: () => unexpected('no key'), placement: () => unexpected('no key') };
    const attestor = new MembershipSigner(broken, HOUR_MS, (detail) => problems.push(detail));
    assert.equal(attestor.attest(2n, []), '');
    assert.deepEqual(problems, ['no key']);
  });
});
