import { isDomain } from './identity.ts';
import { certificateFingerprint } from './keys.ts';
import { derToPem } from './pem.ts';

/** A root CA certificate and its private key. Anyone with a copy can issue certificates for the trust domain. */
export interface RootKey {
  /** SHA-256 of the certificate's DER, lower-case hex. */
  readonly fingerprint: string;
  /** PEM of the certificate. */
  readonly pem: string;
  /** PKCS #8 PEM. */
  readonly key: string;
  /** Expiry time in Unix milliseconds. */
  readonly notAfterMs: number;
}

const DAY_MS = 24 * 60 * 60_000;
/** Root CA lifetime (ten years). Roots are expected to be rotated long before they expire. */
const ROOT_TTL_MS = 3_650 * DAY_MS;

/** Creates a root CA with a new key. Throws a RangeError if the domain is invalid. */
export async function createRootCa(domain: string, nowMs = Date.now(), ttlMs = ROOT_TTL_MS): Promise<RootKey> {
  if (!isDomain(domain)) throw new RangeError(`domain ${JSON.stringify(domain)} is not a lower-case DNS name`);
  const { exportPrivateKey, generateKeyPair, makeRootCertificate, computeValidity } = await import('./x509.ts');
  const keys = await generateKeyPair();
  const certificate = await makeRootCertificate(`Xylem root CA of ${domain}`, keys, computeValidity(nowMs, ttlMs));
  const der = new Uint8Array(certificate.rawData);
  return {
    fingerprint: certificateFingerprint(der),
    pem: derToPem(der),
    key: exportPrivateKey(keys.privateKey),
    notAfterMs: certificate.notAfter.getTime(),
  };
}
