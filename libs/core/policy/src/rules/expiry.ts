import type { Policy, Rule } from './types.ts';

const UNITS = [
  ['d', 86_400],
  ['h', 3_600],
  ['m', 60],
  ['s', 1],
] as const;

/** Formats a duration in whole seconds, such as `1h30m`. */
export function formatAccessDuration(ms: number): string {
  let left = Math.floor(ms / 1_000);
  let text = '';
  for (const [unit, seconds] of UNITS) {
    if (left >= seconds) text += `${Math.floor(left / seconds)}${unit}`;
    left %= seconds;
  }
  return text || '0s';
}

/** Formats Unix milliseconds as an RFC 3339 time in UTC. */
export function formatExpiry(ms: number): string {
  // oxlint-disable-next-line no-restricted-globals -- This formats the given time and does not read the clock.
  return new Date(ms).toISOString().replace('.000Z', 'Z');
}

/** Describes when and why temporary access ended. `untilMs` is its scheduled expiry. */
export function formatAccessEnd(untilMs: number, nowMs: number): string {
  return untilMs <= nowMs
    ? `ended at ${formatExpiry(untilMs)}, when it expired`
    : `ended at ${formatExpiry(nowMs)}, when it was revoked or the policy changed`;
}

export function hasRuleExpired({ untilMs }: Rule, nowMs: number): boolean {
  return untilMs !== undefined && untilMs <= nowMs;
}

/** Returns the earliest `until` after `nowMs`, or Infinity if there is none. */
export function findNextExpiry({ rules }: Pick<Policy, 'rules'>, nowMs: number): number {
  return rules.reduce((next, { untilMs = 0 }) => (untilMs > nowMs ? Math.min(next, untilMs) : next), Infinity);
}
