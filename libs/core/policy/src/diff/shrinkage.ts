/** Recognizes a policy file that was cut short, which is often still a valid policy. */
import { readNewPolicy, readPolicy } from '../file/read-policy.ts';

/** How many things one run of `xylem apply` or `xylem policy set` may remove, unless the user allows more. */
export const DEFAULT_MAX_REMOVALS = 5;

/**
 * Returns how many rules and apps fewer `after` has than `before`, so renaming or replacing them does not count. Returns
 * 0 if either text is invalid, and for `rules: []`, which no truncation produces.
 */
export function measurePolicyShrinkage(before: string, after: string): number {
  // Only `readNewPolicy` limits the work that a caller's text can cause.
  const [old, next] = [readPolicy(before), readNewPolicy(after)].map((read) => {
    if (!read.ok) return undefined;
    return read.policy.rules.filter((rule) => rule.reservedFor === undefined).length + (read.policy.apps?.size ?? 0);
  });
  return old === undefined || next === undefined || next === 0 ? 0 : Math.max(0, old - next);
}
