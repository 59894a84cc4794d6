/** Creates self-signed certificates and parses CSRs. Load this module on demand, because its library uses 6 MB. */
// This import must come first: @peculiar/x509 needs its side effect in order to load.
import 'reflect-metadata';
import { createPublicKey, KeyObject, webcrypto } from 'node:crypto';
import { isIP } from 'node:net';
import {
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  KeyUsageFlags,
  KeyUsagesExtension,
  PemConverter,
  Pkcs10CertificateRequest,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509CertificateGenerator,
  cryptoProvider,
} from '@peculiar/x509';
import type { X509Certificate } from '@peculiar/x509';
import { BoundedMap } from '@xylem/base/bounded-map';
import { isP256, CsrError } from './keys.ts';
import { BACKDATE_MS } from './verified-certificate.ts';

cryptoProvider.set(webcrypto);

/** ECDSA P-256 with SHA-256, which every TLS 1.3 stack supports and which makes handshakes small and cheap. */
export const KEY_ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const;

/** X.509 timestamps have a resolution of one second. */
const SECOND_MS = 1_000;

export type KeyPair = webcrypto.CryptoKeyPair;

export async function generateKeyPair(): Promise<KeyPair> {
  return webcrypto.subtle.generateKey(KEY_ALGORITHM, true, ['sign', 'verify']);
}

/** Exports a private key as PKCS #8 PEM. */
export function exportPrivateKey(key: webcrypto.CryptoKey): string {
  return KeyObject.from(key).export({ type: 'pkcs8', format: 'pem' }).toString();
}

/** The keys of the latest valid CSRs. A registry needs the key first to decide on a request, and again to sign it. */
const verifiedRequests = new BoundedMap<string, KeyObject>(256);

/** Returns the public key of a CSR (PEM). Rejects if the CSR is malformed, not self-signed or not P-256. */
export async function readCsrPublicKey(text: string): Promise<KeyObject> {
  const known = verifiedRequests.get(text);
  if (known !== undefined) return known;
  let request: Pkcs10CertificateRequest;
  let key: KeyObject;
  try {
    request = new Pkcs10CertificateRequest(PemConverter.decodeFirst(text));
    key = createPublicKey({ key: Buffer.from(request.publicKey.rawData), format: 'der', type: 'spki' });
  } catch (error) {
    throw new CsrError('is not a PEM-encoded PKCS #10 request', { cause: error });
  }
  if (!isP256(key)) throw new CsrError('does not contain an ECDSA P-256 key');
  const proven = await request.verify(webcrypto).catch(() => false);
  if (!proven) throw new CsrError('is not signed by its own key');
  verifiedRequests.set(text, key);
  return key;
}

export interface CaSigner {
  readonly certificate: X509Certificate;
  readonly privateKey: webcrypto.CryptoKey;
}

export interface Validity {
  readonly notBefore: Date;
  readonly notAfter: Date;
}

/** Returns the period from `now - BACKDATE_MS` to `now + ttlMs`, capped at `limit`, the issuer's expiry. */
export function computeValidity(now: number, ttlMs: number, limit?: Date): Validity {
  const notAfter = new Date(Math.ceil((now + ttlMs) / SECOND_MS) * SECOND_MS);
  return {
    notBefore: new Date(Math.floor((now - BACKDATE_MS) / SECOND_MS) * SECOND_MS),
    notAfter: limit !== undefined && limit < notAfter ? limit : notAfter,
  };
}

/** Creates a self-signed root certificate that cannot sign intermediate CAs. */
export async function makeRootCertificate(
  subject: string,
  keys: KeyPair,
  lifetime: Validity,
): Promise<X509Certificate> {
  return X509CertificateGenerator.createSelfSigned({
    name: [{ CN: [subject] }],
    keys,
    ...lifetime,
    signingAlgorithm: KEY_ALGORITHM,
    extensions: [
      new BasicConstraintsExtension(true, 0, true),
      new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
      await SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  });
}

/**
 * Agents and the CLI open a WebSocket through an untrusted certificate only if it has a URI of this form. It names no
 * identity, because a certificate that the cluster CA has not signed fails every mutual TLS handshake.
 */
const ROOT_PROXY_MARKER = 'spiffe://self-signed.invalid/proxy/web';
/** The limit of RFC 5280, appendix A. */
const MAX_COMMON_NAME = 64;

/** Creates a self-signed server certificate for host names and IP addresses. */
export function makeWebCertificate(
  names: readonly string[],
  keys: KeyPair,
  lifetime: Validity,
): Promise<X509Certificate> {
  const hosts = names.map((value) => ({ type: isIP(value) === 0 ? 'dns' : 'ip', value }) as const);
  return X509CertificateGenerator.createSelfSigned({
    name: [{ O: ['Xylem'] }, { CN: [(names[0] ?? '').slice(0, MAX_COMMON_NAME)] }],
    keys,
    ...lifetime,
    signingAlgorithm: KEY_ALGORITHM,
    extensions: [
      new BasicConstraintsExtension(false, undefined, true),
      new ExtendedKeyUsageExtension([ExtendedKeyUsage.serverAuth]),
      new SubjectAlternativeNameExtension([...hosts, { type: 'url', value: ROOT_PROXY_MARKER }]),
    ],
  });
}

/** Creates a self-signed server and client certificate for 127.0.0.1. */
export function makeLoopbackCertificate(keys: KeyPair, lifetime: Validity): Promise<X509Certificate> {
  return X509CertificateGenerator.createSelfSigned({
    name: [{ CN: ['xylem loopback'] }],
    keys,
    ...lifetime,
    signingAlgorithm: KEY_ALGORITHM,
    extensions: [
      new ExtendedKeyUsageExtension([ExtendedKeyUsage.serverAuth, ExtendedKeyUsage.clientAuth]),
      new SubjectAlternativeNameExtension([{ type: 'ip', value: '127.0.0.1' }]),
    ],
  });
}
