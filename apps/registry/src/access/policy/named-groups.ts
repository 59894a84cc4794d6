import { isRestrictingRule } from '@xylem/policy';
import type { Policy, Subject } from '@xylem/policy';

/** Returns the groups that restrict their members. */
export function listRestrictingGroups({ rules, requireMfa = [] }: Policy): readonly string[] {
  return listGroups([...rules.filter(isRestrictingRule).flatMap((rule) => rule.subjects), ...requireMfa]);
}

export function listGroups(subjects: readonly Subject[]): readonly string[] {
  return [...new Set(subjects.flatMap((subject) => (subject.kind === 'group' ? [subject.group] : [])))];
}
