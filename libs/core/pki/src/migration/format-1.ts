import { X509Certificate } from 'node:crypto';
import { pemToDer } from '../certificates/pem.ts';

/**
 * Release 0.1 issued every certificate through an intermediate CA with this name. Later releases sign with the root.
 */
const INTERMEDIATE_NAME = 'CN=Xylem intermediate CA of ';

/** Whether a certificate (PEM or DER) was issued by a 0.1 registry. Does not verify it. */
export function isFormat1Certificate(certificate: string | Uint8Array | undefined): boolean {
  try {
    return certificate !== undefined && new X509Certificate(certificate).issuer.startsWith(INTERMEDIATE_NAME);
  } catch {
    return false;
  }
}

/** Returns the intermediate CA (PEM) of a 0.1 chain, provided that a root in `trustPem` signed the intermediate. */
export function findTrustedIntermediate(chainPem: string, trustPem: string): string | undefined {
  const [leaf, der] = pemToDer(chainPem);
  if (der === undefined || !isFormat1Certificate(leaf)) return undefined;
  try {
    const intermediate = new X509Certificate(der);
    const roots = pemToDer(trustPem).map((root) => new X509Certificate(root));
    const isTrusted = roots.some((root) => intermediate.checkIssued(root) && intermediate.verify(root.publicKey));
    return isTrusted && intermediate.ca ? intermediate.toString() : undefined;
  } catch {
    return undefined;
  }
}
