/** What the forms of the web UI and `xylem policy grant`, `revoke` and `role` do to a policy. */
import type { Policy } from './state.ts';
import type { Actions } from './steps.ts';

const SHOWN_KEYS = [
  'name',
  'effect',
  'subjects',
  'leaves',
  'nodes',
  'networks',
  'apps',
  'labels',
  'logins',
  'until',
  'mfa',
];

/** Returns undefined if the edit must be refused. */
export function applyForm(policy: Policy, edit: Actions['editPolicy']): Policy | undefined {
  const { rules, admins = [], auditors = [] } = policy;
  if ('grant' in edit) {
    const { logins: _logins, mfa: _mfa, ...scope } = edit.grant;
    if (rules.some(({ name }) => name === scope.name)) return undefined;
    const record = edit.isRecorded ? [{ ...scope, name: `${scope.name}-recorded`, effect: 'record' as const }] : [];
    return { ...policy, rules: [...rules, edit.grant, ...record] };
  }
  const without = (subjects: readonly string[]): readonly string[] => subjects.filter((each) => each !== edit.subject);
  if ('role' in edit) {
    const list = (subjects: readonly string[], role: string): readonly string[] => [
      ...without(subjects),
      ...(edit.role === role ? [edit.subject] : []),
    ];
    return { ...policy, admins: list(admins, 'admin'), auditors: list(auditors, 'auditor') };
  }
  const rule = rules.find(({ name, subjects }) => name === edit.revoke && subjects.includes(edit.subject));
  if (
    rule === undefined ||
    Object.entries(rule).some(([key, value]) => value !== undefined && !SHOWN_KEYS.includes(key))
  )
    return undefined;
  const edited = rules.map((each) => (each === rule ? { ...rule, subjects: without(rule.subjects) } : each));
  return { ...policy, rules: edited.filter(({ subjects }) => subjects.length > 0) };
}
