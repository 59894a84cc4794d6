/** Decides who may request and approve temporary access, and what an approved request allows. */
import { isNetworkPattern, networkPatternOfHost } from '@xylem/base';
import type { Target } from '@xylem/base';
import { isDatabaseRule } from './databases.ts';
import { hasRuleExpired } from './expiry.ts';
import { matchesTargetHost } from './networks.ts';
import { matchesPattern } from './pattern.ts';
import { includesPort } from './ports.ts';
import { listSubjectKeys, matchesSubject, resolvePrincipals } from './principals.ts';
import { findCandidateRules, getRuleIndex } from './rule-index.ts';
import type { Policy, PolicyQuery, RequestableRule, Rule, Subject } from './types.ts';
import { matchesApp } from './apps.ts';

/** The name of an approved request's rule is this prefix and the request's ID. */
export const APPROVED_RULE_PREFIX = 'request-';

/** Returns the ID of the access request that created the rule, or undefined if the policy document defines it. */
export function getRequestOfRule({ name, untilMs }: Pick<Rule, 'name' | 'untilMs'>): string | undefined {
  if (untilMs === undefined || !name.startsWith(APPROVED_RULE_PREFIX)) return undefined;
  return name.slice(APPROVED_RULE_PREFIX.length).replace(/\.\d+$/, '');
}

export function isRequestableRule(rule: Rule): rule is RequestableRule {
  return rule.requestable !== undefined;
}

/** Returns the rules under which the user may request the target, sorted by name. Port 0 matches any port. */
export function findRequestableRules(policy: Policy, query: PolicyQuery): readonly RequestableRule[] {
  const principals = resolvePrincipals(policy, query.user, query.groups);
  const candidates = findCandidateRules(policy, principals, query.leaf).filter(isRequestableRule);
  return [...new Set(candidates)]
    .filter(
      (rule) =>
        !hasRuleExpired(rule, query.nowMs) &&
        rule.subjects.some((subject) => matchesSubject(subject, principals)) &&
        rule.leaves.some((pattern) => matchesPattern(pattern, query.leaf)) &&
        (matchesApp(rule, query) || narrowTargets(rule, query).length > 0),
    )
    .sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** Returns every rule that the user may request, sorted by name. */
export function listRequestableRules(
  policy: Policy,
  { user, groups, nowMs }: Pick<PolicyQuery, 'user' | 'groups' | 'nowMs'>,
): readonly RequestableRule[] {
  const { bySubject } = getRuleIndex(policy);
  const own = listSubjectKeys(resolvePrincipals(policy, user, groups)).flatMap((key) => bySubject.get(key) ?? []);
  return [...new Set(own.filter(isRequestableRule))]
    .filter((rule) => !hasRuleExpired(rule, nowMs))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** Whether the user is one of the rule's approvers. The caller must exclude the requester. */
export function isApprover(policy: Policy, rule: RequestableRule, user: string, groups: readonly string[]): boolean {
  const principals = resolvePrincipals(policy, user, groups);
  return rule.requestable.approvers.some((subject) => matchesSubject(subject, principals));
}

export interface PolicyUser {
  readonly name: string;
  /** Groups from outside the policy: the registry's user records or single sign-on. */
  readonly groups: readonly string[];
  readonly disabled?: boolean;
}

/**
 * Finds the requestable rules under which some users have no possible approver other than themselves. Returns each
 * rule's name and the affected users. Disabled users are ignored.
 *
 * @param nowMs If given, rules that have expired are left out.
 */
export function findUnapprovableRules(
  policy: Policy,
  users: readonly PolicyUser[],
  nowMs = 0,
): { readonly rule: string; readonly users: readonly string[] }[] {
  const rules = policy.rules.filter(isRequestableRule).filter((rule) => !hasRuleExpired(rule, nowMs));
  if (rules.length === 0) return [];
  const enabled = users.filter(({ disabled }) => disabled !== true);
  const { groupsOfUser } = getRuleIndex(policy);
  const named = rules.flatMap(({ subjects, requestable }) => [...subjects, ...requestable.approvers]);
  const byGroup = new Map(
    named.flatMap((each) => (each.kind === 'group' ? [[each.group, [] as string[]] as const] : [])),
  );
  for (const { name, groups } of enabled)
    for (const group of [...groups, ...(groupsOfUser.get(name) ?? [])]) {
      const members = byGroup.get(group);
      if (members?.at(-1) !== name) members?.push(name);
    }
  const names = new Set(enabled.map(({ name }) => name));
  const everyone = [...names];
  const listOwn = (subject: Subject): readonly string[] => {
    if (subject.kind === 'group') return byGroup.get(subject.group) ?? [];
    return subject.kind === 'everyone' ? everyone : [subject.user].filter((name) => names.has(name));
  };
  const listMembers = (subjects: readonly Subject[], limit?: number): string[] => [
    ...new Set(subjects.flatMap((each) => listOwn(each).slice(0, limit))),
  ];
  return rules.flatMap(({ name, subjects, requestable }) => {
    // Two approvers are always enough, because each can approve the other's requests.
    const [first, second] = listMembers(requestable.approvers, 2);
    if (second !== undefined) return [];
    const affected = listMembers(subjects).filter((user) => first === undefined || user === first);
    return affected.length === 0 ? [] : { rule: name, users: affected.sort() };
  });
}

/** An approved request. Port 0 means all ports that the rule lists for the node. */
export interface ApprovedAccess extends Target {
  readonly id: string;
  readonly user: string;
  readonly untilMs: number;
}

/** Returns the expiring allow rule for an approved request: the requestable rule, narrowed to one user and one node. */
export function buildApprovedRule(source: RequestableRule, access: ApprovedAccess): Rule {
  const { requestable: _, ...rule } = source;
  const asAddress = narrowTargets(rule, { ...access, isDatabase: isDatabaseRule(rule) });
  const isAddressRequest = asAddress.length > 0 || access.node.includes('.');
  return {
    ...rule,
    name: `${APPROVED_RULE_PREFIX}${access.id}`,
    subjects: [{ kind: 'user', user: access.user }],
    leaves: [access.leaf],
    // The request does not record whether its target is a node or an address, so the rule's own targets decide.
    targets: isAddressRequest ? asAddress : narrowTargets(rule, { ...access, isListedNode: true }),
    untilMs: Math.min(access.untilMs, rule.untilMs ?? Infinity),
  };
}

function narrowTargets(rule: Rule, query: Target & Pick<PolicyQuery, 'isListedNode' | 'isDatabase'>): Rule['targets'] {
  const { port } = query;
  // This is a wildcard app. As the node of an approved rule, it would match many nodes.
  if (query.node.startsWith('*')) return [];
  const matching = rule.targets.filter((target) => matchesTargetHost(rule, target.node, query));
  const node = matching.some((target) => isNetworkPattern(target.node)) ? networkPatternOfHost(query.node) : query.node;
  if (port === 0) return matching.map(({ ports }) => ({ node, ports }));
  return matching.some((target) => includesPort(target, port)) ? [{ node, ports: [port] }] : [];
}
