/** Makes certificates, and reads requests for them. Only registries load this file: its library takes 6 MB. */
// Side effect, and first: @peculiar/x509 does not load without it.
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
import { isP256, RequestError, spkiOf } from './keys.ts';
import type { RootKey } from './root.ts';
import { BACKDATE_MS } from './verified-certificate.ts';

cryptoProvider.set(webcrypto);

/** ECDSA P-256 with SHA-256: what every TLS 1.3 stack speaks, with small certificates and cheap handshakes. */
export const KEY_ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const;

/** X.509 counts whole seconds. */
const SECOND_MS = 1_000;

export type KeyPair = webcrypto.CryptoKeyPair;

export async function generateKeyPair(): Promise<KeyPair> {
  return webcrypto.subtle.generateKey(KEY_ALGORITHM, true, ['sign', 'verify']);
}

/** PKCS #8 PEM. */
export function exportPrivateKey(key: webcrypto.CryptoKey): string {
  return KeyObject.from(key).export({ type: 'pkcs8', format: 'pem' }).toString();
}

export async function signerOf({ pem, key }: RootKey): Promise<Signer> {
  const der = PemConverter.decodeFirst(key);
  const privateKey = await webcrypto.subtle.importKey('pkcs8', der, KEY_ALGORITHM, false, ['sign']);
  return { certificate: new X509Certificate(pem), privateKey };
}

/** The key of a PKCS #10 request (PEM). Rejects with a RequestError when it is malformed, not signed by its own key, or not P-256. */
export async function requestedKey(text: string): Promise<KeyObject> {
  let request: Pkcs10CertificateRequest;
  let key: KeyObject;
  try {
    request = new Pkcs10CertificateRequest(PemConverter.decodeFirst(text));
    key = createPublicKey({ key: Buffer.from(request.publicKey.rawData), format: 'der', type: 'spki' });
  } catch (error) {
    throw new RequestError('is not PKCS #10 in PEM', { cause: error });
  }
  if (!isP256(key)) throw new RequestError('does not carry an ECDSA P-256 key');
  const proven = await request.verify(webcrypto).catch(() => false);
  if (!proven) throw new RequestError('is not signed by the key it carries');
  return key;
}

/** DNS SANs of an identity: they only serve the TLS name check, never authorisation. */
function dnsNames(identity: Identity, domain: string): readonly string[] {
  switch (identity.kind) {
    case 'proxy':
      return [`${identity.proxy}.${domain}`, domain];
    case 'registry':
      return [`registry.${domain}`, `enrol.${domain}`];
    case 'agent':
    case 'user':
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
      return [ExtendedKeyUsage.clientAuth];
  }
}

export interface Signer {
  readonly certificate: X509Certificate;
  readonly privateKey: webcrypto.CryptoKey;
}

export interface Validity {
  readonly notBefore: Date;
  readonly notAfter: Date;
}

/** From `BACKDATE_MS` before now to `ttlMs` after it, but never past the end of the signing certificate. */
export function validity(now: number, ttlMs: number, limit?: Date): Validity {
  const notAfter = new Date(Math.ceil((now + ttlMs) / SECOND_MS) * SECOND_MS);
  return {
    notBefore: new Date(Math.floor((now - BACKDATE_MS) / SECOND_MS) * SECOND_MS),
    notAfter: limit !== undefined && limit < notAfter ? limit : notAfter,
  };
}

/** A root certificate, signed by itself. It signs end entities and no other authorities. */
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

/** An end-entity certificate with exactly the names and usages of docs/reference/protocol.md, whatever a request asked for. */
export async function makeIdentityCertificate(
  identity: Identity,
  domain: string,
  key: KeyObject,
  lifetime: Validity,
  signer: Signer,
): Promise<X509Certificate> {
  const uri = identityUri(identity, domain);
  const publicKey = new Uint8Array(spkiOf(key));
  const names: JsonGeneralNames = [
    { type: 'url', value: uri },
    ...dnsNames(identity, domain).map((value) => ({ type: 'dns' as const, value })),
  ];
  return X509CertificateGenerator.create({
    // The subject stays empty of meaning: nothing may ever be read from it.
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
