import { createPrivateKey } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { pemToDer } from '../certificates/pem.ts';
import { verifyCertificate } from '../certificates/verified-certificate.ts';
import type { TlsMaterial } from '../credentials/tls-material.ts';

// With an external CA, registries do not have the root key. Each registry signs statements with the key of its own
// certificate, and sends that certificate in the JWS header `x5c` (RFC 7515, 4.1.6).

export interface StatementKey {
  readonly signingKey: KeyObject;
  /** The registry certificate for `signingKey`, as base64 DER. Absent for a root key. */
  readonly x5c?: readonly [string];
}

export function loadRegistrySigningKey({ cert, key }: TlsMaterial): StatementKey {
  return { signingKey: createPrivateKey(key), x5c: [pemToDer(cert)[0]?.toString('base64') ?? ''] };
}

/**
 * Returns the public key in `x5c` if it is a valid registry certificate of the domain, or an error message otherwise.
 */
export function verifyRegistryKey(x5c: string, trust: string, domain: string, nowMs: number): KeyObject | string {
  const verdict = verifyCertificate(Buffer.from(x5c, 'base64'), trust, nowMs, { domain, eku: 'server' });
  if (verdict.kind === 'problem') return `invalid signer: ${verdict.detail}`;
  return verdict.identity.kind === 'registry' ? verdict.publicKey : 'invalid signer: it is not a registry';
}
