import type { IdentityProblem } from '../certificates/identity.ts';
import { verifyCertificate } from '../certificates/verified-certificate.ts';
import type { CertificatePurpose, VerifiedCertificate } from '../certificates/verified-certificate.ts';
import { BoundedMap } from '@xylem/base/bounded-map';

interface CacheEntry {
  readonly certificate: VerifiedCertificate;
  readonly trust: string;
}

/** Caches certificate verification, which takes about a millisecond per certificate. */
export class VerifiedCertificateCache {
  readonly #purpose: CertificatePurpose;
  readonly #known: BoundedMap<string, CacheEntry>;

  /** @param limit Maximum number of cached certificates, about 2 KiB each. */
  constructor(purpose: CertificatePurpose, limit: number) {
    this.#purpose = purpose;
    this.#known = new BoundedMap(limit);
  }

  /**
   * Like `verifyCertificate`. A cached result is used only with the same trust bundle and until the certificate
   * expires.
   */
  verify(der: Uint8Array | undefined, trust: string, nowMs: number): VerifiedCertificate | IdentityProblem {
    const key = Buffer.from(der ?? []).toString('latin1');
    const known = this.#known.get(key);
    if (known?.trust === trust && nowMs <= known.certificate.notAfterMs) return known.certificate;
    const certificate = verifyCertificate(der, trust, nowMs, this.#purpose);
    if (certificate.kind === 'verified') this.#known.set(key, { certificate, trust });
    return certificate;
  }
}
