// This import must come first: @peculiar/x509 needs its side effect in order to load.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { createPrivateKey } from 'node:crypto';
import { before, describe, it } from 'node:test';
import { ExtendedKeyUsage, X509Certificate } from '@peculiar/x509';
import type { JsonGeneralNames } from '@peculiar/x509';
import { KEY_ALGORITHM } from './x509.ts';
import type { CaSigner } from './x509.ts';
import type { Identity, IdentityProblem } from './identity.ts';
import { derToPem } from './pem.ts';
import { forge, forgeRoot } from '../testing/forged.ts';
import type { ForgeOptions } from '../testing/forged.ts';
import { readUriSansFromPem, readVerifiedCertificate, verifyCertificate } from './verified-certificate.ts';

const DOMAIN = 'xylem.internal';
const HOUR_MS = 3_600_000;
const CLIENT = { domain: DOMAIN, eku: 'client' } as const;
const AGENT = { kind: 'agent', leaf: 'berlin', agent: 'a1' } as const;
const NOW = Date.now();

/** Returns the identity in a certificate, or the reason why the certificate is rejected. */
function identityIn(...shown: Parameters<typeof verifyCertificate>): Identity | IdentityProblem {
  const verified = verifyCertificate(...shown);
  return verified.kind === 'problem' ? verified : verified.identity;
}

function derOf(certificate: X509Certificate): Uint8Array {
  return new Uint8Array(certificate.rawData);
}

function problemWith(der: Uint8Array | undefined, trust: string, nowMs = NOW): string {
  const result = identityIn(der, trust, nowMs, CLIENT);
  return result.kind === 'problem' ? result.detail : `accepted ${result.kind}`;
}

describe('a certificate presented outside a handshake', () => {
  let root: CaSigner;
  let trust: string;
  before(async () => {
    root = await forgeRoot();
    trust = derToPem(derOf(root.certificate));
  });
  const shown = async (wish: ForgeOptions = {}): Promise<Uint8Array> => (await forge(root, wish)).der;

  it('yields its identity if any trusted root signed it', async () => {
    assert.deepEqual(identityIn(await shown(), trust, NOW, CLIENT), AGENT);
    const other = derToPem(derOf((await forgeRoot()).certificate));
    assert.deepEqual(identityIn(await shown(), `${other}${trust}`, NOW, CLIENT), AGENT);
  });

  it('A1: is rejected without throwing if any byte is corrupted', async () => {
    const der = await shown();
    for (const [at, byte] of der.entries()) {
      const broken = der.with(at, byte ^ 0x20);
      assert.doesNotThrow(() => readUriSansFromPem(derToPem(broken)), `byte ${at}`);
      assert.doesNotThrow(() => readVerifiedCertificate(broken, NOW, CLIENT), `byte ${at}`);
    }
  });

  it('A1: is rejected if it is malformed or signed by an untrusted root', async () => {
    const der = await shown();
    const nowhere = /is not signed by a trusted root CA/;
    assert.match(problemWith(der, derToPem(derOf((await forgeRoot()).certificate))), nowhere);
    assert.match(problemWith(der, ''), nowhere);
    const changed = Buffer.from(der);
    changed[changed.length - 3] = (changed[changed.length - 3] ?? 0) ^ 1;
    assert.match(problemWith(changed, trust), nowhere);
    assert.match(problemWith(undefined, trust), /no certificate/);
    assert.match(problemWith(Buffer.from('nonsense'), trust), /not valid X\.509/);
    assert.match(problemWith(Buffer.from(derToPem(der)), trust), /not valid X\.509/);
    assert.match(problemWith(Buffer.concat([der, Buffer.alloc(1)]), trust), /not valid X\.509/);
    assert.match(problemWith(Buffer.alloc(9_000), trust), /not valid X\.509/);
  });

  it('A1: is rejected if OpenSSL does not recognize its key type', async () => {
    const strange = Buffer.from(await shown());
    const ecPublicKey = Buffer.from('06072a8648ce3d0201', 'hex');
    const at = strange.indexOf(ecPublicKey);
    strange[at + ecPublicKey.length - 1] = 0x7f;
    assert.match(problemWith(strange, trust), /not valid X\.509/);
  });

  it('A1: is rejected outside its validity period and after the root expires', async () => {
    assert.match(problemWith(await shown({ from: NOW + 1_000 }), trust), /the certificate is not valid yet/);
    assert.match(problemWith(await shown({ to: NOW - 1_000 }), trust), /the certificate has expired/);
    const long = await shown({ to: NOW + 90 * HOUR_MS });
    assert.match(problemWith(long, trust, NOW + 20 * HOUR_MS), /the root CA certificate has expired/);
  });

  it('A1: is rejected if it is a CA certificate or its issuer is not a CA', async () => {
    assert.match(problemWith(await shown({ ca: true }), trust), /is a CA certificate/);
    assert.match(problemWith(derOf(root.certificate), trust), /is a CA certificate/);
    const issued = await forge(root);
    const leaf = new X509Certificate(issued.der);
    const privateKey = createPrivateKey(issued.key).toCryptoKey(KEY_ALGORITHM, false, ['sign']);
    const { der } = await forge({ certificate: leaf, privateKey });
    assert.match(problemWith(der, trust), /is not signed by a trusted root/);
    assert.match(problemWith(der, derToPem(derOf(leaf))), /is not signed by a trusted root/);
  });

  it('A1: is rejected if it lacks the required key usage', async () => {
    const serverOnly = await shown({ usages: [ExtendedKeyUsage.serverAuth] });
    assert.match(problemWith(serverOnly, trust), /not valid for client authentication/);
    assert.match(
      problemWith(await shown({ usages: [ExtendedKeyUsage.codeSigning] }), trust),
      /not valid for client authentication/,
    );
    const verdict = identityIn(await shown(), trust, NOW, { domain: DOMAIN, eku: 'server' });
    assert.ok(verdict.kind === 'problem' && verdict.detail.includes('not valid for server authentication'));
  });

  it('A1: is rejected unless it has exactly one canonical identity in the domain', async () => {
    const url = (value: string): JsonGeneralNames => [{ type: 'url', value }];
    const base = `spiffe://${DOMAIN}/leaf/berlin/agent/a1`;
    const wrong = [
      [...url(base), ...url(`spiffe://${DOMAIN}/leaf/tokyo/agent/a1`)],
      [{ type: 'dns', value: 'a1.xylem.internal' }] satisfies JsonGeneralNames,
      url('spiffe://other.internal/leaf/berlin/agent/a1'),
      url(`spiffe://${DOMAIN}/leaf/berlin%2ftokyo/agent/a1`),
      url(`spiffe://${DOMAIN}/leaf/../agent/a1`),
      url(`spiffe://${DOMAIN}/leaf/Berlin/agent/a1`),
      url(`spiffe://${DOMAIN}/leaf/berlin/agent/a1\0`),
      url(`${base}/`),
      url(`SPIFFE://${DOMAIN}/leaf/berlin/agent/a1`),
    ];
    for (const names of wrong)
      assert.match(problemWith(await shown({ names }), trust), /name|domain|Xylem identity/, JSON.stringify(names));
  });

  it('gets the same checks when TLS has verified its signature', async () => {
    const read = async (wish: ForgeOptions): Promise<string> => {
      const verified = readVerifiedCertificate(await shown(wish), NOW, CLIENT);
      return verified.kind === 'problem' ? verified.detail : verified.identity.kind;
    };
    assert.equal(await read({}), 'agent');
    assert.match(await read({ to: NOW - 1_000 }), /has expired/);
    assert.match(await read({ ca: true }), /CA certificate/);
    assert.match(await read({ usages: [ExtendedKeyUsage.serverAuth] }), /not valid for client authentication/);
    assert.match(await read({ names: [] }), /no URI name/);
  });
});
