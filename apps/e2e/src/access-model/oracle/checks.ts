/** What credentials may do apart from reaching nodes. */
import { expectAttempt } from './connections.ts';
import { expectReport, formatSessions, listHostUsers } from './report.ts';
import { entitlements, isAdministrator, isRestricted, labelsOf, mayAudit } from './rules.ts';
import { all, findLoggedIn, isLoginValid, userNameOf } from './state.ts';
import type { State, Verdict } from './state.ts';
import type { Check, Checks, Expectation } from './steps.ts';
import { TARGETS, isSsh, serviceOf } from './world.ts';
import type { Target } from './world.ts';

/** A certificate opens no server that a record rule covers, and nothing that `xylem ssh` would not open. */
function judgeCertificate(state: State, { login, target, server, account }: Checks['certificate']): Verdict {
  const user = findLoggedIn(state, login);
  if (user === undefined) return state.logins.get(login)?.isOrphaned ? undefined : isLoginValid(state, login);
  if (user.signOn?.age === 'brief' || state.withdrawn.size > 0) return undefined;
  if (isRestricted(state, user, `web:${server}`, 'record')) return false;
  const opens = (each: Target): Verdict =>
    expectAttempt(state, { open: 'ssh', target: each, as: login, account }).isAllowed;
  if (!entitlements(state, user, target).includes(account) || isRestricted(state, user, target, 'deny')) return false;
  // The manual promises a certificate for the user's own key only where no other rule or port has a say.
  const isPlain = state.policy.rules.every(({ effect, mfa }) => effect === 'allow' && mfa === undefined);
  return (isPlain && serviceOf(target) === server && SSH_TARGETS.every((each) => opens(each) === true)) || undefined;
}

const SSH_TARGETS = TARGETS.filter((target) => isSsh(serviceOf(target)));

const CHECKS: { readonly [Kind in keyof Checks]: (state: State, check: Checks[Kind]) => Verdict } = {
  administer(state, { login }) {
    const user = findLoggedIn(state, login);
    return all(isLoginValid(state, login), user && isAdministrator(state, user));
  },
  appCookie(state, { login }) {
    const held = state.logins.get(login);
    const lasts = state.policy.apps === 'lasting' && state.users.get(userNameOf(login))?.kind === 'password';
    if (lasts && held?.longSignIn === 'unknown' && held.age !== 'current') return undefined;
    const isExtended = held && lasts && held.longSignIn !== 'ended';
    const logins = isExtended ? new Map(state.logins).set(login, { ...held, age: 'current' }) : state.logins;
    return expectAttempt({ ...state, logins }, { open: 'web-app', target: 'web:http', as: login }).isAllowed;
  },
  approvePasskey(state, { login }) {
    const user = findLoggedIn(state, login);
    const { scope, predatesRestore } = state.logins.get(login) ?? {};
    const isPersonal = user && user.kind !== 'service' && scope === undefined;
    return all(isLoginValid(state, login), isPersonal, predatesRestore ? undefined : true);
  },
  audit(state, { login }) {
    const user = findLoggedIn(state, login);
    return all(isLoginValid(state, login), user && mayAudit(state, user));
  },
  changePasskeys(state, { login }) {
    const user = findLoggedIn(state, login);
    const mayChange = user && user.kind !== 'service' && (!user.hasFactor || state.logins.get(login)?.isVerified);
    return all(isLoginValid(state, login), mayChange);
  },
  downloadLink: (state, { login }) =>
    all(isLoginValid(state, login), state.logins.get(login)?.hasOldLink === true ? undefined : true),
  invitation(state, { user }) {
    if (!state.issued.invitations.has(user)) return undefined;
    return state.users.get(user)?.hasInvitation === true;
  },
  recording(state, { login, of }) {
    const [user, owner] = [findLoggedIn(state, login), state.recorded.get(of)];
    if (owner === undefined) return undefined;
    return all(isLoginValid(state, login), user && (user.id === owner || mayAudit(state, user)));
  },
  report: (state, { login }) => login === undefined || CHECKS.audit(state, { login }),
  watchClaims: (state, check) => CHECKS.audit(state, check),
  hostReport: (state, { by }) =>
    (!state.withdrawn.has('web') && (by === 'name' || Object.keys(labelsOf(state, 'web')).length > 0)) || undefined,
  sessions: ({ sessions }) => sessions.length > 0 || undefined,
  signingKey: (state, { login }) => expectAttempt(state, { open: 'openid', target: 'web:http', as: login }).isAllowed,
  replacedToken: (state, { login, isLate }) =>
    !isLate && expectAttempt(state, { open: 'openid', target: 'web:http', as: login }).isAllowed,
  certificate: judgeCertificate,
  shareSite: ({ shares }, { owner }) => (shares.get(owner)?.isRunning ? false : undefined),
  siteProxy: ({ hasSiteProxy }) => hasSiteProxy,
  lateRenewal: (_, { isRevoked }) => !isRevoked,
  lateReturn: (_, { decisions, isRolledBack = false }) => {
    const verdict = decisions.findLast((each) => each === 'approve' || each === 'deny');
    if (decisions.includes('remove')) return false;
    return verdict === undefined ? isRolledBack && decisions.at(-1) === 'mark' : verdict === 'approve';
  },
};

const DETAILS: { readonly [Kind in keyof Checks]?: (state: State) => string } = {
  report: expectReport,
  signingKey: ({ signingKey }) => `key ${signingKey}`,
  hostReport: (state) => listHostUsers(state).join(),
  sessions: ({ sessions }) => formatSessions(sessions),
};

export function expectCheck(state: State, check: Check): Expectation {
  const detail = DETAILS[check.check]?.(state);
  return { isAllowed: judgeCheck(state, check), ...(detail !== undefined && { detail }) };
}

function judgeCheck<Kind extends keyof Checks>(state: State, check: Check<Kind>): Verdict {
  const isAtRootProxy = ['downloadLink', 'recording', 'watchClaims'].includes(check.check);
  const login = 'login' in check ? state.logins.get(check.login ?? '') : undefined;
  if (isAtRootProxy && login?.isOrphaned) return undefined;
  // The CLI of a distrusted login may not trust the registry, and then gets no answer.
  const usesCertificate = ['administer', 'audit', 'report', 'watchClaims'].includes(check.check);
  if (usesCertificate && (login?.issuedIn === 'distrusted' || login?.issuedIn === 'retired')) return undefined;
  return CHECKS[check.check](state, check);
}
