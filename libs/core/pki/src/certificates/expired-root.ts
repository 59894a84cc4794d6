/** Recognises an expired root CA, which TLS reports only as an expired or untrusted server certificate. */
import { X509Certificate } from 'node:crypto';
import { certificateFingerprint } from './keys.ts';
import { pemToDer } from './pem.ts';
import type { RootKey } from './root.ts';

/**
 * A file in a registry's admin directory that asks it to replace the expired root whose fingerprint the file holds. The
 * request cannot be a call, because no TLS handshake succeeds.
 */
export const REPLACE_ROOT_FILE = 'replace-expired-root';

/** The remedy for an administrator. */
export const EXPIRED_ROOT_REMEDY =
  "if this machine's clock is right, run on the server or on one registry: xylem ca rotate --replace-expired";

/** The remedy on any other machine. */
export const AFTER_ROOT_EXPIRY =
  "check this machine's clock; once an administrator has run xylem ca rotate --replace-expired on the server, join again with a new token, or log in with --replace and the new --pin";

/** Returns the root that signs certificates, which is the first of a trust bundle, if it has expired. Never throws. */
export function findExpiredRoot(ca: string, nowMs: number): Pick<RootKey, 'fingerprint' | 'notAfterMs'> | undefined {
  const [der] = pemToDer(ca);
  if (der === undefined) return undefined;
  try {
    const notAfterMs = new X509Certificate(der).validToDate.getTime();
    return nowMs > notAfterMs ? { fingerprint: certificateFingerprint(der), notAfterMs } : undefined;
  } catch {
    return undefined;
  }
}

export function describeExpiredRoot({ notAfterMs }: Pick<RootKey, 'notAfterMs'>): string {
  return `the root CA expired at ${new Date(notAfterMs).toISOString()}`;
}
