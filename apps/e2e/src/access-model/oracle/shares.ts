/** `xylem share`, according to "Share a local port" in docs/use/share.md. */
import { when } from './effect.ts';
import type { Effects } from './effect.ts';
import { grantsTo, isAdministrator, isRestrictedAtShare } from './rules.ts';
import { all, findLoggedIn, holderOf, isLoginValid, userNameOf } from './state.ts';
import type { Connection, Share, State, User, Verdict } from './state.ts';
import { NEW_ADDRESS, SAME_ADDRESS } from './steps.ts';
import type { Action, Actions, Attempt, Fate } from './steps.ts';
import type { Path } from './world.ts';

export function isShare(path: Path): boolean {
  return path === 'share' || path === 'share-key' || path === 'share-public';
}

/** A share for oneself needs an entry, but none of its ways. */
function mayShare(state: State, user: User, { to, key, isPublic }: Pick<Share, 'to' | 'key' | 'isPublic'>): boolean {
  const { subjects = [], ways = ['users'] } = state.policy.sharing ?? {};
  const needed = [to && 'users', key && 'key', isPublic && 'public'] as const;
  return grantsTo(state, subjects, user) && needed.every((way) => way === undefined || ways.includes(way));
}

export const SHARE_EFFECTS = {
  startShare: {
    succeeds(state, action) {
      const [login, user] = [state.logins.get(action.login), findLoggedIn(state, action.login)];
      if (state.caPhase !== 'steady' || login?.issuedIn !== 'steady' || login.predatesRestore) return undefined;
      if (user === undefined) return isLoginValid(state, action.login);
      if (user.kind === 'service' || user.signOn?.age === 'brief') return undefined;
      return login.scope === undefined && mayShare(state, user, action);
    },
    apply(state, { login, to, key, isPublic }) {
      const user = findLoggedIn(state, login);
      if (user) state.shares.set(user.name, { ...holderOf(user), login, to, key, isPublic, isRunning: true });
    },
  },
  endShare: {
    succeeds(state, { owner, by }) {
      if (state.shares.get(owner)?.isRunning !== true) return undefined;
      if (by === 'ctrl-c' || by === 'admin-dir') return true;
      const user = state.logins.get(by)?.issuedIn === 'steady' ? findLoggedIn(state, by) : undefined;
      return when(user !== undefined) && user && (user.name === owner || isAdministrator(state, user));
    },
    apply: ({ shares }, { owner }) => void Object.assign(shares.get(owner) ?? {}, { isRunning: false }),
  },
} satisfies Partial<Effects>;

/** The address stays the same from run to run, and a later user of the same name does not get it. */
export function expectAddress(state: State, { login }: Actions['startShare']): string | undefined {
  const earlier = state.shares.get(userNameOf(login));
  return earlier && (earlier.userId === state.users.get(earlier.user)?.id ? SAME_ADDRESS : NEW_ADDRESS);
}

/** Ends the shares that have lost their login or permission for good, and forgets those that the model cannot follow. */
export function reviewShares(state: State, action: Action): void {
  for (const [name, share] of state.shares) {
    const owner = findLoggedIn(state, share.login);
    // The run kills the commands of a login that it replaces, so the share lasts until its lease ends.
    const isKilled = action.do === 'logIn' && action.login === share.login && share.isRunning;
    if (isKilled || action.do === 'restore' || action.do === 'rotateCa' || owner?.signOn?.age === 'brief')
      state.shares.delete(name);
    else if (owner === undefined || !mayShare(state, owner, share)) share.isRunning = false;
  }
}

/** No allow rule has a say. A guest and the public use the owner's permission, and so her restrictions. */
function admits(state: State, share: Share, user: User): Verdict {
  if (user.signOn?.age === 'brief') return undefined;
  const isInvited = user.id === share.userId || grantsTo(state, share.to ?? [], user);
  return all(isInvited, !isRestrictedAtShare(state, user));
}

/** @param visitor The signed-in user, or else the verdict on the login. Only the path `share` has one. */
export function judgeShareVisit(state: State, attempt: Attempt, visitor: User | Verdict): Verdict {
  const share = state.shares.get(attempt.owner ?? '');
  const owner = state.users.get(share?.user ?? '');
  if (share === undefined) return undefined;
  if (!share.isRunning || owner === undefined) return visitor === undefined && attempt.as ? undefined : false;
  if (attempt.open === 'share') {
    // The manual does not say whether a public share looks at a login at all.
    if (share.isPublic) return undefined;
    return typeof visitor === 'object' ? admits(state, share, visitor) : visitor;
  }
  const hasKey = attempt.open === 'share-key' && share.key !== undefined && !attempt.withOldSecret;
  return all(hasKey || share.isPublic === true, admits(state, share, owner));
}

/** @param user The connection's user, while the login behind it is valid. */
export function fateOfShareVisit(state: State, action: Action, connection: Connection, user: User | undefined): Fate {
  const share = state.shares.get(connection.owner ?? '');
  const isLoginReplaced = action.do === 'logIn' && action.login === connection.login;
  if (share === undefined || action.do === 'restartProxy' || isLoginReplaced) return 'unknown';
  const isReplaced = action.do === 'startShare' && userNameOf(action.login) === share.user;
  if (!share.isRunning || isReplaced || user === undefined) return 'closed';
  const verdict = admits(state, share, user);
  if (verdict !== false) return verdict ? 'open' : 'unknown';
  if (state.policy.cutOpenConnections !== false) return 'closed';
  return connection.path === 'share' ? 'open' : 'unknown';
}
