/**
 * How a delegated login enters a locked node. The key of its parent, which an SSH key has signed, signs its certificate.
 * A registry therefore cannot delegate a signed login by itself.
 */
import { createPublicKey, sign, verify } from 'node:crypto';
import { exportSpki, isP256, keyFingerprint } from '../certificates/keys.ts';
import type { SignedLogin } from './subjects.ts';

type Parent = Pick<SignedLogin, 'key' | 'notAfterMs' | 'signature'>;

function formatSubject(certificate: Uint8Array): Buffer {
  return Buffer.concat([Buffer.from('xylem-delegation-v1\n'), certificate]);
}

/** Returns what the delegated login presents in place of an SSH signature. The certificate is DER, and the key PEM. */
export function endorseDelegation(certificate: Uint8Array, privateKey: string, parent: Omit<Parent, 'key'>): string {
  const proof = [exportSpki(createPublicKey(privateKey)), sign('sha256', formatSubject(certificate), privateKey)];
  return `${proof.map((bytes) => bytes.toString('base64')).join(' ')} ${parent.notAfterMs}\n${parent.signature}`;
}

/** Returns the login that has signed the certificate, whose own SSH signature is yet to be verified. */
export function readEndorsement(certificate: Uint8Array, text: string): Parent | undefined {
  const [, spki = '', proof = '', notAfterMs, signature = ''] = /^(\S+) (\S+) (\d+)\n(.*)$/s.exec(text) ?? [];
  try {
    const key = createPublicKey({ key: Buffer.from(spki, 'base64'), format: 'der', type: 'spki' });
    const isValid = isP256(key) && verify('sha256', formatSubject(certificate), key, Buffer.from(proof, 'base64'));
    return isValid ? { key: keyFingerprint(key), notAfterMs: Number(notAfterMs), signature } : undefined;
  } catch {
    return undefined;
  }
}
