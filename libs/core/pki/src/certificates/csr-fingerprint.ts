import { keyFingerprint } from './keys.ts';

/** Returns the fingerprint of a CSR's key. Rejects if the CSR is malformed, not self-signed or not P-256. */
export async function csrKeyFingerprint(request: string): Promise<string> {
  const { readCsrPublicKey } = await import('./x509.ts');
  return keyFingerprint(await readCsrPublicKey(request));
}
