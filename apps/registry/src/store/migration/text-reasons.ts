/** Recognizes the texts that earlier releases stored without a code. Never change the texts here. */

/** Reports whether an ACME failure without `isRateLimited` was caused by a rate limit. */
export function isLegacyAcmeRateLimit(detail: string): boolean {
  return detail.endsWith('(rateLimited)') || detail.endsWith('deferred to stay within the ACME rate limit');
}

/** Reports whether a revocation without `code` is the removal of an ephemeral device. */
export function isLegacyEphemeralRemoval(reason: string): boolean {
  return reason === 'the ephemeral device was offline';
}

/** Reports whether an inventory entry without `presence` is that of an agent that said it was stopping. */
export function isLegacyAgentStop(detail: string): boolean {
  return detail === 'the agent was stopped';
}
