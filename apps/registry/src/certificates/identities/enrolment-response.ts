import type { EnrolmentResult } from './enrolments.ts';

/** Builds the response body for a successful join, renewal or login. */
export function buildEnrolmentResponse(
  { identity, generation, certificate, trustGeneration }: EnrolmentResult,
  domain: string,
) {
  return {
    identity,
    domain,
    generation,
    certificate: certificate.cert,
    issuedAtMs: certificate.issuedAtMs,
    notAfterMs: certificate.notAfterMs,
    trust: certificate.ca,
    trustGeneration,
  };
}
