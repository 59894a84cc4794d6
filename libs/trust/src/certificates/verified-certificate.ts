// Side effect, and first: @peculiar/x509 does not load without it.
import 'reflect-metadata';
import { X509Certificate as NodeCertificate } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import {
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  KeyUsageFlags,
  KeyUsagesExtension,
  SubjectAlternativeNameExtension,
  X509Certificate,
} from '@peculiar/x509';
import { BACKDATE_MS } from './certificate.ts';
import { parseIdentity } from './identity.ts';
import type { Identity, IdentityProblem } from './identity.ts';
import { derOfPem } from './pem.ts';

/** What a certificate has to be good for. */
export interface CertificatePurpose {
  readonly domain: string;
  readonly eku: 'client' | 'server';
}

/** Whose certificate it is. */
export interface VerifiedCertificate {
  readonly kind: 'verified';
  readonly identity: Identity;
  /** When it was issued, milliseconds since 1970; its validity starts some minutes earlier. */
  readonly issuedAtMs: number;
  /** End of its validity, milliseconds since 1970. */
  readonly notAfterMs: number;
  readonly publicKey: KeyObject;
}

const MAX_CERTIFICATE_BYTES = 8 * 1024;
/** What is understood here; a certificate with any other critical extension is refused (RFC 5280 4.2). */
const KNOWN_EXTENSIONS: ReadonlySet<string> = new Set([
  '2.5.29.14',
  '2.5.29.15',
  '2.5.29.17',
  '2.5.29.19',
  '2.5.29.35',
  '2.5.29.37',
]);

const AUTHORITY_IS_NOBODY = 'the certificate is that of an authority, which is nobody';

const USAGES = { client: ExtendedKeyUsage.clientAuth, server: ExtendedKeyUsage.serverAuth } as const;

/**
 * Verifies a certificate that was shown outside a TLS handshake: that a root in `trustPem` signed it, and all that `readVerifiedCertificate` checks.
 *
 * @param der undefined: none was shown.
 * @returns Who it is, or what is wrong in one line that is safe to log. Never throws for what `der` holds.
 */
export function verifyCertificate(
  der: Uint8Array | undefined,
  trustPem: string,
  nowMs: number,
  purpose: CertificatePurpose,
): VerifiedCertificate | IdentityProblem {
  if (der === undefined) return problem('no certificate was shown');
  const certificate = readCertificate(der);
  if (certificate === undefined) return problem('the certificate is no X.509 certificate');
  const root = rootsOf(trustPem).find((candidate) => isSignedBy(certificate, candidate));
  if (root === undefined) return problem('the certificate is not signed by a root that is trusted');
  if (nowMs > root.fields.notAfter.getTime()) return problem('the root has expired');
  return verified(certificate, nowMs, purpose);
}

/** Reads a certificate whose signature TLS has verified. What TLS leaves open is checked: times, key, extensions, usages, and exactly one identity. */
export function readVerifiedCertificate(
  der: Uint8Array,
  nowMs: number,
  purpose: CertificatePurpose,
): VerifiedCertificate | IdentityProblem {
  const certificate = readCertificate(der);
  return certificate === undefined
    ? problem('the certificate is no X.509 certificate')
    : verified(certificate, nowMs, purpose);
}

/**
 * The URI names of a certificate of one's own (PEM), whenever it is valid: who it speaks for is for `parseIdentity` to say. A certificate of an
 * authority names nobody.
 */
export function readOwnUris(pem: string): readonly string[] | IdentityProblem {
  const [der] = derOfPem(pem);
  const certificate = der === undefined ? undefined : readCertificate(der);
  if (certificate === undefined) return problem('the certificate is no X.509 certificate');
  return certificate.node.ca ? problem(AUTHORITY_IS_NOBODY) : urisOf(certificate);
}

/** Keys of the trusted roots. */
export function trustedKeys(trustPem: string): readonly KeyObject[] {
  return rootsOf(trustPem).map(({ publicKey }) => publicKey);
}

/** One certificate: its fields from one parser, its key and signature from OpenSSL. */
interface Certificate {
  readonly fields: X509Certificate;
  readonly node: NodeCertificate;
  readonly publicKey: KeyObject;
}

function readCertificate(der: Uint8Array): Certificate | undefined {
  if (der.length === 0 || der.length > MAX_CERTIFICATE_BYTES) return undefined;
  try {
    const copy = Buffer.from(der);
    const node = new NodeCertificate(copy);
    // Both parsers take PEM and trailing bytes too; here it is DER and nothing behind it.
    if (!node.raw.equals(copy)) return undefined;
    const fields = new X509Certificate(new Uint8Array(copy));
    // Getters parse these at their first use, and throw when they are malformed.
    void [fields.extensions, fields.notBefore, fields.notAfter];
    return { fields, node, publicKey: node.publicKey };
  } catch {
    return undefined;
  }
}

let parsedRoots: { readonly pem: string; readonly roots: readonly Certificate[] } | undefined;

/** The trusted roots; the last set is kept, because every dial asks for the same. */
function rootsOf(trustPem: string): readonly Certificate[] {
  if (parsedRoots?.pem !== trustPem) {
    parsedRoots = { pem: trustPem, roots: derOfPem(trustPem).flatMap((der) => readCertificate(der) ?? []) };
  }
  return parsedRoots.roots;
}

function isSignedBy({ node }: Certificate, root: Certificate): boolean {
  try {
    return root.node.ca && node.checkIssued(root.node) && node.verify(root.publicKey);
  } catch {
    return false;
  }
}

function verified(
  certificate: Certificate,
  nowMs: number,
  { domain, eku }: CertificatePurpose,
): VerifiedCertificate | IdentityProblem {
  const { fields, publicKey } = certificate;
  const flaw = flawOf(certificate, nowMs, eku);
  if (flaw !== undefined) return problem(flaw);
  const identity = parseIdentity(urisOf(certificate), domain);
  if (identity.kind === 'problem') return identity;
  return {
    kind: 'verified',
    identity,
    issuedAtMs: fields.notBefore.getTime() + BACKDATE_MS,
    notAfterMs: fields.notAfter.getTime(),
    publicKey,
  };
}

function flawOf({ fields, publicKey }: Certificate, nowMs: number, eku: CertificatePurpose['eku']): string | undefined {
  if (nowMs < fields.notBefore.getTime()) return 'the certificate is not valid yet';
  if (nowMs > fields.notAfter.getTime()) return 'the certificate has expired';
  if (publicKey.asymmetricKeyDetails?.namedCurve !== 'prime256v1')
    return 'the certificate has a key of another kind than ECDSA P-256';
  const foreign = fields.extensions.find(({ type, critical }) => critical && !KNOWN_EXTENSIONS.has(type));
  if (foreign !== undefined) return 'the certificate has a critical extension that is not known here';
  const types = fields.extensions.map(({ type }) => type);
  if (new Set(types).size !== types.length) return 'the certificate has an extension twice';
  if (fields.getExtension(BasicConstraintsExtension)?.ca === true) return AUTHORITY_IS_NOBODY;
  const usages = fields.getExtension(KeyUsagesExtension)?.usages ?? 0;
  if ((usages & KeyUsageFlags.digitalSignature) === 0) return 'the certificate may not sign handshakes';
  const extended = fields.getExtension(ExtendedKeyUsageExtension)?.usages ?? [];
  return extended.includes(USAGES[eku]) ? undefined : `the certificate is not one for a ${eku}`;
}

function urisOf({ fields }: Certificate): readonly string[] {
  const names = fields.getExtension(SubjectAlternativeNameExtension)?.names.items ?? [];
  return names.filter(({ type }) => type === 'url').map(({ value }) => value);
}

function problem(detail: string): IdentityProblem {
  return { kind: 'problem', detail };
}
