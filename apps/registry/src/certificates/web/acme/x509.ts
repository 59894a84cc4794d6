/** Creates the CSRs, challenge certificates and certificate IDs that ACME needs. */
// This import must come first: @peculiar/x509 needs its side effect in order to load.
import 'reflect-metadata';
import { KeyObject, createHash, webcrypto } from 'node:crypto';
import {
  AuthorityKeyIdentifierExtension,
  Extension,
  Pkcs10CertificateRequestGenerator,
  SubjectAlternativeNameExtension,
  X509Certificate,
  X509CertificateGenerator,
} from '@peculiar/x509';
import type { AcmeChallengeCertificate } from './records.ts';
import { toIdentifier } from './identifiers.ts';

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const;
/** The id-pe-acmeIdentifier extension of RFC 8737. */
const ACME_IDENTIFIER = '1.3.6.1.5.5.7.1.31';
/** The DER header of a 32-byte OCTET STRING. */
const DIGEST_HEADER = Buffer.of(0x04, 0x20);

/** Returns a new private key in PEM format, and a DER-encoded CSR for the names. */
export async function createAcmeCsr(names: readonly string[]): Promise<{ readonly key: string; readonly csr: Buffer }> {
  const { keys, key } = await generateKeys();
  // The subject stays empty, because a common name is limited to 64 characters and a host name is not.
  const parameters = { keys, signingAlgorithm: ALGORITHM, extensions: [alternativeNames(names)] };
  const request = await Pkcs10CertificateRequestGenerator.create(parameters, webcrypto);
  return { key, csr: Buffer.from(request.rawData) };
}

/** Creates the self-signed certificate that answers a TLS-ALPN-01 challenge (RFC 8737, section 3). */
export async function createChallengeCertificate(
  name: string,
  keyAuthorization: string,
): Promise<AcmeChallengeCertificate> {
  const { keys, key } = await generateKeys();
  const digest = createHash('sha256').update(keyAuthorization).digest();
  const proof = new Extension(ACME_IDENTIFIER, true, Uint8Array.from([...DIGEST_HEADER, ...digest]));
  const parameters = {
    name: 'CN=xylem',
    keys,
    signingAlgorithm: ALGORITHM,
    extensions: [alternativeNames([name]), proof],
  };
  const certificate = await X509CertificateGenerator.createSelfSigned(parameters, webcrypto);
  return { cert: certificate.toString('pem'), key };
}

/** Returns the ID of the first certificate in a PEM chain (RFC 9773, section 4.1). */
export function acmeCertificateId(chain: string): string {
  const certificate = new X509Certificate(chain);
  const keyId = certificate.getExtension(AuthorityKeyIdentifierExtension)?.keyId;
  if (keyId === undefined) throw new Error('the certificate has no authority key identifier');
  // DER puts a zero byte before a positive integer whose first bit is set.
  const serial = certificate.serialNumber.replace(/^(?=[89a-f])/i, '00');
  return [keyId, serial].map((hex) => Buffer.from(hex, 'hex').toString('base64url')).join('.');
}

function alternativeNames(names: readonly string[]): Extension {
  return new SubjectAlternativeNameExtension(names.map(toIdentifier));
}

async function generateKeys(): Promise<{ readonly keys: webcrypto.CryptoKeyPair; readonly key: string }> {
  const keys = await webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify']);
  return { keys, key: KeyObject.from(keys.privateKey).export({ type: 'pkcs8', format: 'pem' }).toString() };
}
