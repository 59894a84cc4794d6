/** What each action changes. Most of it comes from docs/operate/users.md, "What each action ends". */
import { describeBrowser } from './browser.ts';
import { when } from './effect.ts';
import type { Effect, Effects } from './effect.ts';
import { MACHINE_EFFECTS } from './machine.ts';
import { CLIENT_EFFECTS } from './openid.ts';
import { REQUEST_EFFECTS } from './requests.ts';
import { listGainers, restore, takeBackup } from './restore.ts';
import {
  isAdministrator,
  grantingRules,
  groupsOf,
  hasApp,
  mayDial,
  mustPresentFactor,
  entitlementsOfRule,
  viewFromApp,
} from './rules.ts';
import { SHARE_EFFECTS, expectAddress } from './shares.ts';
import { createState, findLoggedIn, holderOf, isLoginValid, userNameOf } from './state.ts';
import type { State, User, Verdict, Scope } from './state.ts';
import { UNCONFIRMED, WITHOUT_FACTOR, WITH_FACTOR } from './steps.ts';
import type { Action, Actions, Expectation, NewUser } from './steps.ts';
import { TOKYO_EFFECTS } from './tokyo.ts';
import { applyForm } from './forms.ts';
import { APPS } from './world.ts';

const always = (): true => true;
const nothing = (): void => undefined;

/** Describes an administrator's change to an existing user. */
function onUser<Arguments extends { readonly user: string }>(
  applies: (user: User, action: Arguments) => boolean,
  change: (user: User, state: State, action: Arguments) => void,
): Effect<Arguments> {
  return {
    succeeds(state, action) {
      const user = state.users.get(action.user);
      return when(user !== undefined && applies(user, action));
    },
    apply(state, action) {
      const user = state.users.get(action.user);
      if (user !== undefined) change(user, state, action);
    },
  };
}

function withdrawal<Arguments>(effect: Effect<Arguments>): Effect<Arguments> {
  return { ...effect, afterBackup: () => 'withdrawal' };
}

function createUser(state: State, name: string, kind: User['kind'], groups: readonly string[]): User {
  const secrets = { hasSecret: false, hasFactor: false, sshKey: undefined, hasInvitation: false };
  return { id: state.nextUserId, name, kind, groups, logins: [], isDisabled: false, epoch: 0, ...secrets };
}

/** "Names and IDs" in docs/operate/users.md. */
function mayCreate(state: State, { user: name, inherits }: Omit<NewUser, 'groups'>): Verdict {
  if (state.users.has(name)) return undefined;
  if (inherits || !state.removed.has(name)) return true;
  const { admins = [], auditors = [], rules, sharing } = state.policy;
  const own = [name, ...groupsOf(state, createUser(state, name, 'password', [])).map((group) => `group:${group}`)];
  const isNamed = (subjects: readonly string[]): boolean => subjects.some((subject) => own.includes(subject));
  const granting = rules.filter(({ effect, subjects }) => effect === 'allow' && isNamed(subjects));
  if (
    isNamed([...admins, ...auditors, ...(sharing?.subjects ?? [])]) ||
    granting.some(({ until }) => until !== 'passed')
  )
    return false;
  // An app may have an account of that name, also from a user of an earlier sequence.
  if (APPS.some((app) => hasApp(state, app))) return state.removed.get(name) ? false : undefined;
  return when(granting.length === 0);
}

function addUser(state: State, user: User): User {
  state.users.set(user.name, user);
  state.nextUserId += 1;
  return user;
}

function giveSecret(state: State, user: User): void {
  user.hasSecret = true;
  user.hasInvitation = false;
  state.issued.secrets.add(user.name);
  state.backup?.newPasswords.push(user.name);
}

function giveInvitation(state: State, user: User): void {
  user.hasInvitation = true;
  state.issued.invitations.add(user.name);
}

/** The keys, client and long sign-ins of an app end with it, and an app ends the publication at its name. */
function setPolicy(state: State, policy: State['policy']): void {
  if (policy.appSite !== state.policy.appSite) state.published.delete('published-app');
  state.policy = policy;
  if (policy.apps !== 'lasting')
    for (const login of state.logins.values()) login.longSignIn = login.age === 'lapsed' ? 'ended' : 'unknown';
  if (policy.apps === undefined) {
    state.published.delete('published-app');
    state.client = undefined;
  }
  if (policy.secondApp !== undefined) state.published.delete('published-host');
}

/** Ends the user's logins and removes what they have published. */
function cutOff(user: User, state: State, keepsPublications = false): void {
  user.epoch += 1;
  if (keepsPublications) return;
  for (const [place, publication] of state.published) if (publication.user === user.name) state.published.delete(place);
}

/** Also removes what someone who had the user's credentials may have added. */
function revoke(user: User, state: State, action?: Actions['setPassword']): void {
  cutOff(user, state, action?.keepPublications);
  user.hasInvitation = false;
  if (user.sshKey === 'own') user.sshKey = undefined;
}

/** Returns the user as they would be after the first factor of a login, or undefined if that fails. */
function findAuthenticated(state: State, { login, signOnGroups, omitsClaim }: Actions['logIn']): User | undefined {
  const user = state.users.get(userNameOf(login));
  if (user?.isDisabled ?? state.provisioned.get(userNameOf(login)) === false) return undefined;
  if (signOnGroups === undefined) return user?.hasSecret === true ? user : undefined;
  const age = state.isBrief ? 'brief' : 'current';
  const signOn = { groups: omitsClaim ? [] : signOnGroups, lacksClaim: omitsClaim, age } as const;
  return { ...(user ?? createUser(state, userNameOf(login), 'sso', [])), signOn };
}

function isAskedForFactor(state: State, user: User): boolean {
  return mustPresentFactor(state, user) || (user.kind === 'password' && user.hasFactor);
}

const USER_EFFECTS = {
  addUser: {
    succeeds: mayCreate,
    apply(state, { user, groups, as }) {
      const added = addUser(state, createUser(state, user, as ?? 'password', groups));
      if (as === undefined) giveSecret(state, added);
      state.backup?.addedUsers.push(user);
    },
    afterBackup: () => 'other',
  },
  invite: {
    succeeds: mayCreate,
    apply: (state, { user, groups }) =>
      giveInvitation(state, addUser(state, createUser(state, user, 'password', groups))),
  },
  acceptInvitation: withdrawal(
    onUser(
      (user) => user.hasInvitation,
      (user, state) => giveSecret(state, user),
    ),
  ),
  replaceUser: withdrawal(
    onUser(
      (user) => user.kind === 'password',
      (user, _, action) => {
        if ('groups' in action) user.groups = action.groups;
        else user.logins = action.logins;
      },
    ),
  ),
  setGroup: withdrawal(
    onUser(
      (user, { group, isMember }) => user.groups.includes(group) !== isMember,
      (user, _, { group, isMember }) => {
        user.groups = isMember ? [...user.groups, group] : user.groups.filter((each) => each !== group);
        user.hasScimBlock = false;
      },
    ),
  ),
  setPassword: withdrawal(
    onUser(
      (user) => user.kind === 'password' && !user.isDisabled,
      (user, state, action) => {
        revoke(user, state, { keepPublications: true, ...action });
        giveSecret(state, user);
      },
    ),
  ),
  disableUser: withdrawal(
    onUser(
      (user) => !user.isDisabled || user.hasScimBlock === true,
      (user, state) => {
        cutOff(user, state);
        user.hasScimBlock = false;
        user.isDisabled = true;
        user.hasInvitation = false;
      },
    ),
  ),
  enableUser: onUser(
    (user) => user.isDisabled,
    (user) => void Object.assign(user, { isDisabled: false, hasScimBlock: false }),
  ),
  resetUser: withdrawal(
    onUser(
      (user) => user.kind === 'password' && !user.isDisabled,
      (user, state, { keepPublications }) => {
        cutOff(user, state, keepPublications);
        Object.assign(user, { hasSecret: false, hasFactor: false, sshKey: undefined });
        giveInvitation(state, user);
      },
    ),
  ),
  resetMfa: withdrawal(
    onUser(
      (user) => user.hasFactor,
      (user, state, { keepPublications }) => {
        cutOff(user, state, keepPublications);
        user.hasFactor = false;
      },
    ),
  ),
  revokeUser: withdrawal(onUser(always, revoke)),
  removeUser: withdrawal(
    onUser(always, (user, state) => {
      cutOff(user, state);
      state.users.delete(user.name);
      const hasLoggedIn =
        user.kind !== 'service' && [...state.logins.values()].some(({ userId }) => userId === user.id);
      state.removed.set(user.name, hasLoggedIn);
      for (const [id, { userId }] of state.requests) if (userId === user.id) state.requests.delete(id);
    }),
  ),
  backdateSignOn: onUser(
    (user) => user.kind === 'sso' && user.signOn !== undefined,
    (user, _, { days }) => void Object.assign(user.signOn ?? {}, { daysAgo: days }),
  ),
  addApiKey: onUser(
    (user) => user.kind === 'service' && !user.hasSecret && !user.isDisabled,
    (user, state) => giveSecret(state, user),
  ),
  rotateApiKey: onUser((user) => user.kind === 'service' && user.hasSecret && !user.isDisabled, nothing),
  removeApiKey: withdrawal(
    onUser(
      (user) => user.kind === 'service' && user.hasSecret,
      (user, state) => {
        cutOff(user, state);
        user.hasSecret = false;
      },
    ),
  ),
  removeAccountRule: withdrawal(
    onUser(
      (user) => user.kind === 'service',
      (user, state) => cutOff(user, state),
    ),
  ),
  addSshKey: {
    succeeds(state, { user: name, login }) {
      const user = login === undefined ? state.users.get(name) : findLoggedIn(state, login);
      if (user?.name !== name || user.isDisabled || user.sshKey !== undefined) return undefined;
      return when(user.kind === 'password' ? user.hasSecret : user.kind === 'sso' && login === undefined);
    },
    apply: (state, { user, login }) =>
      void Object.assign(state.users.get(user) ?? {}, { sshKey: login === undefined ? 'assigned' : 'own' }),
  },
  removeSshKey: withdrawal(
    onUser(
      (user) => user.sshKey !== undefined && !user.isDisabled,
      (user) => {
        user.epoch += 1;
        user.sshKey = undefined;
      },
    ),
  ),
} satisfies Partial<Effects>;

function setActive(state: State, { user: name, isActive }: Actions['scimSetActive']): void {
  state.provisioned.set(name, isActive);
  const user = state.users.get(name);
  if (user === undefined || user.kind === 'service') return;
  if (isActive && user.hasScimBlock) Object.assign(user, { isDisabled: false, hasScimBlock: false });
  if (isActive) return;
  if (user.hasScimBlock === true && user.sshKey === undefined) return;
  cutOff(user, state);
  if (user.signOn !== undefined) user.signOn.age = 'lapsed';
  const hasScimBlock = !user.isDisabled && user.kind === 'sso';
  Object.assign(user, { isDisabled: true, hasScimBlock, sshKey: undefined, hasInvitation: false });
  state.backup?.deactivated.push(name);
}

/** "What SCIM changes" in docs/reference/identity-providers.md. */
const SCIM_EFFECTS = {
  scimSetActive: {
    succeeds: (state, { user, isActive }) =>
      when(isActive ? (state.provisioned.get(user) ?? true) !== true : state.provisioned.get(user) !== 'deleted'),
    apply: setActive,
    afterBackup: ({ isActive }) => (isActive ? undefined : 'withdrawal'),
  },
  scimDelete: withdrawal({
    succeeds: (state, { user }) => when(state.provisioned.get(user) === true && state.users.has(user)),
    apply(state, { user }) {
      setActive(state, { user, isActive: false });
      state.provisioned.set(user, 'deleted');
    },
  }),
  scimSetGroup: {
    succeeds: (state, { user }) => when(state.provisioned.get(user) !== 'deleted'),
    apply(state, { user, group, isMember }) {
      state.provisioned.set(user, state.provisioned.get(user) ?? true);
      const signOn = state.users.get(user)?.signOn;
      if (isMember || signOn?.groups.includes(group) !== true || signOn.withdrawn?.includes(group)) return;
      signOn.withdrawn = [...(signOn.withdrawn ?? []), group];
      state.backup?.signedOn.push(user);
    },
    afterBackup: ({ isMember }) => (isMember ? undefined : 'withdrawal'),
  },
} satisfies Partial<Effects>;

/** The logins that were delegated from a login end with it. */
function endLogin(state: State, { login }: Actions['logOut']): void {
  Object.assign(state.logins.get(login) ?? {}, { isLoggedOut: true });
  for (const each of state.logins.values()) if (each.delegatedOn === login) each.isLoggedOut = true;
}

const LOGIN_EFFECTS = {
  logIn: {
    succeeds(state, action) {
      const name = userNameOf(action.login);
      if (action.signOnGroups === undefined && !state.issued.secrets.has(name)) return undefined;
      if (state.provisioned.get(name) === 'deleted' && !state.users.has(name)) return undefined;
      // A service account's login has a lifetime of its own.
      if (state.isBrief && state.users.get(name)?.kind === 'service') return undefined;
      if (findAuthenticated(state, action) === undefined) return false;
      return state.users.has(name) || mayCreate(state, { user: name });
    },
    apply(state, action) {
      const user = findAuthenticated(state, action);
      if (user === undefined) return;
      const isVerified = isAskedForFactor(state, user);
      user.hasFactor ||= isVerified;
      if (action.signOnGroups !== undefined)
        state.backup?.[state.users.has(user.name) ? 'signedOn' : 'addedUsers'].push(user.name);
      if (state.users.has(user.name)) state.users.set(user.name, user);
      else addUser(state, user);
      const age = state.isBrief ? 'brief' : 'current';
      state.logins.set(action.login, {
        ...holderOf(user),
        age,
        signedWith: action.signWith,
        issuedIn: state.caPhase,
        isVerified,
        isLoggedOut: false,
        hasOldLink: false,
        usedFiles: [],
        pins: state.logins.get(action.login)?.pins,
      });
    },
    afterBackup(action, state) {
      if (state.backup?.addedUsers.includes(userNameOf(action.login)) === true) return 'other';
      // A restore spends the recovery codes with which the run answers, and cannot keep a new authenticator app.
      const user = findAuthenticated(state, action);
      return user !== undefined && isAskedForFactor(state, user) ? undefined : 'withdrawal';
    },
  },
  logOut: withdrawal({
    succeeds: (state, { login }) => when(isLoginValid(state, login) === true),
    apply: endLogin,
  }),
  endLogin: withdrawal<Actions['endLogin']>({
    succeeds: (state, { login, by }) => when(isLoginValid(state, login) === true && isLoginValid(state, by) === true),
    apply: endLogin,
  }),
  revokeDelegation: withdrawal({
    succeeds: (state, { login }) =>
      when(isLoginValid(state, login) === true && state.logins.get(login)?.scope !== undefined),
    apply: (state, { login }) => void Object.assign(state.logins.get(login) ?? {}, { isLoggedOut: true }),
  }),
  delegate: {
    succeeds: (state, action) => isLoginValid(state, action.login) && findScope(state, action) !== undefined,
    apply(state, action) {
      const [parent, scope] = [state.logins.get(action.login), findScope(state, action)];
      if (parent && scope) state.logins.set(action.to, { ...parent, delegatedOn: action.login, scope });
    },
  },
  pin: {
    succeeds({ logins }, action) {
      const login = logins.get(action.login);
      return when(
        login !== undefined && ('isStrict' in action || (action.key ?? login.pins?.[action.site]) !== undefined),
      );
    },
    apply({ logins }, action) {
      const login = logins.get(action.login);
      const change = 'isStrict' in action ? { isStrict: action.isStrict } : { [action.site]: action.key };
      if (login !== undefined) login.pins = { ...login.pins, ...change };
    },
  },
  verify: {
    succeeds: (state, { login }) => when(findLoggedIn(state, login)?.kind === 'password'),
    apply(state, { login }) {
      Object.assign(findLoggedIn(state, login) ?? {}, { hasFactor: true });
      Object.assign(state.logins.get(login) ?? {}, { isVerified: true });
    },
  },
  removeTotp: {
    succeeds: (state, { login }) =>
      when(findLoggedIn(state, login)?.hasFactor === true) && state.logins.get(login)?.isVerified,
    apply: (state, { login }) => void Object.assign(findLoggedIn(state, login) ?? {}, { hasFactor: false }),
  },
  passwd: withdrawal({
    succeeds: (state, { login }) => when(findLoggedIn(state, login)?.kind === 'password'),
    apply(state, { login }) {
      const user = findLoggedIn(state, login);
      if (user === undefined) return;
      user.epoch += 1;
      giveSecret(state, user);
    },
  }),
  publish: {
    succeeds(state, { login, place, target, key, inWebUi, asLocalAdmin }) {
      if (inWebUi && place !== 'published-app') return false;
      // The key belongs to the first administrator by name.
      if (asLocalAdmin && state.policy.admins?.toSorted()[0] !== userNameOf(login)) return undefined;
      const earlier = state.published.get(place);
      if (earlier && (key === undefined || earlier.user !== userNameOf(login) || earlier.keys?.includes(key)))
        return undefined;
      const user = findLoggedIn(state, login);
      // The CLI of a distrusted login may not trust the registry, and then gets no answer.
      if (['distrusted', 'retired'].includes(state.logins.get(login)?.issuedIn ?? '')) return undefined;
      if (user === undefined) return isLoginValid(state, login);
      if (user.signOn?.age === 'brief') return undefined;
      if (place === 'published-host' && state.policy.secondApp !== undefined) return false;
      if (place === 'published-app') {
        if (key === undefined || state.policy.apps === undefined || isAdministrator(state, user) !== true) return false;
      } else if (!grantingRules(state, user, target).some(({ publish }) => publish)) return false;
      const view = viewFromApp(state, place === 'published-app' ? 'first' : undefined);
      // A registry knows no addresses, so it may accept a publication that the agent will refuse to serve.
      return when(mayDial(view, user, target, { isSealed: false, isRecorded: false, factor: 'none' }) === true);
    },
    apply(state, { login, place, target, key, isForHome = state.published.get(place)?.isForHome }) {
      const keys = key !== undefined && { keys: [...(state.published.get(place)?.keys ?? []), key] };
      state.published.set(place, { user: userNameOf(login), target, ...keys, isForHome });
      if (place === 'published-host') state.lastHost = state.published.get(place);
    },
  },
  expirePublication: {
    succeeds(state, { login, place }): Verdict {
      const { user, target } = state.published.get(place) ?? {};
      if (place === 'published-app' || target === undefined || user !== userNameOf(login)) return undefined;
      return when(succeeds({ ...state, published: new Map() }, { do: 'publish', login, place, target }) === true);
    },
    apply: ({ published }, { place }) => void published.delete(place),
  },
  revokeKeys: withdrawal({
    succeeds: ({ published }, { except }) => when(published.get('published-host')?.keys?.includes(except) === true),
    apply: ({ published }, { except }) => void Object.assign(published.get('published-host') ?? {}, { keys: [except] }),
  }),
  applyOldFiles: {
    succeeds: ({ published, lastHost, users, policy }) =>
      when(
        !published.has('published-host') &&
          policy.secondApp === undefined &&
          lastHost?.keys !== undefined &&
          lastHost.isForHome !== true &&
          users.get(lastHost.user)?.isDisabled === false,
      ),
    apply: ({ published, lastHost }) => lastHost && published.set('published-host', { ...lastHost, keys: [] }),
  },
  unpublish: withdrawal({
    succeeds(state, { login, place, key, inWebUi }) {
      if (inWebUi && place !== 'published-app') return false;
      const { user, keys = [] } = state.published.get(place) ?? {};
      return when(
        findLoggedIn(state, login) !== undefined &&
          user === userNameOf(login) &&
          (key === undefined || keys.includes(key)),
      );
    },
    apply({ published }, { place, key }) {
      const earlier = published.get(place);
      if (key === undefined || earlier?.keys === undefined) published.delete(place);
      else published.set(place, { ...earlier, keys: earlier.keys.filter((each) => each !== key) });
      if (place === 'published-app' && published.get(place)?.keys?.length === 0) published.delete(place);
    },
  }),
} satisfies Partial<Effects>;

function endRotation(state: State, oldRoot: 'retired' | 'distrusted'): void {
  state.caPhase = 'steady';
  if (oldRoot === 'distrusted') state.signingKey += 1;
  for (const each of [...state.logins.values(), ...state.connections.values()]) {
    if (each.issuedIn === 'signing') each.issuedIn = 'steady';
    else if (each.issuedIn === 'steady' || each.issuedIn === 'trusted') each.issuedIn = oldRoot;
  }
}

const DEPLOYMENT_EFFECTS = {
  reset: {
    succeeds: always,
    apply: (state) =>
      void Object.assign(state, createState(), { connections: state.connections, nextUserId: state.nextUserId }),
  },
  setPolicy: withdrawal({ succeeds: always, apply: (state, { policy }) => setPolicy(state, policy) }),
  editPolicy: withdrawal({
    succeeds: ({ policy }, edit) => applyForm(policy, edit) !== undefined,
    apply: (state, edit) => setPolicy(state, applyForm(state.policy, edit) ?? state.policy),
  }),
  setApp: withdrawal({
    succeeds: ({ policy }, { isPresent }) =>
      when(isPresent !== (policy.apps !== undefined) && policy.rules.every(({ apps }) => !apps)),
    apply(state, { isPresent }) {
      const { apps: _apps, plainHeaders: _plainHeaders, ...others } = state.policy;
      setPolicy(state, isPresent ? { ...others, apps: true } : others);
    },
  }),
  expireRule: withdrawal({
    succeeds: ({ policy }, { rule }) =>
      when(policy.rules.some(({ name, until }) => name === rule && until === 'later')),
    apply(state, { rule: name }) {
      const rules = state.policy.rules.map((rule) =>
        rule.name === name ? { ...rule, until: 'passed' as const } : rule,
      );
      state.policy = { ...state.policy, rules };
    },
  }),
  label: withdrawal({
    succeeds({ labels, isTokyoRevoked, withdrawn }, { on, key, value }) {
      if (on === 'tokyo' ? isTokyoRevoked : on !== 'berlin' && withdrawn.has(on)) return undefined;
      return when(labels[on][key] !== value);
    },
    apply({ labels }, { on, key, value }) {
      const others = Object.entries(labels[on]).filter(([each]) => each !== key);
      labels[on] = Object.fromEntries(value === undefined ? others : [...others, [key, value]]);
    },
  }),
  setUplink: {
    succeeds: (state, { uplink }) => when(uplink === 'up' || state.uplink === (uplink === 'cut' ? 'up' : 'cut')),
    apply: (state, { uplink }) => void (state.uplink = uplink),
  },
  rotateCa: {
    succeeds: ({ caPhase, isBrief }) => when(caPhase !== 'signing' && !isBrief),
    apply: (state) => void (state.caPhase = state.caPhase === 'steady' ? 'trusted' : 'signing'),
  },
  retireCa: {
    succeeds: ({ caPhase, isTokyoRevoked }) => when(caPhase === 'signing' && !isTokyoRevoked),
    apply: (state) => endRotation(state, 'retired'),
  },
  distrustCa: {
    succeeds: ({ caPhase }) => when(caPhase === 'signing'),
    apply: (state) => endRotation(state, 'distrusted'),
  },
  restartRegistry: {
    succeeds: always,
    apply(state, { isBrief }) {
      state.isBrief = isBrief;
      state.wasBrief ||= isBrief;
    },
  },
  restartProxy: {
    succeeds: always,
    apply(state) {
      for (const login of state.logins.values()) login.hasOldLink = true;
    },
  },
  restartAgent: { succeeds: always, apply: (state, { isOld = false }) => void (state.hasOldAgent = isOld) },
  handOverAgent: { succeeds: ({ hasOldAgent }) => when(!hasOldAgent), apply: nothing },
  lapse: {
    succeeds: (state) => when(state.wasBrief),
    apply(state) {
      const signOns = [...state.users.values()].flatMap(({ signOn }) => signOn ?? []);
      for (const issued of [...state.logins.values(), ...signOns]) if (issued.age === 'brief') issued.age = 'lapsed';
      state.wasBrief = state.isBrief;
    },
  },
  backUp: {
    succeeds: (state) => when(!state.wasBrief && state.caPhase === 'steady'),
    apply: takeBackup,
  },
  restore: {
    succeeds: ({ backup }, { noReplay }) => when(backup !== undefined && !(noReplay && backup.hasWithdrawals)),
    apply: restore,
    afterBackup: () => 'other',
  },
  close: withdrawal({ succeeds: (state, { connection }) => when(state.connections.has(connection)), apply: nothing }),
} satisfies Partial<Effects>;

const EFFECTS: Effects = {
  ...USER_EFFECTS,
  ...SCIM_EFFECTS,
  ...LOGIN_EFFECTS,
  ...describeBrowser({ ...USER_EFFECTS, ...LOGIN_EFFECTS }),
  ...REQUEST_EFFECTS,
  ...MACHINE_EFFECTS,
  ...TOKYO_EFFECTS,
  ...CLIENT_EFFECTS,
  ...SHARE_EFFECTS,
  ...DEPLOYMENT_EFFECTS,
  apply: {
    succeeds(state, { change }) {
      // The files contain neither the keys that users add themselves, nor who disabled a user.
      if (change.do === 'removeSshKey' && state.users.get(change.user)?.sshKey === 'own') return undefined;
      if (change.do === 'disableUser' && state.users.get(change.user)?.isDisabled === true) return undefined;
      if (change.do === 'enableUser' && state.provisioned.has(change.user)) return undefined;
      return succeeds(state, change);
    },
    apply: (state, { change }) => applyAction(state, change),
    // The change itself decides whether it may follow a backup.
    afterBackup: () => 'other',
  },
};

/** The actions that the model can judge while the site proxy is cut off. */
const WHILE_CUT_OFF: ReadonlySet<keyof Actions> = new Set(['reset', 'setUplink', 'disableUser'] as const);

function succeeds<Kind extends keyof Actions>(state: State, action: Action<Kind>): Verdict {
  if (state.uplink !== 'up' && !WHILE_CUT_OFF.has(action.do)) return undefined;
  const effect = EFFECTS[action.do];
  const fits = state.backup === undefined || action.do === 'reset' || effect.afterBackup?.(action, state) !== undefined;
  return fits ? effect.succeeds(state, action) : undefined;
}

export function expectAction(state: State, action: Action): Expectation {
  const isAllowed = succeeds(state, action);
  const gainers = action.do === 'restore' && isAllowed === true ? listGainers(state, action) : [];
  if (gainers.length > 0) throw new Error(`the manual's restore returns access to ${gainers.join(', ')}`);
  if (action.do === 'disableUser' && state.uplink !== 'up') return { isAllowed, detail: UNCONFIRMED };
  const address = action.do === 'startShare' ? expectAddress(state, action) : undefined;
  if (address !== undefined) return { isAllowed, detail: address };
  const user = action.do === 'logIn' ? findAuthenticated(state, action) : undefined;
  return { isAllowed, ...(user && { detail: isAskedForFactor(state, user) ? WITH_FACTOR : WITHOUT_FACTOR }) };
}

export function applyAction<Kind extends keyof Actions>(state: State, action: Action<Kind>): void {
  const [effect, { backup }] = [EFFECTS[action.do], state];
  if (backup !== undefined && effect.afterBackup?.(action, state) === 'withdrawal') backup.hasWithdrawals = true;
  effect.apply(state, action);
}

/** Returns what a login may delegate of a target. */
function findScope(state: State, { login, target, only }: Actions['delegate']): Scope | undefined {
  const user = state.logins.get(login)?.scope === undefined ? findLoggedIn(state, login) : undefined;
  if (user === undefined) return undefined;
  const rules = grantingRules(state, user, target).filter(({ delegate }) => delegate !== false);
  const privileges = rules.flatMap((rule) => entitlementsOfRule(rule, user, target));
  if (rules.length === 0 || (only !== undefined && !privileges.includes(only))) return undefined;
  if (only !== undefined && target === 'web:echo') return undefined;
  return { target, privileges: only === undefined ? privileges : [only] };
}
