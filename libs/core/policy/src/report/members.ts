import { OWN_NAME } from '../rules/decide.ts';
import { hasRuleExpired } from '../rules/expiry.ts';
import { includesPort, SSH_PORT } from '../rules/ports.ts';
import { matchesSubject, resolvePrincipals } from '../rules/principals.ts';
import type { Policy, PolicyQuery, Rule, TargetPattern } from '../rules/types.ts';

/** Returns the SSH accounts that a rule grants. */
export function listRuleAccounts({ logins = [OWN_NAME], kubernetesGroups, databaseRoles }: Rule): readonly string[] {
  return (kubernetesGroups ?? databaseRoles) === undefined ? logins : [];
}

/** Returns the SSH accounts that allow rules give a user now. A deny rule may still keep the user from a node. */
export function listUserAccounts(
  policy: Policy,
  { user, groups, nowMs }: Pick<PolicyQuery, 'user' | 'groups' | 'nowMs'>,
  userLogins: readonly string[] = [],
): string[] {
  const principals = resolvePrincipals(policy, user, groups);
  const accounts = policy.rules
    .filter((rule) => rule.effect === 'allow' && rule.requestable === undefined && !hasRuleExpired(rule, nowMs))
    .filter(({ subjects }) => subjects.some((subject) => matchesSubject(subject, principals)))
    .filter(({ logins, targets }) => logins !== undefined || targets.some(mayBeSshServer))
    .flatMap(listRuleAccounts);
  return [...new Set(accounts.flatMap((name) => (name === OWN_NAME ? [...userLogins, user] : name)))];
}

/**
 * Guesses from its ports whether a target is an SSH server, since the policy does not specify protocols. Accepts ports
 * that end in 22, such as 22, 2222 and 8022.
 */
function mayBeSshServer(target: TargetPattern): boolean {
  return (
    includesPort(target, SSH_PORT) ||
    target.ports?.some((port) => typeof port === 'number' && port % 100 === SSH_PORT) === true
  );
}
