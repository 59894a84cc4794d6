import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { StatementSigner } from './signer.ts';
import { StatementVerifier } from './verifier.ts';
import { CertificateIssuer } from '../certificates/issuer.ts';
import { createRootCa } from '../certificates/root.ts';

const DOMAIN = 'xylem.internal';
const HOUR_MS = 3_600_000;
const TOKEN = { user: 'alice@example.com', domain: DOMAIN, login: '0123456789abcdef' };

const authority = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });

function verifierAt(nowMs: number): StatementVerifier {
  return new StatementVerifier({ domain: DOMAIN, trust: () => authority.ca, now: () => nowMs });
}

describe('an access token', () => {
  const signer = new StatementSigner({ issuer: () => authority });
  const text = signer.accessToken(TOKEN, 12 * HOUR_MS);

  it('identifies the user until it expires', async () => {
    const verdict = await verifierAt(Date.now()).accessToken(text);
    assert.ok(verdict.kind === 'verified');
    assert.deepEqual(verdict.content, TOKEN);
    assert.equal(verdict.expiresAtMs - verdict.issuedAtMs, 12 * HOUR_MS);
    assert.equal((await verifierAt(Date.now() + 11 * HOUR_MS).accessToken(text)).kind, 'verified');
    assert.match(
      JSON.stringify(await verifierAt(Date.now() + 13 * HOUR_MS).accessToken(text)),
      /expired 3[0-9]{3} s ago/,
    );
  });

  it('fits in an HTTP CONNECT request', () => {
    assert.ok(text.length < 4_096, `${text.length} characters`);
  });

  it('is not interchangeable with other kinds of statement', async () => {
    const verifier = verifierAt(Date.now());
    assert.equal((await verifier.session(text)).kind, 'refused');
    assert.equal((await verifier.leafPolicy(text)).kind, 'refused');
    const membership = signer.membership({ revision: 1n, sha256: '0'.repeat(64) }, HOUR_MS);
    assert.equal((await verifier.accessToken(membership)).kind, 'refused');
  });

  it('is valid only in its own domain', async () => {
    const elsewhere = signer.accessToken({ ...TOKEN, domain: 'other.internal' }, HOUR_MS);
    assert.match(JSON.stringify(await verifierAt(Date.now()).accessToken(elsewhere)), /another domain/);
  });
});
