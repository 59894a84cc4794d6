import { X509Certificate, createPrivateKey, sign, verify } from 'node:crypto';
import { keyFingerprint } from '../certificates/keys.ts';
import type { IdentityProblem } from '../certificates/identity.ts';
import { derOfPem } from '../certificates/pem.ts';
import type { TlsMaterial } from '../credentials/tls-material.ts';
import { verifyCertificate } from '../certificates/verified-certificate.ts';
import type { VerifiedCertificate } from '../certificates/verified-certificate.ts';

/** What a holder of a certificate asks a registry for, by whatever way: docs/reference/protocol.md, "Enrolment". */
export interface SignedRequest {
  /** PEM. */
  readonly certificate: string;
  /** PKCS #10 PEM of the key that the answer is for; empty where none is asked for. */
  readonly request: string;
  /** Base64, by the certificate's key. */
  readonly signature: string;
}

/** A certificate that was shown by the holder of its key. It is genuine, and may be over. */
export interface ShownCertificate extends VerifiedCertificate {
  /** SHA-256 of its public key, lower-case hex. */
  readonly key: string;
}

/** `path` keeps a signature for one purpose from serving another. No other text that our keys sign begins like this one. */
function signedText(path: string, certificate: string, request: string): Buffer {
  return Buffer.from(`xylem-enrolment-v1\n${path}\n${certificate}\n${request}`);
}

export function signRequest(path: string, { cert, key }: TlsMaterial, request: string): SignedRequest {
  const signature = sign('sha256', signedText(path, cert, request), createPrivateKey(key)).toString('base64');
  return { certificate: cert, request, signature };
}

/**
 * Whose certificate was shown. One that is over is checked as of its last moment: how long it still counts for is the caller's to say.
 *
 * @param trust PEM of the roots that are trusted now.
 */
export function verifySignedRequest(
  path: string,
  { certificate, request, signature }: SignedRequest,
  trust: string,
  domain: string,
  nowMs = Date.now(),
): ShownCertificate | IdentityProblem {
  const [der] = derOfPem(certificate);
  const verified = verifyCertificate(der, trust, Math.min(nowMs, endOf(der)), { domain, eku: 'client' });
  if (verified.kind === 'problem') return verified;
  const { publicKey } = verified;
  if (!verify('sha256', signedText(path, certificate, request), publicKey, Buffer.from(signature, 'base64'))) {
    return { kind: 'problem', detail: "the request is not signed by the certificate's key" };
  }
  return { ...verified, key: keyFingerprint(publicKey) };
}

function endOf(der: Uint8Array | undefined): number {
  try {
    return der === undefined ? Infinity : new X509Certificate(der).validToDate.getTime();
  } catch {
    return Infinity;
  }
}
