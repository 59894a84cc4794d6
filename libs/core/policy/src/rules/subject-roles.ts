import type { Policy, Rule, SharingEntry, Subject } from './types.ts';

/**
 * The role in which the policy names a subject. The subjects of a requestable rule have the role `request`, and its
 * approvers have the role `approve`.
 */
export type SubjectRole = Rule['effect'] | 'request' | 'approve' | 'admin' | 'auditor' | 'require-mfa' | 'share';

export interface SubjectUse {
  readonly subject: Subject;
  readonly role: SubjectRole;
  /** The rule that names the subject. Absent for the top-level lists `admins`, `auditors`, `requireMfa` and `sharing`. */
  readonly rule?: Rule;
  /** The entry that names the subject, if the role is `share`. */
  readonly sharing?: SharingEntry;
}

/** Lists the subjects of the top-level lists, followed by each rule's subjects and approvers. */
export function listSubjectUses(policy: Policy): readonly SubjectUse[] {
  const { admins, auditors = [], requireMfa = [], sharing = [], rules } = policy;
  const uses = (subjects: readonly Subject[], role: SubjectRole, rule?: Rule): readonly SubjectUse[] =>
    subjects.map((subject) => ({ subject, role, ...(rule && { rule }) }));
  return [
    ...uses(admins, 'admin'),
    ...uses(auditors, 'auditor'),
    ...uses(requireMfa, 'require-mfa'),
    ...sharing.flatMap((entry) => uses(entry.subjects, 'share').map((use) => ({ ...use, sharing: entry }))),
    ...rules.flatMap((rule) => [
      ...uses(rule.subjects, rule.requestable === undefined ? rule.effect : 'request', rule),
      ...uses(rule.requestable?.approvers ?? [], 'approve', rule),
    ]),
  ];
}
