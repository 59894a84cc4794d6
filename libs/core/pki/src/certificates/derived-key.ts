import { createECDH, createPrivateKey, hkdfSync } from 'node:crypto';
import type { KeyObject } from 'node:crypto';

const SECRET_BYTES = 32;

/** Derives 32 bytes from a secret with HKDF-SHA256, using `purpose` as the label. */
export function deriveSecret(secret: Uint8Array, purpose: string): Buffer {
  return Buffer.from(hkdfSync('sha256', secret, '', purpose, SECRET_BYTES));
}

/** Deterministically derives a P-256 private key from a secret and a purpose. */
export function deriveP256Key(secret: Uint8Array, purpose: string): KeyObject {
  const ecdh = createECDH('prime256v1');
  const d = deriveSecret(secret, purpose);
  ecdh.setPrivateKey(d);
  const point = ecdh.getPublicKey();
  const [x = '', y = ''] = [point.subarray(1, 33), point.subarray(33)].map((half) => half.toString('base64url'));
  return createPrivateKey({ key: { kty: 'EC', crv: 'P-256', d: d.toString('base64url'), x, y }, format: 'jwk' });
}
