/** The OpenID client of the first app. The login, the app's rule and the second factor are checked at every use. */
import { when } from './effect.ts';
import type { Effects } from './effect.ts';
import { grantingRules, mayDial, viewFromApp } from './rules.ts';
import { all, isLoginValid, userNameOf } from './state.ts';
import type { Connection, State, User, Verdict } from './state.ts';
import { BRIEFLY, IF_CONFIRMED } from './steps.ts';
import type { Action, Attempt, Fate } from './steps.ts';

export const CLIENT_EFFECTS = {
  addClient: {
    succeeds: ({ client, policy }) => when(client === undefined && policy.apps !== undefined),
    apply: (state, { redirects }) => void (state.client = { secret: ++state.clientSecrets, redirects }),
    afterBackup: () => 'other',
  },
  setClient: {
    succeeds: ({ client }) => when(client !== undefined),
    apply(state, action) {
      const change =
        'redirects' in action
          ? { redirects: action.redirects }
          : { secret: 'hasNoSecret' in action ? 0 : ++state.clientSecrets };
      state.client &&= { ...state.client, ...change };
      state.hasClientLackedSecret ||= 'hasNoSecret' in action;
    },
    afterBackup: () => 'withdrawal',
  },
  removeClient: {
    succeeds: ({ client }) => when(client !== undefined),
    apply: (state) => void (state.client = undefined),
    afterBackup: () => 'withdrawal',
  },
} satisfies Partial<Effects>;

/** Only an agent knows whether it offers the upstream, what its owner allows, and the addresses of its host. */
function viewFromRegistry(state: State): State {
  const { policy } = viewFromApp(state, 'first');
  const rules = policy.rules.map((rule) => (rule.networks === undefined ? rule : { ...rule, networks: [] }));
  return { ...state, withdrawn: new Set(), policy: { ...policy, rules } };
}

/** @param ignoresAge Whether the login's own expiry does not matter. */
function judge(state: State, name: string, ignoresAge: boolean): Verdict {
  const [login, user] = [state.logins.get(name), state.users.get(userNameOf(name))];
  if (login === undefined) return undefined;
  // A delegated login has no access token.
  if (state.client === undefined || user === undefined || login.scope !== undefined) return false;
  // Only people sign in to apps.
  if (user.kind === 'service') return false;
  const logins = new Map([[name, ignoresAge ? { ...login, age: 'current' as const } : login]]);
  const dial = { isSealed: false, isRecorded: false, factor: login.isVerified ? 'verified' : 'none' } as const;
  return all(isLoginValid({ ...state, logins }, name), mayDial(viewFromRegistry(state), user, 'web:http', dial));
}

/** A client without a secret may return to any loopback port. Any program could be listening, so the user confirms. */
function isDesktopSignIn({ client }: State, { redirect }: Attempt): boolean {
  return client?.secret === 0 && redirect === 'loopback';
}

export function judgeSignIn(state: State, attempt: Attempt): Verdict {
  const { as = '', redirect = 'main', withOldSecret, flaw, isPrompt = false } = attempt;
  if (!state.logins.has(as)) return undefined;
  const isProven = withOldSecret !== true && (flaw !== 'no-pkce' || state.client?.secret !== 0);
  const isPortAllowed = flaw !== 'port' || isDesktopSignIn(state, attempt);
  return all(state.client?.redirects.includes(redirect), isPortAllowed, isProven, judge(state, as, isPrompt));
}

/** Whether only brief approvals let the user open the app. */
function isBriefSignIn(state: State, user: User): boolean {
  const requests = new Map([...state.requests].filter(([, { isBrief }]) => !isBrief));
  return grantingRules(viewFromRegistry({ ...state, requests }), user, 'web:http').length === 0;
}

/** Returns the conditions of an allowed sign-in, as text that follows the user's identity. */
export function describeSignIn(state: State, user: User, attempt: Attempt): string {
  return `${isBriefSignIn(state, user) ? BRIEFLY : ''}${isDesktopSignIn(state, attempt) ? IF_CONFIRMED : ''}`;
}

/** A sign-in is no connection, so neither a restart nor `cutOpenConnections` affects it. */
export function fateOfSignIn(
  before: State,
  state: State,
  action: Action,
  name: string,
  { login = '' }: Connection,
): Fate {
  if (action.do === 'reset' || (action.do === 'close' && action.connection === name)) return 'unknown';
  if (action.do === 'logIn' && action.login === login) return 'unknown';
  if (action.do === 'restore') return 'closed';
  // The tokens of a client with a secret do not work without one. Those from an earlier time without a secret do.
  if (state.client?.secret === 0 && before.client?.secret !== 0)
    return before.hasClientLackedSecret ? 'unknown' : 'closed';
  const hasAlwaysLasted = state.policy.apps === 'lasting' && state.logins.get(login)?.longSignIn === undefined;
  const verdict = judge(state, login, hasAlwaysLasted && state.users.get(userNameOf(login))?.kind === 'password');
  return verdict === undefined ? 'unknown' : verdict ? 'open' : 'closed';
}
