import { X509Certificate } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { parseIdentity } from './identity.ts';
import type { Identity, IdentityProblem } from './identity.ts';
import { certificateFingerprint, isP256 } from './keys.ts';
import { rootRevocationName } from './known-roots.ts';
import { pemToDer } from './pem.ts';
import { readUriSans } from './uris.ts';

/** Certificates are backdated by this much, to tolerate peers with slow clocks. */
export const BACKDATE_MS = 5 * 60_000;

/** The trust domain and extended key usage that a certificate must have. */
export interface CertificatePurpose {
  /**
   * Accepts a certificate that is not yet valid. Use it only for renewal, which also checks the key against the store.
   */
  readonly mayBePostdated?: boolean;
  readonly domain: string;
  readonly eku: 'client' | 'server';
}

export interface VerifiedCertificate {
  readonly kind: 'verified';
  readonly identity: Identity;
  /** Issue time in Unix milliseconds. The validity period starts `BACKDATE_MS` earlier. */
  readonly issuedAtMs: number;
  /** Expiry time in Unix milliseconds. */
  readonly notAfterMs: number;
  readonly publicKey: KeyObject;
  /** The revocation name of the signing root. Absent if the signature was verified by TLS instead of this module. */
  readonly root?: string;
}

const MAX_CERTIFICATE_BYTES = 8 * 1024;
const CA_IS_NOT_AN_IDENTITY = 'the certificate is a CA certificate and cannot be used as an identity';

/** Extended key usages (RFC 5280, 4.2.1.12). */
const USAGES = { client: '1.3.6.1.5.5.7.3.2', server: '1.3.6.1.5.5.7.3.1' } as const;

/**
 * Verifies a certificate presented outside a TLS handshake: a root in `trustPem` must have signed it, and it must pass
 * the checks of `readVerifiedCertificate`. Never throws on malformed input.
 *
 * @param der The certificate, or undefined if none was presented.
 */
export function verifyCertificate(
  der: Uint8Array | undefined,
  trustPem: string,
  nowMs: number,
  purpose: CertificatePurpose,
): VerifiedCertificate | IdentityProblem {
  if (der === undefined) return problem('no certificate was presented');
  const certificate = readCertificate(der);
  if (certificate === undefined) return problem('the certificate is not valid X.509');
  const root = parseRoots(trustPem).find((candidate) => isSignedBy(certificate, candidate));
  if (root === undefined) return problem('the certificate is not signed by a trusted root CA');
  if (nowMs > root.notAfterMs) return problem('the root CA certificate has expired');
  const checked = checkCertificate(certificate, nowMs, purpose);
  return checked.kind === 'problem' ? checked : { ...checked, root: nameRoot(root) };
}

/** Parses a certificate whose signature TLS has verified, and checks its validity period, key, usage and identity. */
export function readVerifiedCertificate(
  der: Uint8Array,
  nowMs: number,
  purpose: CertificatePurpose,
): VerifiedCertificate | IdentityProblem {
  const certificate = readCertificate(der);
  return certificate === undefined
    ? problem('the certificate is not valid X.509')
    : checkCertificate(certificate, nowMs, purpose);
}

/**
 * Returns the URI SANs of this process's own certificate (PEM), ignoring its validity period. CA certificates are
 * rejected.
 */
export function readUriSansFromPem(pem: string): readonly string[] | IdentityProblem {
  const [der] = pemToDer(pem);
  const certificate = der === undefined ? undefined : readCertificate(der);
  if (certificate === undefined) return problem('the certificate is not valid X.509');
  return certificate.x509.ca ? problem(CA_IS_NOT_AN_IDENTITY) : readUriSans(certificate.x509);
}

/** Returns the public key and the revocation name of each trusted root. */
export function trustedKeys(trustPem: string): readonly { readonly key: KeyObject; readonly root: string }[] {
  return parseRoots(trustPem).map((root) => ({ key: root.publicKey, root: nameRoot(root) }));
}

function nameRoot({ x509 }: Certificate): string {
  return rootRevocationName(certificateFingerprint(x509.raw));
}

/** A parsed certificate. Fields whose Node getters can throw are read up front. */
interface Certificate {
  readonly x509: X509Certificate;
  readonly publicKey: KeyObject;
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
  readonly usages: readonly string[];
}

function readCertificate(der: Uint8Array): Certificate | undefined {
  if (der.length === 0 || der.length > MAX_CERTIFICATE_BYTES) return undefined;
  try {
    const x509 = new X509Certificate(der);
    // OpenSSL also accepts PEM and trailing bytes, so require an exact DER match.
    if (!x509.raw.equals(der)) return undefined;
    const { publicKey, validFromDate, validToDate } = x509;
    // Node's types omit that keyUsage is undefined when the extension is absent.
    const usages = (x509.keyUsage as readonly string[] | undefined) ?? [];
    const [notBeforeMs, notAfterMs] = [validFromDate.getTime(), validToDate.getTime()];
    return notBeforeMs <= notAfterMs ? { x509, publicKey, notBeforeMs, notAfterMs, usages } : undefined;
  } catch {
    return undefined;
  }
}

let parsedRoots: { readonly pem: string; readonly roots: readonly Certificate[] } | undefined;

/** Parses the trusted roots. The last result is cached, because every dial uses the same bundle. */
function parseRoots(trustPem: string): readonly Certificate[] {
  if (parsedRoots?.pem !== trustPem) {
    parsedRoots = { pem: trustPem, roots: pemToDer(trustPem).flatMap((der) => readCertificate(der) ?? []) };
  }
  return parsedRoots.roots;
}

function isSignedBy({ x509 }: Certificate, root: Certificate): boolean {
  try {
    return root.x509.ca && x509.checkIssued(root.x509) && x509.verify(root.publicKey);
  } catch {
    return false;
  }
}

function checkCertificate(
  certificate: Certificate,
  nowMs: number,
  { domain, eku, mayBePostdated = false }: CertificatePurpose,
): VerifiedCertificate | IdentityProblem {
  const { x509, publicKey, notBeforeMs, notAfterMs, usages } = certificate;
  if (nowMs < notBeforeMs && !mayBePostdated)
    return { ...problem('the certificate is not valid yet'), isUntimely: true };
  if (nowMs > notAfterMs) return { ...problem('the certificate has expired'), isUntimely: true };
  if (!isP256(publicKey)) return problem('the certificate key is not ECDSA P-256');
  if (x509.ca) return problem(CA_IS_NOT_AN_IDENTITY);
  if (!usages.includes(USAGES[eku])) return problem(`the certificate is not valid for ${eku} authentication`);
  const identity = parseIdentity(readUriSans(x509), domain);
  if (identity.kind === 'problem') return identity;
  return { kind: 'verified', identity, issuedAtMs: notBeforeMs + BACKDATE_MS, notAfterMs, publicKey };
}

function problem(detail: string): IdentityProblem {
  return { kind: 'problem', detail };
}
