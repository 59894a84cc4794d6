import type { Policy, PolicyQuery, Rule } from '../rules/types.ts';

export const ALICE_AT_WEB: PolicyQuery = { user: 'alice', groups: [], leaf: 'berlin', node: 'web', port: 22, nowMs: 0 };

/** Builds a policy whose rules, named r0, r1 and so on, by default allow alice every port of web.berlin. */
export function buildPolicy(rules: readonly Partial<Rule>[], changes: Partial<Policy> = {}): Policy {
  const complete = (rule: Partial<Rule>, index: number): Rule => ({
    name: `r${index}`,
    effect: 'allow',
    subjects: [{ kind: 'user', user: 'alice' }],
    leaves: ['berlin'],
    targets: [{ node: 'web', ports: undefined }],
    ...rule,
  });
  return { groups: new Map(), admins: [], cutOpenConnections: true, rules: rules.map(complete), ...changes };
}
