/** What a user may still have on other systems. */
import { entitlementsOfRule, grantingRules, isRestricted } from './rules.ts';
import type { State } from './state.ts';

/** Whether a database account with these roles may be enabled or hold any of them. */
export function mayKeepDatabaseAccount(state: State, name: string, roles: readonly string[]): boolean {
  const user = state.users.get(name);
  // A restore without the audit log revokes nobody, so agents notice a lost user only at their next periodic check.
  if (user === undefined) return [...state.logins.values()].some((login) => login.user === name && login.isOrphaned);
  if (user.isDisabled) return false;
  if (state.policy.cutOpenConnections === false) return true;
  const granted = grantingRules(state, user, 'orders:sql').flatMap((rule) =>
    entitlementsOfRule(rule, user, 'orders:sql'),
  );
  return !isRestricted(state, user, 'orders:sql', 'deny') && roles.every((role) => granted.includes(role));
}
