/** What the forms of the web UI and `xylem policy grant`, `revoke` and `role` do to a policy. */
import type { Policy, Rule } from './state.ts';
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
  'requestable',
];

/** A grant's record rule ends with the subject's last grant for the same nodes. */
function findOwnRecordRules(rules: readonly Rule[], grant: Rule, subject: string): readonly Rule[] {
  const scopeOf = ({ leaves, nodes, networks, labels, until }: Rule): string =>
    JSON.stringify([
      leaves,
      nodes?.map((node) => (node.includes(':') ? node : `${node}:ssh`)),
      networks,
      labels,
      until,
    ]);
  const alike = rules.filter(
    (each) => each !== grant && each.subjects.includes(subject) && scopeOf(each) === scopeOf(grant),
  );
  if (grant.effect !== 'allow' || alike.some(({ effect }) => effect === 'allow')) return [];
  return alike.filter(({ name, effect }) => effect === 'record' && name.endsWith('-recorded'));
}

/** Returns undefined if the edit must be refused. */
export function applyForm(policy: Policy, edit: Actions['editPolicy']): Policy | undefined {
  const { rules, admins = [], auditors = [] } = policy;
  if ('grant' in edit) {
    const { logins: _logins, mfa: _mfa, requestable: _requestable, ...scope } = edit.grant;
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
  if (edit.revoke.endsWith('-recorded') && rules.every(({ name }) => name !== edit.revoke)) return policy;
  const rule = rules.find(({ name, subjects }) => name === edit.revoke && subjects.includes(edit.subject));
  if (
    rule === undefined ||
    Object.entries(rule).some(([key, value]) => value !== undefined && !SHOWN_KEYS.includes(key))
  )
    return undefined;
  const ended = [rule, ...findOwnRecordRules(rules, rule, edit.subject)];
  const edited = rules.map((each) => (ended.includes(each) ? { ...each, subjects: without(each.subjects) } : each));
  return { ...policy, rules: edited.filter(({ subjects }) => subjects.length > 0) };
}
