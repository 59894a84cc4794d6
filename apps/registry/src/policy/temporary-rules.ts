/** Combines the stored policy with approved access requests, and encodes the result for root proxies. */
import {
  canonicalPolicy,
  encodeDistributedPolicy,
  encodeEncryptedRecordRules,
  encodeMfaRules,
  hasRuleExpired,
  isTemporaryRule,
  resolveRequest,
  toLabelFallback,
  withoutExtendedNames,
} from '@xylem/policy';
import type { Approval, Policy, Rule } from '@xylem/policy';
import { getOriginalId, getRequestStatus, listRequestParts } from '../access-requests/access-request-record.ts';
import type { AccessRequestRecord } from '../access-requests/access-request-record.ts';
import type { UserRecord } from '../users/user-record.ts';

export interface RequestContext {
  readonly policy: Policy;
  readonly groups: ReadonlyMap<string, readonly string[]>;
  readonly findUser: (name: string) => UserRecord | undefined;
  readonly nowMs: number;
}

/** Returns what an approval of the request allows. It leaves out whatever the requester could not request now. */
export function listApprovals(
  request: AccessRequestRecord,
  { policy, groups, findUser, nowMs }: RequestContext,
): readonly Approval[] {
  const { user } = request;
  const account = findUser(user);
  // An account created after the request belongs to a different person with the same name.
  if (account === undefined || account.disabled || (account.createdAtMs ?? 0) > request.requestedAtMs) return [];
  const requester = { user, groups: groups.get(user) ?? [], nowMs };
  return resolveRequest(policy, { ...request, parts: listRequestParts(request) }, requester);
}

/** Returns the expiring allow rules of the approved requests, as far as the policy still permits them. */
export function listApprovedRules(requests: readonly AccessRequestRecord[], context: RequestContext): readonly Rule[] {
  // A registry of release 0.3 revokes a request without its extensions, which it cannot read.
  const revoked = new Set(requests.filter(({ status }) => status === 'revoked').map(({ id }) => id));
  return requests
    .filter((request) => getRequestStatus(request, context.nowMs) === 'approved')
    .filter((request) => !revoked.has(getOriginalId(request)))
    .flatMap((request) => listApprovals(request, context).flatMap(({ rules }) => rules));
}

/**
 * Removes expired deny, record and seal rules. Expired allow rules stay, so that a denial can name them. Those with `mfa`
 * keep it, because an agent whose clock is behind still grants access from them.
 */
export function withoutExpiredRestrictions(rules: readonly Rule[], nowMs: number): readonly Rule[] {
  return rules.flatMap((rule): Rule | readonly Rule[] => {
    if (!hasRuleExpired(rule, nowMs)) return rule;
    if (rule.effect !== 'allow') return [];
    return rule.mfaMs === undefined ? rule : { ...rule, isLapsed: true };
  });
}

/**
 * Encodes a policy for root proxies: as `distributed`, and in three parts for those without `rule-requirements`.
 *
 * All of those can read `canonical`, in which deny and record rules have no expiry. The temporary allow rules are
 * encoded separately, so the oldest ignore them instead of treating them as permanent. So are the rules with labels, for
 * which `canonical` has fallbacks that fail closed.
 *
 * @param approved The rules of `source` that stem from requests. They get no fallback, which would deny their user every
 *   site. Without one, the user has what they had before the approval.
 */
export function encodePolicyParts(
  source: Policy,
  approved: readonly Rule[] = [],
): {
  readonly distributed: string;
  readonly canonical: string;
  readonly temporaryRules: string;
  readonly labelRules: string;
} {
  const legacy = encodeEncryptedRecordRules(withoutExtendedNames(source, approved));
  const requested = new Set(approved);
  const rules = legacy.rules.flatMap((rule) => {
    if (rule.labels === undefined) return rule;
    return requested.has(rule) ? [] : (toLabelFallback(rule) ?? []);
  });
  const policy = encodeMfaRules({ ...source, rules });
  const permanent = policy.rules.filter((rule) => !isTemporaryRule(rule)).map(withoutExpiry);
  const labelled = legacy.rules.filter(({ labels }) => labels !== undefined);
  return {
    distributed: encodeDistributedPolicy(source),
    canonical: canonicalPolicy({ ...policy, rules: permanent }),
    temporaryRules: encodeRules(policy.rules.filter(isTemporaryRule)),
    labelRules: encodeRules(labelled.map((rule) => (rule.effect === 'allow' ? rule : withoutExpiry(rule)))),
  };
}

function withoutExpiry({ untilMs: _untilMs, ...rule }: Rule): Rule {
  return rule;
}

function encodeRules(rules: readonly Rule[]): string {
  return rules.length === 0 ? '' : canonicalPolicy({ groups: new Map(), admins: [], rules, cutOpenConnections: true });
}
