/** Turns an approved request for several nodes, for labels or for whole rules into expiring allow rules. */
import type { Target } from '@xylem/base';
import { LABEL_LIMITS } from '../labels/labels.ts';
import type { LabelSelector } from '../labels/selector.ts';
import { isDatabaseRule } from './databases.ts';
import { inferHostKind } from './network-access.ts';
import { matchesPattern } from './pattern.ts';
import { APPROVED_RULE_PREFIX, buildApprovedRule, findRequestableRules, listRequestableRules } from './requests.ts';
import type { Policy, PolicyQuery, RequestableRule, Rule } from './types.ts';
import { listRuleApps, toAppHost, withApps } from './apps.ts';

/**
 * The part of a request that falls under one requestable rule. Without `targets` or `labels`, it covers the whole rule.
 */
export interface RequestPart {
  readonly rule: string;
  /** The requested nodes, or apps (see `toAppHost`). Port 0 means all ports that the rule lists for the node. */
  readonly targets?: readonly Target[] | undefined;
  /** Labels that a node must have in addition to the rule's. None is negated. */
  readonly labels?: LabelSelector | undefined;
}

export interface RequestedAccess {
  readonly id: string;
  readonly parts: readonly RequestPart[];
  readonly durationMs: number;
  readonly untilMs: number;
}

/** A requestable rule, and the rules that an approval derives from it. */
export interface Approval {
  readonly source: RequestableRule;
  readonly rules: readonly Rule[];
}

/**
 * Returns what an approval of the request allows under the current policy. It leaves out whatever the user could not
 * request now, so the result is never wider than the requestable rules.
 *
 * The rules from the first part are named `request-<id>`, and those from later parts `request-<id>.2` and so on.
 */
export function resolveRequest(
  policy: Policy,
  { id, parts, durationMs, untilMs }: RequestedAccess,
  requester: Pick<PolicyQuery, 'user' | 'groups' | 'nowMs'>,
): readonly Approval[] {
  const eligible = listRequestableRules(policy, requester);
  return parts.flatMap((part, index) => {
    const source = eligible.find(({ name }) => name === part.rule);
    if (source === undefined || durationMs > source.requestable.maxDurationMs) return [];
    const access = { id: index === 0 ? id : `${id}.${index + 1}`, user: requester.user, untilMs };
    if (source.apps !== undefined) {
      const hosts = part.targets?.map(toAppHost);
      const apps = listRuleApps(source).filter(({ host }) => hosts?.includes(host) ?? part.labels === undefined);
      return apps.length === 0
        ? []
        : { source, rules: narrowToLabels(source, access).map((rule) => withApps(rule, apps)) };
    }
    const rules =
      part.targets?.flatMap((target) => {
        // Look up the rule again for this target, to get the version that is narrowed to the nodes with matching
        // labels.
        const query = inferHostKind(policy, { ...requester, ...target, isDatabase: isDatabaseRule(source) });
        const found = findRequestableRules(policy, query).find(({ name }) => name === part.rule);
        const rule = found && buildApprovedRule(found, { ...access, ...target });
        // Drop a rule without targets, because once encoded, a rule with labels and no targets would match every node.
        return rule === undefined || rule.targets.length === 0 ? [] : rule;
      }) ?? narrowToLabels(source, access, part.labels);
    return rules.length === 0 ? [] : { source, rules };
  });
}

function narrowToLabels(
  source: RequestableRule,
  { id, user, untilMs }: { readonly id: string; readonly user: string; readonly untilMs: number },
  wanted: LabelSelector = [],
): readonly Rule[] {
  const { requestable: _, ...rule } = source;
  const labels = intersectSelectors([...(rule.labels ?? []), ...wanted]);
  if (labels === undefined) return [];
  return [
    {
      ...rule,
      name: `${APPROVED_RULE_PREFIX}${id}`,
      subjects: [{ kind: 'user', user }],
      ...(labels.length > 0 && { labels }),
      untilMs: Math.min(untilMs, rule.untilMs ?? Infinity),
    },
  ];
}

/**
 * Intersects label requirements into a selector that is valid in a rule. Two patterns are treated as disjoint unless
 * one contains the other. Returns undefined if the intersection is empty or cannot be written in a rule.
 */
function intersectSelectors(requirements: LabelSelector): LabelSelector | undefined {
  const merged = new Map<string, readonly string[]>();
  for (const { key, values, isNegated } of requirements) {
    const common = (merged.get(key) ?? ['*']).flatMap((known) =>
      values.flatMap((value) => {
        if (matchesPattern(known, value)) return value;
        return matchesPattern(value, known) ? known : [];
      }),
    );
    if (isNegated === true || common.length === 0) return undefined;
    merged.set(key, [...new Set(common)].sort().slice(0, LABEL_LIMITS.values));
  }
  if (merged.size > LABEL_LIMITS.labels) return undefined;
  return [...merged].sort(([a], [b]) => (a < b ? -1 : 1)).map(([key, values]) => ({ key, values }));
}
