import { decodeDistributedPolicy, encodeDistributedPolicy } from '../file/distribution.ts';
import type { Policy, PolicyQuery, PortSpec, Rule } from '../rules/types.ts';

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

/** Returns the policy as a root proxy or agent with these capabilities reads it. */
export function distribute(policy: Policy, capabilities?: readonly string[]): Policy {
  const received = decodeDistributedPolicy(encodeDistributedPolicy(policy), capabilities);
  if (received === undefined) throw new Error('the distributed policy is unreadable');
  return received;
}

/** Returns the part of a rule that names one node or network, with every port if none is given. */
export function onTarget(node: string, ...ports: readonly PortSpec[]): Pick<Rule, 'targets'> {
  return { targets: [{ node, ports: ports.length === 0 ? undefined : ports }] };
}

/** The part of a rule that lets its subjects request up to one hour, with bob's approval. */
export const ON_REQUEST: Pick<Rule, 'requestable'> = {
  requestable: { approvers: [{ kind: 'user', user: 'bob' }], maxDurationMs: 3_600_000 },
};
