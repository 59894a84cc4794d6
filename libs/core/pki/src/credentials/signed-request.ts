import { X509Certificate, createPrivateKey, sign, verify } from 'node:crypto';
import { keyFingerprint } from '../certificates/keys.ts';
import type { IdentityProblem } from '../certificates/identity.ts';
import { pemToDer } from '../certificates/pem.ts';
import type { TlsMaterial } from './tls-material.ts';
import { verifyCertificate } from '../certificates/verified-certificate.ts';
import type { VerifiedCertificate } from '../certificates/verified-certificate.ts';

/** A request to a registry, signed with the client certificate's key (docs/reference/protocol.md, "Enrolment"). */
export interface SignedRequest {
  /** The client certificate, as PEM. */
  readonly certificate: string;
  /** The signed payload, such as a CSR in PEM. May be empty. */
  readonly request: string;
  /** Signature by the certificate's key, in base64. */
  readonly signature: string;
}

/** An authentic certificate whose holder proved possession of the key. It may have expired. */
export interface PresentedCertificate extends VerifiedCertificate {
  /** SHA-256 of its public key, lower-case hex. */
  readonly key: string;
}

/** Builds the signed bytes. The unique prefix and `path` prevent reuse of a signature for another purpose. */
function signedText(path: string, certificate: string, request: string): Buffer {
  return Buffer.from(`xylem-enrolment-v1\n${path}\n${certificate}\n${request}`);
}

export function signRequest(path: string, { cert, key }: TlsMaterial, request: string): SignedRequest {
  const signature = sign('sha256', signedText(path, cert, request), createPrivateKey(key)).toString('base64');
  return { certificate: cert, request, signature };
}

/**
 * Verifies a signed request and returns its certificate. An expired certificate is verified as of its expiry time; the
 * caller decides whether to accept it.
 *
 * @param trust The trusted roots, as PEM.
 * @param mayBePostdated Also accepts a certificate that a registry issued while its clock was ahead.
 */
export function verifySignedRequest(
  path: string,
  { certificate, request, signature }: SignedRequest,
  trust: string,
  domain: string,
  mayBePostdated = false,
): PresentedCertificate | IdentityProblem {
  const [der] = pemToDer(certificate);
  const purpose = { domain, eku: 'client', mayBePostdated } as const;
  const verified = verifyCertificate(der, trust, Math.min(Date.now(), readExpiry(der)), purpose);
  if (verified.kind === 'problem') return verified;
  const { publicKey } = verified;
  if (!verify('sha256', signedText(path, certificate, request), publicKey, Buffer.from(signature, 'base64'))) {
    return { kind: 'problem', detail: "the request is not signed by the certificate's key" };
  }
  return { ...verified, key: keyFingerprint(publicKey) };
}

function readExpiry(der: Uint8Array | undefined): number {
  try {
    return der === undefined ? Infinity : new X509Certificate(der).validToDate.getTime();
  } catch {
    return Infinity;
  }
}
