import { createHash, createPublicKey, generateKeyPairSync, sign } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { Secret } from '../credentials/secret.ts';
import { pemBlock } from './pem.ts';

/** A key, and the proof of its possession that a registry signs a certificate for. */
export interface KeyWithRequest {
  /** PKCS #8 PEM. */
  readonly key: Secret<string>;
  /** PKCS #10 PEM. It has no name: the token or the certificate shown says whose certificate it will be. */
  readonly request: string;
}

/** A certificate request that cannot be signed. */
export class RequestError extends Error {
  constructor(message: string, options?: ErrorOptions) {
    super(`certificate request: ${message}`, options);
    this.name = 'RequestError';
  }
}

/** The parts of a request (RFC 2986) that never differ, in DER. */
const VERSION = Buffer.from('020100', 'hex');
const NO_SUBJECT = Buffer.from('3000', 'hex');
const NO_ATTRIBUTES = Buffer.from('a000', 'hex');
const ECDSA_WITH_SHA256 = Buffer.from('300a06082a8648ce3d040302', 'hex');
const SEQUENCE = 0x30;
const BIT_STRING = 0x03;

/** A new P-256 key, as PKCS #8 PEM. */
export function makePrivateKey(): Secret<string> {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return new Secret(privateKey.export({ type: 'pkcs8', format: 'pem' }).toString());
}

/** The request for a key. Written here, so that an agent renews without loading `x509.ts`. Throws when the text is no P-256 key. */
export function requestFor(key: Secret<string>): KeyWithRequest {
  const publicKey = publicKeyOf(key);
  if (!isP256(publicKey)) throw new RequestError('needs an ECDSA P-256 key');
  const signed = element(SEQUENCE, VERSION, NO_SUBJECT, spkiOf(publicKey), NO_ATTRIBUTES);
  const signature = element(BIT_STRING, Buffer.of(0), sign('sha256', signed, key.reveal()));
  return { key, request: pemBlock('CERTIFICATE REQUEST', element(SEQUENCE, signed, ECDSA_WITH_SHA256, signature)) };
}

/** DER, for less than 256 bytes of content. */
function element(tag: number, ...parts: readonly Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  const length = content.length < 0x80 ? [content.length] : [0x81, content.length];
  return Buffer.concat([Buffer.of(tag, ...length), content]);
}

/** SHA-256 of the key of a request. Rejects with a RequestError when it is malformed, not signed by its own key, or not P-256. */
export async function requestedKeyFingerprint(request: string): Promise<string> {
  const { requestedKey } = await import('./x509.ts');
  return keyFingerprint(await requestedKey(request));
}

export function publicKeyOf(key: Secret<string>): KeyObject {
  return createPublicKey({ key: key.reveal(), format: 'pem' });
}

export function isP256(key: KeyObject): boolean {
  return key.asymmetricKeyDetails?.namedCurve === 'prime256v1';
}

/** SubjectPublicKeyInfo in DER. */
export function spkiOf(publicKey: KeyObject): Buffer {
  return publicKey.export({ type: 'spki', format: 'der' });
}

/** SHA-256 of a public key's SubjectPublicKeyInfo, lower-case hex. */
export function keyFingerprint(publicKey: KeyObject): string {
  return createHash('sha256').update(spkiOf(publicKey)).digest('hex');
}

/** SHA-256 of a certificate's DER, lower-case hex. */
export function certificateFingerprint(der: Uint8Array): string {
  return createHash('sha256').update(der).digest('hex');
}
