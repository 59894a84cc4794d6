import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Identity } from '../certificates/identity.ts';
import { CertificateIssuer } from '../certificates/issuer.ts';
import { createRootCa } from '../certificates/root.ts';
import { membershipDigest } from './digest.ts';
import { loadRegistrySigningKey } from './registry-key.ts';
import type { StatementKey } from './registry-key.ts';
import { StatementSigner } from './signer.ts';
import { StatementVerifier } from './verifier.ts';
import type { VerifierOptions } from './verifier.ts';

const DOMAIN = 'xylem.internal';
const HOUR_MS = 3_600_000;
const REGISTRY: Identity = { kind: 'registry', registry: 'r1' };
const ca = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });

async function keyOf(identity: Identity, issuer = ca): Promise<StatementKey> {
  const issued = await issuer.issue(identity, HOUR_MS);
  return loadRegistrySigningKey({ ...issued, key: issued.key.reveal() });
}

async function verdictOn(key: StatementKey, options: Partial<VerifierOptions> = {}): Promise<string> {
  const signer = new StatementSigner({ issuer: () => key });
  const statement = signer.membership({ revision: 1n, sha256: membershipDigest('') }, 24 * HOUR_MS);
  const verifier = new StatementVerifier({ domain: DOMAIN, trust: () => ca.ca, hasExternalCa: true, ...options });
  const verdict = await verifier.membership(statement);
  return verdict.kind === 'refused' ? verdict.detail : verdict.kind;
}

test("a registry's own key is accepted only with an external CA", async () => {
  const key = await keyOf(REGISTRY);
  assert.equal(await verdictOn(key), 'verified');
  assert.match(await verdictOn(key, { hasExternalCa: false }), /header/);
});

test('no other identity can sign statements', async () => {
  const others: readonly Identity[] = [
    { kind: 'proxy', proxy: 'p1' },
    { kind: 'agent', leaf: 'berlin', agent: 'a1' },
    { kind: 'user', user: 'admin@r1' },
  ];
  for (const identity of others) assert.match(await verdictOn(await keyOf(identity)), /^invalid signer/);
});

test('the registry certificate must be trusted, unexpired and match the signing key', async () => {
  const otherCa = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
  const [key, otherKey] = [await keyOf(REGISTRY), await keyOf(REGISTRY, otherCa)];
  assert.match(await verdictOn(otherKey), /^invalid signer/);
  assert.match(await verdictOn(key, { now: () => Date.now() + 2 * HOUR_MS }), /^invalid signer.*expired/);
  assert.match(await verdictOn({ ...key, signingKey: otherKey.signingKey }), /not signed/);
});
