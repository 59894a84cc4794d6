import { decodeDistributedPolicy } from '@xylem/policy';
import type { Policy } from '@xylem/policy';

export const EMPTY_POLICY: Policy = { groups: new Map(), admins: [], rules: [], cutOpenConnections: true };

/** The last result. Parsing takes up to 100 ms, and most updates leave the policy as it is. */
let last: { readonly rules: string; readonly policy: Policy | undefined } | undefined;

/**
 * Parses the `rules` of a registry's update. Returns undefined if they are unreadable, and the same object for the same
 * text. An update without rules denies everything.
 */
export function readReceivedPolicy(rules: string | undefined): Policy | undefined {
  if (rules === undefined) return EMPTY_POLICY;
  if (last?.rules !== rules) last = { rules, policy: decodeDistributedPolicy(rules) };
  return last.policy;
}
