/** Recognizes the texts that earlier releases stored without a code. Never change the texts here. */

/** Reports whether an ACME failure without `isRateLimited` was caused by a rate limit. */
export function isLegacyAcmeRateLimit(detail: string): boolean {
  return detail.endsWith('(rateLimited)') || detail.endsWith('deferred to stay within the ACME rate limit');
}
