/** How long a client repeats a request that a registry refuses as busy. */
export const BUSY_RETRY_MS = 60_000;

/** Whether a parsed error response says that the registry was busy and changed nothing, so that a retry is safe. */
export function isBusyResponse(body: unknown): boolean {
  return typeof body === 'object' && body !== null && 'reason' in body && body.reason === 'busy';
}

/** Returns the pause before a retry, which keeps within the rate limit on logins. `draw` is random in [0, 1). */
export function busyPauseMs(draw: number): number {
  return 2_000 * (1 + draw);
}
