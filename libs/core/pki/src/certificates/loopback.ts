/** Creates the certificate with which two programs of one user authenticate each other over loopback. */

/** A self-signed certificate for 127.0.0.1 and its key, in PEM format. It is valid for both server and client. */
export interface LoopbackCertificate {
  readonly cert: string;
  readonly key: string;
}

/** The certificate grants nothing without a valid login, so it need not be renewed. */
const LIFETIME_MS = 20 * 365 * 24 * 3_600_000;

export async function createLoopbackCertificate(): Promise<LoopbackCertificate> {
  const { computeValidity, exportPrivateKey, generateKeyPair, makeLoopbackCertificate } = await import('./x509.ts');
  const keys = await generateKeyPair();
  const certificate = await makeLoopbackCertificate(keys, computeValidity(Date.now(), LIFETIME_MS));
  return { cert: `${certificate.toString('pem')}\n`, key: exportPrivateKey(keys.privateKey) };
}
