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
import type { Approval, Policy, PolicyQuery, Rule } from '@xylem/policy';
import { getOriginalId, getRequestStatus, listRequestParts } from '../../store/records/access-request-record.ts';
import type { AccessRequestRecord } from '../../store/records/access-request-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';

export interface RequestContext {
  readonly policy: Policy;
  readonly groups: ReadonlyMap<string, readonly string[]>;
  readonly findUser: (name: string) => UserRecord | undefined;
  /** Returns a rule that closes a target because it is another name for the upstream of an app. */
  readonly findReservation?: (query: PolicyQuery) => Rule | undefined;
  readonly nowMs: number;
}

/**
 * Returns the access that approving the request grants, omitting anything that the requester could no longer request.
 */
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
  // Skip the extensions of revoked requests. A 0.3 registry cannot read extensions, so it revokes only the original
  // request.
  const revoked = new Set(requests.filter(({ status }) => status === 'revoked').map(({ id }) => id));
  return requests
    .filter((request) => getRequestStatus(request, context.nowMs) === 'approved')
    .filter((request) => !revoked.has(getOriginalId(request)))
    .flatMap((request) => listApprovals(request, context).flatMap(({ rules }) => rules));
}

/**
 * Removes expired deny, record and seal rules. Expired allow rules stay, so that a denial can name them. They keep
 * their `mfa` requirement, because an agent whose clock is behind still grants access under those rules.
 */
export function withoutExpiredRestrictions(rules: readonly Rule[], nowMs: number): readonly Rule[] {
  return rules.flatMap((rule): Rule | readonly Rule[] => {
    if (!hasRuleExpired(rule, nowMs)) return rule;
    if (rule.effect !== 'allow') return [];
    return rule.mfaMs === undefined ? rule : { ...rule, isLapsed: true };
  });
}

/**
 * Encodes a policy for root proxies: whole as `distributed`, and in three parts for root proxies without the
 * `rule-requirements` capability.
 *
 * Every older root proxy can read `canonical`, in which deny and record rules have no expiry. Temporary allow rules are
 * encoded separately, so that the oldest releases ignore them instead of treating them as permanent. Rules with labels
 * are also separate, and `canonical` has fail-closed fallbacks for them.
 *
 * @param approved The rules of `source` that come from access requests. They get no fallback, because it would deny the
 * requester every site. A root proxy that ignores them leaves the requester's earlier access unchanged.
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
