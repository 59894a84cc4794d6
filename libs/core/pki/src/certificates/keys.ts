import { createHash, createPublicKey, generateKeyPairSync, sign } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { Secret } from '../credentials/secret.ts';
import { pemBlock } from './pem.ts';

export interface KeyWithCsr {
  /** PKCS #8 PEM. */
  readonly key: Secret<string>;
  /**
   * The CSR, as PKCS #10 PEM. It names no identity, because the join token or current certificate determines the
   * identity.
   */
  readonly request: string;
}

/** A certificate request that cannot be signed. */
export class CsrError extends Error {
  constructor(message: string, options?: ErrorOptions) {
    super(`certificate request: ${message}`, options);
    this.name = 'RequestError';
  }
}

/** DER encodings of the constant fields of a CSR (RFC 2986). */
const VERSION = Buffer.from('020100', 'hex');
/**
 * The subject `OU=ca-handover`, which announces that the client follows CA hand-overs. Older registries ignore a CSR's
 * subject, but reject unknown fields in a request.
 */
const SUBJECT = Buffer.concat([Buffer.from('301631143012060355040b0c0b', 'hex'), Buffer.from('ca-handover')]);
const NO_ATTRIBUTES = Buffer.from('a000', 'hex');
const ECDSA_WITH_SHA256 = Buffer.from('300a06082a8648ce3d040302', 'hex');
const SEQUENCE = 0x30;
const BIT_STRING = 0x03;

/** Generates a P-256 private key, as PKCS #8 PEM. */
export function generatePrivateKey(): Secret<string> {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return new Secret(privateKey.export({ type: 'pkcs8', format: 'pem' }).toString());
}

/**
 * Creates a CSR for a P-256 key, and throws for other key types. Encodes the DER directly, so that agents need not load
 * `x509.ts`.
 */
export function createCsr(key: Secret<string>): KeyWithCsr {
  const publicKey = derivePublicKey(key);
  if (!isP256(publicKey)) throw new CsrError('needs an ECDSA P-256 key');
  const signed = encodeDerElement(SEQUENCE, VERSION, SUBJECT, exportSpki(publicKey), NO_ATTRIBUTES);
  return { key, request: pemBlock('CERTIFICATE REQUEST', signDer(signed, key.reveal())) };
}

/** Completes a CSR or a certificate: appends the algorithm and the signature of a P-256 key to the content. */
export function signDer(content: Buffer, key: KeyObject | string): Buffer {
  const signature = encodeDerElement(BIT_STRING, Buffer.of(0), sign('sha256', content, key));
  return encodeDerElement(SEQUENCE, content, ECDSA_WITH_SHA256, signature);
}

/** Whether the author of a CSR (PEM) follows CA hand-overs. */
export function announcesHandovers(request: string): boolean {
  return Buffer.from(request.replaceAll(/-----[A-Z ]+-----/g, ''), 'base64').includes(SUBJECT);
}

/** Encodes a DER element. The content must be shorter than 64 KiB. */
function encodeDerElement(tag: number, ...parts: readonly Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  const { length: size } = content;
  const length = size < 0x80 ? [size] : size < 0x100 ? [0x81, size] : [0x82, size >> 8, size & 0xff];
  return Buffer.concat([Buffer.of(tag, ...length), content]);
}

export function derivePublicKey(key: Secret<string>): KeyObject {
  return createPublicKey({ key: key.reveal(), format: 'pem' });
}

export function isP256(key: KeyObject): boolean {
  return key.asymmetricKeyDetails?.namedCurve === 'prime256v1';
}

/** SubjectPublicKeyInfo in DER. */
export function exportSpki(publicKey: KeyObject): Buffer {
  return publicKey.export({ type: 'spki', format: 'der' });
}

/** SHA-256 of a public key's SubjectPublicKeyInfo, lower-case hex. */
export function keyFingerprint(publicKey: KeyObject): string {
  return createHash('sha256').update(exportSpki(publicKey)).digest('hex');
}

/** SHA-256 of a certificate's DER, lower-case hex. */
export function certificateFingerprint(der: Uint8Array): string {
  return createHash('sha256').update(der).digest('hex');
}
