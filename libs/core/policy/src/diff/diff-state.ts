/** Lists who gains and who loses access when the policy, users and labels change together. */
import { hasRuleExpired } from '../rules/expiry.ts';
import { LabelRuleResolver } from '../rules/label-rules.ts';
import { isSameList } from '../rules/memberships.ts';
import { matchesPattern } from '../rules/pattern.ts';
import { matchesSubject, resolvePrincipals } from '../rules/principals.ts';
import { subjectKey } from '../rules/rule-index.ts';
import type { Policy, Rule } from '../rules/types.ts';
import { finishSteps } from '../rules/steps.ts';
import { diffPolicyAccessInSteps } from './diff-access.ts';
import type { GroupsByUser, PolicyAccessChange, PolicyAccessDiff } from './diff-access.ts';
import { formatRegion } from './regions.ts';
import { sortByRisk } from './risk.ts';

export interface AccessState {
  /** The policy, including its trusted labels (`siteLabels`). */
  readonly policy: Policy;
  readonly users: GroupsByUser;
}

/** Limits the work, because each site with changed labels requires a comparison of all users. */
const MAX_COMPARED_SITES = 50;
const MAX_APPROVER_CHANGES = 100;

/**
 * Compares two access states. The effect of changed labels is listed separately for each site, using the new policy and
 * the new users. A site is skipped if its label change has no effect under the old policy, because the comparison of
 * the two policies then already lists the whole effect, by label.
 */
export function diffAccess(...inputs: Parameters<typeof diffAccessInSteps>): PolicyAccessDiff {
  return finishSteps(diffAccessInSteps(...inputs));
}

/**
 * Like `diffAccess`, but yields after each small step, so that a server can do other work in between.
 *
 * @param affected Receives the name of every user whose access changes.
 */
export function* diffAccessInSteps(
  before: AccessState,
  after: AccessState,
  nowMs: number,
  affected?: Set<string>,
  maxSteps?: number,
): Generator<void, PolicyAccessDiff> {
  const diffs = [
    yield* diffPolicyAccessInSteps([before.policy, after.policy], before.users, nowMs, after.users, affected, maxSteps),
  ];
  const { rules } = after.policy;
  const [oldResolver, newResolver] = [new LabelRuleResolver(before.policy.rules), new LabelRuleResolver(rules)];
  const findChange = (resolver: LabelRuleResolver, leaf: string) => {
    const [old = [], wanted = []] = [before, after].map(({ policy }) => narrow(resolver.resolve(policy, leaf), leaf));
    return JSON.stringify(old) === JSON.stringify(wanted) ? undefined : { leaf, old, wanted };
  };
  const unlabelled = rules.filter(({ labels }) => labels === undefined);
  const leaves = new Set([before, after].flatMap(({ policy }) => [...(policy.siteLabels?.keys() ?? [])]));
  const isUnlabelled = [before, after].some(({ policy }) => policy.siteLabels === undefined);
  const changed = [...leaves]
    .filter((leaf) => before.policy.siteLabels?.get(leaf) !== after.policy.siteLabels?.get(leaf) || isUnlabelled)
    .sort()
    .flatMap((leaf) => (findChange(oldResolver, leaf) && findChange(newResolver, leaf)) ?? []);
  for (const { leaf, old, wanted } of changed.slice(0, MAX_COMPARED_SITES)) {
    const withRules = (resolved: readonly Rule[]): Policy => ({
      ...after.policy,
      rules: [...narrow(unlabelled, leaf), ...resolved],
    });
    diffs.push(
      yield* diffPolicyAccessInSteps(
        [withRules(old), withRules(wanted)],
        after.users,
        nowMs,
        after.users,
        affected,
        maxSteps,
      ),
    );
  }
  const lifted = changed
    .slice(0, MAX_COMPARED_SITES)
    .flatMap(({ leaf, old, wanted }) => listLiftedRestrictions(leaf, old, wanted));
  const approvals = listApproverChanges(before, after, nowMs);
  return {
    changes: sortByRisk([
      ...lifted,
      ...diffs.flatMap(({ changes }) => changes),
      ...approvals.slice(0, MAX_APPROVER_CHANGES),
    ]),
    omitted: diffs.reduce((sum, { omitted }) => sum + omitted, Math.max(0, approvals.length - MAX_APPROVER_CHANGES)),
    incomplete: changed.length > MAX_COMPARED_SITES || diffs.some(({ incomplete }) => incomplete),
  };
}

/** Lists the users whom a change of their groups makes approvers, or no longer. A changed rule names its approvers itself. */
function listApproverChanges(before: AccessState, { policy, users }: AccessState, nowMs: number): PolicyAccessChange[] {
  const rules = policy.rules.filter((rule) => rule.requestable !== undefined && !hasRuleExpired(rule, nowMs));
  return [...users].flatMap(([user, groups]) => {
    const earlier = before.users.get(user);
    if (isSameList(earlier, groups)) return [];
    const [old, wanted] = [earlier, groups].map((own) => own && resolvePrincipals(policy, user, own));
    return rules.flatMap(({ name, requestable }): PolicyAccessChange[] => {
      const [was, is] = [old, wanted].map(
        (who) => who !== undefined && requestable?.approvers.some((each) => matchesSubject(each, who)),
      );
      const change = { subject: `user:${user}`, access: `approving requests under rule ${name}`, conditions: '' };
      const effect =
        is === true ? ({ kind: 'gains', risk: 'access' } as const) : ({ kind: 'loses', risk: 'restriction' } as const);
      return was === is ? [] : [{ ...change, ...effect, users: [], userCount: 0 }];
    });
  });
}

/**
 * Lists the restricting rules that no longer cover some of a site's nodes. The per-user comparison misses these rules
 * if the label change also changes which users have access.
 */
function listLiftedRestrictions(leaf: string, old: readonly Rule[], wanted: readonly Rule[]): PolicyAccessChange[] {
  return old
    .filter(({ effect }) => effect !== 'allow')
    .flatMap(({ name, effect, subjects, targets }) => {
      const kept = wanted.filter((rule) => rule.name === name).flatMap((rule) => rule.targets);
      const nodes = new Set(targets.map(({ node }) => node));
      const lifted = [...nodes].filter((node) => !kept.some((target) => matchesPattern(target.node, node)));
      if (lifted.length === 0) return [];
      const access = lifted.map((node) => formatRegion({ node, leaf, labels: {} })).join(', ');
      const conditions = `the ${effect} rule ${name} no longer applies`;
      const change = { kind: 'changes', access, conditions, risk: 'protection-removed', userCount: 0 } as const;
      return subjects.map((subject) => ({ ...change, subject: subjectKey(subject), users: [] }));
    });
}

/** Returns the rules that apply to a site, as rules that name only this site. */
function narrow(rules: readonly Rule[], leaf: string): readonly Rule[] {
  return rules
    .filter(({ leaves }) => leaves.some((pattern) => matchesPattern(pattern, leaf)))
    .map((rule) => {
      const { labels: _, ...others } = rule;
      return { ...others, leaves: [leaf] };
    });
}
