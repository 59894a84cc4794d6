/** What a user may still have on other systems. */
import { entitlements, entitlementsOfRule, grantingRules, isRestricted, matchesByName, mayDial } from './rules.ts';
import { isLoginValid } from './state.ts';
import type { Rule, State, UnixAccount, User, Verdict } from './state.ts';
import type { Action } from './steps.ts';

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

/** Returns how many delegated logins of a user may still have a database account, even a disabled one. */
export function countDatabaseDelegates(state: State, name: string): number {
  const user = state.users.get(name);
  return [...state.logins].filter(([login, { user: holder, scope, isOrphaned }]) => {
    if (holder !== name || scope?.target !== 'orders:sql') return false;
    if (isOrphaned) return true;
    if (user === undefined || isLoginValid(state, login) === false) return false;
    return (
      state.policy.cutOpenConnections === false || grantingRules(state, { ...user, scope }, 'orders:sql').length > 0
    );
  }).length;
}

/** Whether somebody else may log in to a created account. A rule that gives nobody access today may count or not. */
function isShared(state: State, login: string, { owner, ownerId, leftBeforeId = 0 }: UnixAccount): Verdict {
  const others = [...state.users.values()].filter(({ name, isDisabled }) => name !== owner && !isDisabled);
  const hasAccess = (user: User): boolean =>
    mayDial(state, user, 'web:ssh', { isSealed: true, isRecorded: true, factor: 'checked' }) === true &&
    entitlements(state, user, 'web:ssh').includes(login);
  // A user who was added after the owner had left does not share the account.
  if (others.some((user) => user.id < leftBeforeId && hasAccess(user))) return true;
  const namesAccount = (rule: Rule): boolean =>
    rule.logins?.some((each) => each === login) === true &&
    rule.until !== 'passed' &&
    rule.subjects.some((subject) => subject !== owner || (state.users.get(owner)?.id ?? ownerId) !== ownerId) &&
    (['web:ssh', 'web:ssh2', 'address:ssh'] as const).some((target) => matchesByName(state, rule, target));
  return state.policy.rules.some(namesAccount) ? undefined : false;
}

/** "Locked accounts" in docs/reference/ssh.md. */
export function reviewUnixAccounts(state: State, action: Action): void {
  const restartsAgent = action.do === 'restartAgent' || action.do === 'handOverAgent';
  for (const [login, account] of state.unixAccounts) {
    const owner = state.users.get(account.owner);
    if (owner?.id === account.ownerId && !owner.isDisabled) {
      if (account.fate === 'locked') account.fate = 'unknown';
      delete account.leftBeforeId;
      continue;
    }
    const isChecked = account.leftBeforeId === undefined || restartsAgent;
    account.isLost ||= account.leftBeforeId === undefined && action.do === 'restore';
    account.leftBeforeId ??= state.nextUserId;
    const shared = isShared(state, login, account);
    if (account.isLost) account.fate = 'unknown';
    else if (shared === false && isChecked) account.fate = 'locked';
    else if (shared !== true && account.fate === 'running') account.fate = 'unknown';
  }
}
