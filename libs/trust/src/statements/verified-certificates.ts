import type { IdentityProblem } from '../certificates/identity.ts';
import { verifyCertificate } from '../certificates/verified-certificate.ts';
import type { CertificatePurpose, VerifiedCertificate } from '../certificates/verified-certificate.ts';
import { BoundedMap } from '@xylem/base';

interface Known {
  readonly certificate: VerifiedCertificate;
  readonly trust: string;
}

/** Certificates that are shown again and again, each verified once: that takes a millisecond. */
export class VerifiedCertificates {
  readonly #purpose: CertificatePurpose;
  readonly #known: BoundedMap<string, Known>;

  /** @param limit Greatest number of certificates that are remembered, some 2 KiB each. */
  constructor(purpose: CertificatePurpose, limit: number) {
    this.#purpose = purpose;
    this.#known = new BoundedMap(limit);
  }

  /** As `verifyCertificate`. What was verified counts under exactly this trust, and not beyond the certificate's end. */
  verify(der: Uint8Array | undefined, trust: string, nowMs: number): VerifiedCertificate | IdentityProblem {
    const key = Buffer.from(der ?? []).toString('latin1');
    const known = this.#known.get(key);
    if (known?.trust === trust && nowMs <= known.certificate.notAfterMs) return known.certificate;
    const certificate = verifyCertificate(der, trust, nowMs, this.#purpose);
    if (certificate.kind === 'verified') this.#known.set(key, { certificate, trust });
    return certificate;
  }
}
