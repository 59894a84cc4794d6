/** Lists the policy entries for each user and group, as plain data for display. Runs in Node and in browsers. */
import { formatTargetPattern } from './file/grammar.ts';
import { readPolicy } from './file/read-policy.ts';
import { formatLabelSelector } from './labels/selector.ts';
import { describeDatabaseRoles } from './rules/databases.ts';
import { listSubjectUses } from './rules/subject-roles.ts';
import type { SubjectRole } from './rules/subject-roles.ts';
import type { Rule, Subject } from './rules/types.ts';

export interface RuleOutline {
  readonly name: string;
  readonly sites: readonly string[];
  /** Node and network patterns with their ports, or apps. */
  readonly targets: readonly string[];
  /** The rule's label selector as text, or an empty string if it has none. */
  readonly labels: string;
  readonly logins: readonly string[];
  /** Such as `reader` or `writer in orders`. */
  readonly databaseRoles: readonly string[];
  readonly untilMs: number | undefined;
}

export interface SubjectOutline {
  readonly subject: Subject;
  readonly role: SubjectRole;
  readonly rule: RuleOutline | undefined;
}

export interface PolicyOutline {
  /** The members of the groups that the policy itself defines. */
  readonly groups: ReadonlyMap<string, readonly string[]>;
  readonly uses: readonly SubjectOutline[];
}

/** Returns undefined if the text is not a valid policy. */
export function outlinePolicyText(text: string): PolicyOutline | undefined {
  const outcome = readPolicy(text);
  if (!outcome.ok) return undefined;
  const uses = listSubjectUses(outcome.policy).map((use) => ({ ...use, rule: use.rule && outlineRule(use.rule) }));
  return { groups: outcome.policy.groups, uses };
}

function outlineRule(rule: Rule): RuleOutline {
  const { name, leaves, targets, labels, logins = [], untilMs } = rule;
  const selector = labels === undefined ? '' : formatLabelSelector(labels);
  return {
    name,
    sites: leaves,
    targets: rule.apps?.map(({ host }) => `app ${host}`) ?? targets.map(formatTargetPattern),
    labels: selector,
    logins,
    databaseRoles: describeDatabaseRoles([rule]),
    untilMs,
  };
}
