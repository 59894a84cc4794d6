/** Narrows what the policy grants a user to the scope of a delegated login. */
import { findDelegatedTarget, formatTarget, isUdp } from '@xylem/base';
import type { DelegatedTarget, Delegation, Target } from '@xylem/base';
import { coversDatabase } from './databases.ts';
import { OWN_NAME } from './decide.ts';
import type { Denial } from './denial.ts';
import { KUBERNETES_NODE } from './kubernetes.ts';
import type { Policy, Rule } from './types.ts';

export function findScopeDenial(delegation: Delegation | undefined, target: Target): Denial | undefined {
  if (delegation === undefined || findDelegatedTarget(delegation, target) !== undefined) return undefined;
  const scope = delegation.scope.map((each) => formatTarget(each)).join(', ');
  return { reason: 'policy', detail: `this delegated login reaches only ${scope}` };
}

/**
 * Returns the allow rules that may be delegated, restricted to the accounts, roles and groups in the delegated scope.
 */
export function narrowRules(
  { userLogins }: Policy,
  user: string,
  rules: readonly Rule[],
  scope: DelegatedTarget | undefined,
): Rule[] {
  // Grant nothing without `userLogins`, which a leaf policy at the size limit omits.
  if (scope === undefined || userLogins === undefined) return [];
  const keep = (names: readonly string[]): string[] => names.filter((name) => scope.privileges.includes(name));
  const own = [user, ...(userLogins.get(user) ?? [])];
  return rules.flatMap(({ databaseSessionRole: sessionRole, ...rule }): Rule | [] => {
    const { logins = [OWN_NAME], kubernetesGroups, forbidsDelegation } = rule;
    if (forbidsDelegation) return [];
    if (kubernetesGroups !== undefined) return { ...rule, kubernetesGroups: keep(kubernetesGroups) };
    if (rule.databaseRoles === undefined)
      return { ...rule, logins: keep(logins.flatMap((login) => (login === OWN_NAME ? own : login))) };
    const databaseRoles = keep(rule.databaseRoles);
    const databases = scope.databases?.filter((name) => !name.includes('*') && coversDatabase(rule, name));
    if (databaseRoles.length === 0 || databases?.length === 0) return [];
    const acting = sessionRole !== undefined &&
      databaseRoles.includes(sessionRole) && { databaseSessionRole: sessionRole };
    return { ...rule, databaseRoles, ...(databases && { databases }), ...acting };
  });
}

/** Describes one target of a scope, such as `orders.berlin:5432 as reader in shop`. */
export function describeDelegatedTarget({ privileges, databases, ...target }: DelegatedTarget): string {
  const as = privileges.length === 0 ? '' : ` as ${privileges.join(', ')}`;
  return `${formatTarget(target)}${as}${databases === undefined ? '' : ` in ${databases.join(', ')}`}`;
}

const HTTP_PORTS: ReadonlySet<number> = new Set([80, 443, 3000, 8000, 8080, 8443, 9090]);

/**
 * Like `describeDelegatedTarget`, but omits the SSH accounts for UDP and common HTTP ports. A scope lists accounts for
 * every port, because any port might be an SSH server.
 */
export function summarizeDelegatedTarget(target: DelegatedTarget): string {
  const isHttp = HTTP_PORTS.has(target.port) && target.node !== KUBERNETES_NODE && target.databases === undefined;
  return isHttp || isUdp(target.port) ? formatTarget(target) : describeDelegatedTarget(target);
}

/**
 * Denial message for a delegated login that dials an SSH server by another route, on which the agent could check
 * neither the account nor port forwards.
 */
export const DELEGATED_SSH_ONLY =
  'a delegated login reaches an SSH server only with xylem ssh or scp, as one of the delegated accounts';
