/** Combines the stored policy with approved access requests. */
import { hasRuleExpired, resolveRequest } from '@xylem/policy';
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
  // Skip the extensions of revoked requests. They are revoked in writes of their own, which may not have happened.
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
