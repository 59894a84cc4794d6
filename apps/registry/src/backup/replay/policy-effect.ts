/** A group or label can grant access, restrict it, or both. Removing one that restricts would give access. */
import { matchesLabelSelector } from '@xylem/policy/labels';
import { isRestrictingRule } from '@xylem/policy';
import type { Policy, Rule, Subject } from '@xylem/policy';

export type PolicyEffect = 'none' | 'grants' | 'restricts' | 'both';

export function getGroupEffect(policy: Policy, group: string): PolicyEffect {
  const names = (subjects: readonly Subject[] = []): boolean =>
    subjects.some((subject) => subject.kind === 'group' && subject.group === group);
  const rules = policy.rules.filter(({ subjects }) => names(subjects));
  const isPrivileged =
    names(policy.admins) ||
    names(policy.auditors) ||
    policy.rules.some(({ requestable }) => names(requestable?.approvers));
  return combine(rules, isPrivileged, names(policy.requireMfa));
}

export function getLabelEffect(policy: Policy, key: string, value: string): PolicyEffect {
  const selects = ({ labels = [] }: Rule): boolean =>
    labels.some((requirement) => matchesLabelSelector([requirement], { [key]: value }));
  return combine(policy.rules.filter(selects), false, false);
}

/** Returns the groups that restrict their members. */
export function listRestrictingGroups({ rules, requireMfa = [] }: Policy): readonly string[] {
  return listGroups([...rules.filter(isRestrictingRule).flatMap((rule) => rule.subjects), ...requireMfa]);
}

/** Returns every group that the policy refers to. */
export function listNamedGroups({ rules, admins, auditors = [], requireMfa = [] }: Policy): readonly string[] {
  const inRules = rules.flatMap(({ subjects, requestable }) => [...subjects, ...(requestable?.approvers ?? [])]);
  return listGroups([...inRules, ...admins, ...auditors, ...requireMfa]);
}

function listGroups(subjects: readonly Subject[]): readonly string[] {
  return [...new Set(subjects.flatMap((subject) => (subject.kind === 'group' ? [subject.group] : [])))];
}

function combine(rules: readonly Rule[], alsoGrants: boolean, alsoRestricts: boolean): PolicyEffect {
  const grants = alsoGrants || rules.some(({ effect }) => effect === 'allow');
  if (alsoRestricts || rules.some(isRestrictingRule)) return grants ? 'both' : 'restricts';
  return grants ? 'grants' : 'none';
}
