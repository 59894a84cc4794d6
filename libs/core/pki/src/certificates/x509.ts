/** Creates certificates and parses CSRs. Load this module on demand, because its library uses 6 MB. */
// This import must come first: @peculiar/x509 needs its side effect in order to load.
import 'reflect-metadata';
import { createPublicKey, KeyObject, webcrypto } from 'node:crypto';
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  KeyUsageFlags,
  KeyUsagesExtension,
  PemConverter,
  Pkcs10CertificateRequest,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509Certificate,
  X509CertificateGenerator,
  cryptoProvider,
} from '@peculiar/x509';
import type { JsonGeneralNames } from '@peculiar/x509';
import { identityUri } from './identity.ts';
import type { Identity } from './identity.ts';
import { isP256, CsrError, exportSpki } from './keys.ts';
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

export async function importCaSigner({ pem, key }: { readonly pem: string; readonly key: string }): Promise<CaSigner> {
  const der = PemConverter.decodeFirst(key);
  const privateKey = await webcrypto.subtle.importKey('pkcs8', der, KEY_ALGORITHM, false, ['sign']);
  return { certificate: new X509Certificate(pem), privateKey };
}

/** Returns the public key of a CSR (PEM). Rejects if the CSR is malformed, not self-signed or not P-256. */
export async function readCsrPublicKey(text: string): Promise<KeyObject> {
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
  return key;
}

/** Returns the DNS SANs of an identity. They are used for TLS host name checks only, never for authorisation. */
function dnsNames(identity: Identity, domain: string): readonly string[] {
  switch (identity.kind) {
    case 'proxy':
      return [`${identity.proxy}.${domain}`, domain];
    case 'registry':
      return [`registry.${domain}`, `enrol.${domain}`];
    case 'agent':
    case 'user':
    case 'delegate':
      return [];
  }
}

function extendedKeyUsages(identity: Identity): ExtendedKeyUsage[] {
  switch (identity.kind) {
    case 'proxy':
    case 'registry':
      return [ExtendedKeyUsage.serverAuth, ExtendedKeyUsage.clientAuth];
    case 'agent':
    case 'user':
    case 'delegate':
      return [ExtendedKeyUsage.clientAuth];
  }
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

/** Creates an end-entity certificate with the SANs and usages of docs/reference/protocol.md, regardless of the CSR. */
export async function makeIdentityCertificate(
  identity: Identity,
  domain: string,
  key: KeyObject,
  lifetime: Validity,
  signer: CaSigner,
): Promise<X509Certificate> {
  const uri = identityUri(identity, domain);
  const publicKey = new Uint8Array(exportSpki(key));
  const names: JsonGeneralNames = [
    { type: 'url', value: uri },
    ...dnsNames(identity, domain).map((value) => ({ type: 'dns' as const, value })),
  ];
  return X509CertificateGenerator.create({
    // The subject is a constant. Identity must only ever be read from the URI SAN.
    subject: [{ CN: ['xylem'] }],
    issuer: signer.certificate.subjectName,
    publicKey,
    signingKey: signer.privateKey,
    ...lifetime,
    signingAlgorithm: KEY_ALGORITHM,
    extensions: [
      new BasicConstraintsExtension(false, undefined, true),
      new KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
      new ExtendedKeyUsageExtension(extendedKeyUsages(identity)),
      new SubjectAlternativeNameExtension(names),
      await SubjectKeyIdentifierExtension.create(publicKey),
      await AuthorityKeyIdentifierExtension.create(signer.certificate.publicKey),
    ],
  });
}
