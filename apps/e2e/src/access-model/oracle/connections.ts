/** Which new connections are allowed, and what becomes of open ones. */
import { describeSignIn, fateOfSignIn, judgeSignIn } from './openid.ts';
import { noteSession } from './report.ts';
import { findDestination, isRouteTarget, isRouted, listUpstreams } from './routes.ts';
import {
  isAdministrator,
  admitsChannel,
  entitlements,
  grantingRules,
  groupsOf,
  isOnRecordedHost,
  isRestricted,
  isRestrictedByName,
  listExclusivePorts,
  matchesByName,
  mayDial,
  mayUseRoute,
  mustPresentFactor,
  passesRestrictions,
  recordsParameters,
  sessionRoleOf,
  hasApp,
  viewFromApp,
} from './rules.ts';
import type { Dial } from './rules.ts';
import { fateOfShareVisit, isShare, judgeShareVisit } from './shares.ts';
import {
  all,
  browserLoginOf,
  findHolder,
  holderOf,
  isLoginValid,
  isOffered,
  isOverdue,
  lacksActiveRoot,
  userNameOf,
} from './state.ts';
import type { Connection, State, User, Verdict } from './state.ts';
import { IN_PLAIN_HEADERS, LOCAL_HOST, OWN_HOST } from './steps.ts';
import type { Action, Attempt, Expectation, Fate, RecordingKind } from './steps.ts';
import {
  HOSTS,
  PATHS,
  PATH_KEY,
  PLACES,
  channelOf,
  databaseOf,
  dialledFor,
  hostOf,
  isCluster,
  isDatabase,
  isSsh,
  otherSshPort,
  serviceOf,
  HOME_KEY,
  PUBLIC_KEY,
} from './world.ts';
import type { Path, Target } from './world.ts';

function findPublication(state: State, path: Path, key = '') {
  const place = PLACES.find((each) => each === path);
  const publication = place && state.published.get(place);
  const publisher = state.users.get(publication?.user ?? '');
  if (publisher !== undefined && isOverdue(publisher)) return undefined;
  return publication?.keys?.includes(key) === false ? undefined : publication;
}

/** Returns the key that decides on a visitor. Whatever a client at home presents, a public app admits it as such. */
function findKeyName(state: State, { open: path, as, isFromHome }: Attempt): string | undefined {
  return isFromHome && findPublication(state, path, PUBLIC_KEY)?.keys !== undefined ? PUBLIC_KEY : as;
}

function viewThrough(state: State, login: string | undefined, user: User | undefined): User | undefined {
  return user && { ...user, scope: state.logins.get(login ?? '')?.scope };
}

/** "For the vendor: pin the sites" in docs/operate/customer-sites.md. Only the CLI checks pins. */
function passesPins({ logins }: State, login: string | undefined, path: Path, target: Target): boolean {
  const [{ site }, pins = {}] = [HOSTS[hostOf(target)], logins.get(login ?? '')?.pins];
  if (!PATHS[path].isSealed) return true;
  return pins[site] === undefined ? pins.isStrict !== true : site === 'berlin' && pins[site] === 'own';
}

/** Returns the user whose permissions an attempt uses, or else the verdict on an attempt that has none. */
function authenticate(state: State, attempt: Attempt): User | Verdict {
  const { open: path, as = '', target, outsidePrefix, isFromHome = false } = attempt;
  switch (PATHS[path].by) {
    case 'login':
      if (state.logins.get(as)?.isOrphaned) return undefined;
      if (as === browserLoginOf(userNameOf(as)) && (as !== state.browser || state.caPhase !== 'steady'))
        return undefined;
      if (!passesPins(state, as, path, target)) return false;
      // A retired root vouches for no certificate. The manual says nothing about access tokens.
      if (state.logins.get(as)?.issuedIn === 'retired' && PATHS[path].isSealed) return false;
      // A delegated login has no access token, and reaches an SSH server only through the agent's own.
      if (state.logins.get(as)?.scope && !PATHS[path].isSealed) return false;
      if (state.logins.get(as)?.scope && isSsh(serviceOf(target)) && !PATHS[path].isCliSsh) return false;
      return isLoginValid(state, as) && viewThrough(state, as, state.users.get(userNameOf(as)));
    case 'ssh-key': {
      const user = state.users.get(as);
      if (user?.sshKey === undefined || user.isDisabled || isOverdue(user)) return false;
      return !mustPresentFactor(state, user) && user;
    }
    case 'anyone': {
      if (isShare(path)) return state.users.get(attempt.owner ?? '');
      const publication = findPublication(state, path, findKeyName(state, attempt));
      const key = publication?.keys && findKeyName(state, attempt);
      if (publication === undefined || (key === PATH_KEY && outsidePrefix !== undefined)) return false;
      if (!isFromHome && (publication.isForHome === true || key === HOME_KEY || key === PUBLIC_KEY)) return false;
      return publication.target === target ? state.users.get(publication.user) : undefined;
    }
  }
}

/** Returns the connection that an attempt would open. */
function describe(state: State, user: User, attempt: Attempt): Connection {
  const { open: path, account, as, terminal = '', label, url, owner } = attempt;
  const { app, target } = locate(state, attempt);
  const { by, isRelayedShell = false, isCliSsh = false, isSealed = false } = PATHS[path];
  const channel = channelOf(attempt);
  const dialled = dialledFor(target, channel);
  const shared = state.connections.get(terminal);
  // The agent cannot see which account an end-to-end SSH connection uses, so it depends on all of them.
  const own = account === undefined ? [] : [account];
  const database = isDatabase(target) ? databaseOf(attempt) : undefined;
  const endsInAgent = isCluster(target) || isDatabase(target);
  const needs = isRelayedShell ? own : entitlements(state, user, dialled, database);
  const isRecorded =
    isCliSsh || endsInAgent
      ? isRestricted(state, user, dialled, 'record')
      : isRelayedShell && isRestrictedByName(state, user, dialled, 'record');
  const signedWith = isSealed ? state.logins.get(as ?? '')?.signedWith : undefined;
  const needsProof = signedWith !== undefined || state.logins.get(as ?? '')?.pins?.berlin !== undefined;
  return {
    app,
    ...(label && { label }),
    ...(url && { url }),
    ...(owner && { owner }),
    signedWith,
    path: path === 'terminal-reattach' ? 'terminal' : path,
    target,
    holder: holderOf(user),
    key: findPublication(state, path, findKeyName(state, attempt))?.keys && findKeyName(state, attempt),
    login: by === 'login' ? as : undefined,
    issuedIn: (by === 'login' ? state.logins.get(as ?? '')?.issuedIn : undefined) ?? state.caPhase,
    needs,
    ...(database && { database }),
    channel,
    isRecorded: shared?.isRecorded ?? isRecorded,
    isSealed: isCliSsh && !needsProof ? isRestricted(state, user, dialled, 'seal') : isSealed,
    mayEndInAgent: endsInAgent || (isCliSsh && (user.scope !== undefined || isOnRecordedHost(state, user, dialled))),
    ...(path === 'terminal-watch' && { watches: terminal }),
    ...(path === 'terminal-reattach' && { earlierLogins: [...(shared?.earlierLogins ?? []), shared?.login ?? ''] }),
    wasTemporary: path === 'terminal-reattach' && shared?.wasTemporary === true,
  };
}

/** Whether a forward may reach its port on the node's loopback interface, which needs no allow rule. */
function mayForward(state: State, user: User, connection: Connection, factor: Dial['factor']): Verdict {
  const { path, target, isRecorded } = connection;
  const isToSshServer = isSsh(serviceOf(target));
  if (user.scope !== undefined || (isRecorded && isToSshServer)) return false;
  const verdict = passesRestrictions(state, user, target, { isSealed: false, isRecorded: false, factor });
  // An SSH server listens on another port than the rules name, and the agent does not see an end-to-end forward.
  const isUnseen = isToSshServer || (PATHS[path].isCliSsh === true && !isRecorded);
  return isUnseen ? verdict || undefined : verdict;
}

/** docs/operate/customer-sites.md. */
function isAdmittedByOwner({ owner }: State, { target, signedWith }: Connection): boolean {
  const host = hostOf(target);
  if (HOSTS[host].site !== 'berlin') return true;
  const { openOnly, lockedTo, touchRequired, isClosedInMemory, revokedInMemory = [] } = owner;
  if (lockedTo !== undefined && revokedInMemory.some((key) => key === signedWith)) return false;
  if (isClosedInMemory === true || (lockedTo !== undefined && touchRequired === true && signedWith === 'second'))
    return false;
  return openOnly?.some((each) => each === host) !== false && lockedTo?.some((key) => key === signedWith) !== false;
}

/** "The support window" in docs/reference/compatibility.md. */
function isServedByAgent(state: State, user: User, { path, target, channel }: Connection): Verdict {
  if (!state.hasOldAgent || HOSTS[hostOf(target)].site !== 'berlin') return true;
  const { by, isCliSsh, isRelayedShell } = PATHS[path];
  const opensSsh = (isCliSsh ?? isRelayedShell ?? false) || dialledFor(target, channel).endsWith(':ssh');
  return opensSsh && by !== 'anyone' && user.scope === undefined && isAdministrator(state, user);
}

/** Whether the policy, the site's owner and the agent's release allow the connection. */
function permits(whole: State, user: User, connection: Connection, factor: Dial['factor']): Verdict {
  const state = viewFromApp(whole, connection.app, connection.target);
  const { path, target, needs, database, channel, isRecorded, isSealed } = connection;
  const dialled = dialledFor(target, channel);
  const granted = entitlements(state, user, dialled, database);
  const dial = { isSealed, isRecorded, factor };
  return all(
    isAdmittedByOwner(state, connection),
    isServedByAgent(state, user, connection),
    isRouteTarget(whole.policy, connection.app, target)
      ? mayUseRoute(whole, user, target, dial)
      : mayDial(state, user, dialled, dial),
    user.signOn?.age === 'brief' ? undefined : needs.every((need) => granted.includes(need)),
    database === undefined || needs.length > 0,
    channel === undefined || admitsChannel(state, user, dialled, channel),
    channel !== 'forward' || isCluster(target) || mayForward(state, user, connection, factor),
    path === 'published-app'
      ? isAdministrator(state, user)
      : PATHS[path].by !== 'anyone' || grantingRules(state, user, target).some(({ publish }) => publish),
  );
}

/** Routes are no access boundary, so a user who may use only some of them may be refused at all of them. */
function permitsEveryRoute(state: State, user: User, connection: Connection, factor: Dial['factor']): Verdict {
  const targets = connection.app === 'routed' ? listUpstreams(state.policy, 'routed') : [];
  return targets.every((target) => permits(state, user, { ...connection, target }, factor)) || undefined;
}

/** Applies what the manual says about single paths to the verdict of the policy. */
function judge(state: State, user: User, attempt: Attempt): Verdict {
  const { open: path, target, account, terminal = '' } = attempt;
  const factor = state.logins.get(attempt.as ?? '')?.isVerified === true ? 'verified' : 'none';
  const connection = describe(state, user, attempt);
  const verdict = permits(state, user, connection, factor);
  if (isRouted(path)) return all(verdict, permitsEveryRoute(state, user, connection, factor));
  // A record rule does not stop a probe, which carries nothing to record.
  if (path === 'ping' && verdict === false && isRestricted(state, user, target, 'record'))
    return permits(state, user, { ...connection, isRecorded: true }, factor) === false ? false : undefined;
  const hasAccount = account !== undefined && connection.needs.includes(account);
  // For an account on only one port, plain ssh needs that port's CA, which these servers do not trust.
  if (path === 'resident-ssh' && verdict !== false && hasAccount)
    return entitlements(state, user, 'web:ssh2').includes(account) && !isRestricted(state, user, 'web:ssh2', 'deny')
      ? verdict
      : undefined;
  if (PATHS[path].isCliSsh) return all(verdict, hasAccount);
  if (path === 'ssh-other-port') {
    const hasCertificate = judge(state, user, { ...attempt, open: 'ssh', target: otherSshPort(target) }) === true;
    // "Accounts on one of several ports" in docs/reference/ssh.md says when the second port is an SSH server.
    const isSecondServer = grantingRules(state, user, 'web:ssh2').some(
      (rule) => rule.logins !== undefined && !matchesByName(state, rule, 'web:ssh'),
    );
    return hasCertificate ? all(verdict, hasAccount || !isSecondServer ? undefined : false) : undefined;
  }
  // A login's own file session is an open connection, for which the second factor is not checked again.
  if (path === 'files' && verdict === false && state.logins.get(attempt.as ?? '')?.usedFiles.includes(target) === true)
    return permits(state, user, connection, 'checked') === false ? false : undefined;
  // Under a record rule, the agent lets only the requests that it knows switch protocols.
  if (path === 'kubectl' && attempt.keep !== undefined && connection.isRecorded) return false;
  if (path === 'gateway-local') {
    // If the forward is refused, the gateway may still reach the port through the agent.
    const direct = mayDial(state, user, target, { isSealed: false, isRecorded: false, factor });
    const mayPass = all(direct, isAdmittedByOwner(state, connection), isServedByAgent(state, user, connection));
    return verdict === false && mayPass !== false ? undefined : verdict;
  }
  if (path !== 'terminal-reattach' && path !== 'terminal-watch') return verdict;
  const shared = state.connections.get(terminal);
  if (shared?.path !== 'terminal' || shared.target !== target) return undefined;
  if (path === 'terminal-reattach') {
    // The login that has the terminal open is not asked again, and nobody else can have it.
    if (shared.login === attempt.as || shared.needs[0] !== account) return undefined;
    if (shared.holder.userId !== user.id) return false;
    if (verdict === false && shared.earlierLogins?.includes(attempt.as ?? '') === true) return undefined;
  }
  // A recorded terminal may have been opened under a name by which this login's own shell would be refused.
  const own = {
    ...connection,
    channel: 'terminal',
    isRecorded: isRestrictedByName(state, user, target, 'record'),
  } as const;
  return verdict && (permits(state, user, own, factor) === true || undefined);
}

/** Returns what a new session leaves behind. A terminal that is shared or taken over has its recording already. */
function expectRecording(state: State, user: User, attempt: Attempt): RecordingKind | undefined {
  const { channel, isRecorded } = describe(state, user, attempt);
  if ((channel === undefined && !isDatabase(attempt.target)) || attempt.terminal !== undefined) return undefined;
  if (!isRecorded || (channel === 'forward' && isCluster(attempt.target))) return 'no recording';
  const kind = state.policy.recordings === 'encrypted' ? 'an encrypted recording' : 'a plain recording';
  return attempt.open === 'db-forward' && recordsParameters(state, user, attempt.target)
    ? `${kind} with parameters`
    : kind;
}

function formatIdentity(state: State, user: User): string {
  return `${user.name} in ${[...new Set(groupsOf(state, user))].map(encodeURIComponent).sort().join()}`;
}

/** Returns who the node says that the client is. */
function expectDetail(state: State, user: User, attempt: Attempt): string | undefined {
  const { app, target, needs, database, channel } = describe(state, user, attempt);
  const isClosed = app && listUpstreams(state.policy, app).every((each) => listExclusivePorts(state).includes(each));
  const isPlain = isClosed || (state.policy.plainHeaders && app === 'first');
  const told = `${formatIdentity(state, user)} at ${OWN_HOST}${isPlain ? IN_PLAIN_HEADERS : ''}`;
  if (isRouted(attempt.open)) return `${target} got ${attempt.url ?? '/'} from ${told}`;
  if (isWebApp(attempt.open)) return told;
  if (attempt.open === 'published-app' || attempt.open === 'published-host') return `a visitor at ${OWN_HOST}`;
  if (database !== undefined)
    return `${user.name} ${database} ${needs.join()} as ${sessionRoleOf(state, user, attempt.target, database) ?? user.name}`;
  if (isCluster(attempt.target)) return `${user.name} ${needs.join()}`;
  return channel === 'forward' ? undefined : attempt.account;
}

export function expectAttempt(state: State, attempt: Attempt): Expectation {
  const { open: path } = attempt;
  if (state.uplink !== 'up' && usesSiteProxy(path, attempt.as)) return { isAllowed: undefined };
  if (path === 'openid') {
    const user = state.users.get(userNameOf(attempt.as ?? ''));
    const detail = user && `${formatIdentity(state, user)}${describeSignIn(state, user, attempt)}`;
    return { isAllowed: judgeSignIn(state, attempt), ...(detail && { detail }) };
  }
  if (isShare(path)) {
    const user = authenticate(state, attempt);
    const isSignedIn = path === 'share' && typeof user === 'object';
    const host = state.shares.get(attempt.owner ?? '')?.isPublic === true ? OWN_HOST : LOCAL_HOST;
    // A share is told no groups.
    const told = isSignedIn && `${user.name} in  at ${host}${IN_PLAIN_HEADERS}`;
    return { isAllowed: judgeShareVisit(state, attempt, user), detail: told || `a visitor at ${host}` };
  }
  // Anyone may visit the name of the second app while it is published.
  if (attempt.isSecondApp && state.published.has('published-host')) return { isAllowed: undefined };
  // Without the entry in `apps`, the host name leads to the web UI.
  const { app } = locate(state, attempt);
  if (isWebApp(path) && (app === undefined || !hasApp(state, app)))
    return { isAllowed: state.logins.has(attempt.as ?? '') ? false : undefined };
  const isShared = path === 'terminal-reattach' || path === 'terminal-watch';
  if (isShared && state.connections.get(attempt.terminal ?? '')?.path !== 'terminal') return { isAllowed: undefined };
  const user = authenticate(state, attempt);
  // Without a valid login, there is no certificate to try at the other port.
  if (typeof user !== 'object') return { isAllowed: path === 'ssh-other-port' ? undefined : user };
  // A connection that an SSH key opens under brief lifetimes may expire at any moment.
  if (PATHS[path].by === 'ssh-key' && state.isBrief && attempt.keep !== undefined) return { isAllowed: undefined };
  const isAllowed = judge(state, user, attempt);
  const detail = expectDetail(state, user, attempt);
  const recording = expectRecording(state, user, attempt);
  return { isAllowed, ...(detail !== undefined && { detail }), ...(recording && { recording }) };
}

/** Records an allowed attempt. */
export function applyAttempt(state: State, attempt: Attempt): void {
  const user = attempt.isPrompt ? state.users.get(userNameOf(attempt.as ?? '')) : authenticate(state, attempt);
  if (typeof user !== 'object') return;
  const connection = describe(state, user, attempt);
  if (connection.channel === 'terminal' && expectRecording(state, user, attempt) === 'a plain recording')
    state.recorded.set(user.name, user.id);
  if (attempt.open !== 'openid') noteSession(state, connection);
  if (attempt.open === 'files') state.logins.get(attempt.as ?? '')?.usedFiles.push(attempt.target);
  const name = attempt.open === 'terminal-reattach' ? attempt.terminal : attempt.keep;
  if (name !== undefined) state.connections.set(name, connection);
  noteTemporaryAccess(state, connection);
}

function noteTemporaryAccess(state: State, connection: Connection): void {
  const user = state.users.get(connection.holder.user);
  const target = dialledFor(connection.target, connection.channel);
  connection.wasTemporary ||=
    user !== undefined &&
    grantingRules(viewFromApp(state, connection.app, target), user, target).some(({ until }) => until);
}

/** Returns the user for as long as the login, SSH key or publication behind a connection is valid. */
function findOwner(state: State, { path, holder, login, key }: Connection): User | undefined {
  if (PATHS[path].by === 'anyone' && !isShare(path))
    return findPublication(state, path, key) && state.users.get(holder.user);
  return login !== undefined && isLoginValid(state, login) === false
    ? undefined
    : viewThrough(state, login, findHolder(state, holder));
}

/** Returns what a restart or a client's own action does to a connection, or undefined if it does not affect it. */
function fateOfTransport(state: State, action: Action, name: string, connection: Connection): Fate | undefined {
  const { path, target, login, earlierLogins = [] } = connection;
  const { site } = HOSTS[hostOf(target)];
  if (action.do === 'reset' || (action.do === 'close' && action.connection === name)) return 'unknown';
  if (action.do === 'logIn' && [login, ...earlierLogins].includes(action.login)) return 'unknown';
  if (state.logins.get(login ?? '')?.isOrphaned || connection.issuedIn === 'retired') return 'unknown';
  // A registry that holds the store for a decision takes published ports off meanwhile.
  if (action.do === 'restore' && action.isAutomatic) return 'unknown';
  // "When something fails" in docs/operate/site-proxy.md. Until the hour is over, withdrawn access may last.
  if (state.uplink !== 'up' && usesSiteProxy(path, login)) {
    if (state.uplink === 'cut for an hour') return 'closed';
    if (findOwner(state, connection) === undefined) return 'unknown';
  }
  if (action.do === 'restartAgent' && site === 'berlin') return 'unknown';
  if (action.do === 'renewTokyo' && site === 'tokyo') return 'unknown';
  const isHandover = action.do === 'handOverAgent' && site === 'berlin';
  if (connection.issuedIn === 'distrusted') return undefined;
  if (isHandover && connection.isRecorded && connection.mayEndInAgent) return 'closed';
  // Distrust replaces the tunnels. A connection on standby has to resume before it can be seen to be open.
  const losesRoute = action.do === 'restartProxy' || action.do === 'distrustCa' || isHandover;
  if ((losesRoute || path === 'standby') && login !== undefined && lacksActiveRoot(state, connection)) return 'unknown';
  // A new pin closes nothing, but applies to the lane on which a connection resumes.
  if ((losesRoute || path === 'standby') && !passesPins(state, login, path, target)) return 'unknown';
  if (!losesRoute) return undefined;
  // A TCP connection resumes if both of its ends are left, and the policy still allows it.
  const user = findOwner(state, connection);
  const keepsEnds = isHandover
    ? !connection.mayEndInAgent
    : action.do === 'distrustCa' || PATHS[path].isSealed === true;
  const resumes = keepsEnds && serviceOf(target) !== 'udp';
  return resumes && user !== undefined && permits(state, user, connection, 'checked') === true ? undefined : 'unknown';
}

function fateOfGrant(before: State, after: State, action: Action, connection: Connection): Fate {
  const { path, target, earlierLogins = [] } = connection;
  const user = findOwner(after, connection);
  if (connection.issuedIn === 'distrusted') return 'closed';
  if (user === undefined || !isOffered(after, target) || !isAdmittedByOwner(after, connection)) return 'closed';
  if (earlierLogins.some((login) => isLoginValid(after, login) !== true)) return 'unknown';
  if (connection.app !== undefined && !hasApp(after, connection.app) && !isRouted(path)) return 'unknown';
  // A visitor never has a second factor.
  const verdict = permits(after, user, connection, PATHS[path].by === 'anyone' ? 'none' : 'checked');
  if (isRouted(path)) {
    const now = findDestination(after.policy, { ...connection, open: path });
    const isMoved = now?.app !== connection.app || now?.target !== target;
    if (isMoved) return verdict === false && after.policy.cutOpenConnections !== false ? 'closed' : 'unknown';
    if (verdict === true && !permitsEveryRoute(after, user, connection, 'checked')) return 'unknown';
  }
  if (verdict !== false) return verdict === true ? 'open' : 'unknown';
  if (after.policy.cutOpenConnections !== false) return 'closed';
  const endsTemporaryAccess =
    action.do === 'expireRule' ||
    action.do === 'outlastRequests' ||
    (action.do === 'decide' && action.decision === 'revoke');
  const earlier = findOwner(before, connection);
  if (endsTemporaryAccess && earlier && permits(before, earlier, connection, 'checked') === true) return 'closed';
  // Resuming needs a new grant, so a connection on standby is lost when it is next used.
  if (path === 'standby') return 'unknown';
  // Watching counts as a new use of a connection, so a watcher may be detached when the access ends.
  if (path === 'terminal-watch') return 'unknown';
  // A publication is served only while the policy allows it, and its port may take its connections with it.
  return connection.wasTemporary || PATHS[path].by === 'anyone' ? 'unknown' : 'open';
}

function findFate(before: State, after: State, action: Action, name: string, connection: Connection): Fate {
  if (connection.path === 'openid') return fateOfSignIn(before, after, action, name, connection);
  if (!isShare(connection.path))
    return fateOfTransport(after, action, name, connection) ?? fateOfGrant(before, after, action, connection);
  if (action.do === 'close' && action.connection === name) return 'unknown';
  return fateOfShareVisit(after, action, connection, findOwner(after, connection));
}

/** Returns the fate of each open connection after an action, and removes those that do not stay open from `after`. */
export function reviewConnections(before: State, after: State, action: Action): ReadonlyMap<string, Fate> {
  const fates = new Map<string, Fate>();
  // A terminal precedes its watchers.
  for (const [name, connection] of after.connections) {
    const watched = connection.watches === undefined ? 'open' : (fates.get(connection.watches) ?? 'unknown');
    const own = findFate(before, after, action, name, connection);
    const fate = watched === 'open' || own === 'closed' ? own : watched;
    fates.set(name, fate);
    if (fate === 'open') noteTemporaryAccess(after, connection);
    else after.connections.delete(name);
  }
  return fates;
}

export function isWebApp(path: Path): boolean {
  return path === 'web-app' || path === 'web-app-ingress' || isRouted(path);
}

/** Whether a visitor connects to the site proxy, if there is one. The browser always uses the server. */
function usesSiteProxy(path: Path, login = ''): boolean {
  if (isWebApp(path)) return login !== browserLoginOf(userNameOf(login));
  return path === 'published-app' || path === 'published-host' || path === 'published-passthrough';
}

/** Returns the app that an attempt uses, if any, and the target that must answer. */
function locate({ policy }: State, attempt: Attempt): Pick<Connection, 'app' | 'target'> {
  const { open: path, target, isSecondApp } = attempt;
  if (isRouted(path)) return findDestination(policy, attempt) ?? { app: undefined, target };
  if (isSecondApp) return { app: 'second', target };
  return { app: isWebApp(path) || path === 'published-app' ? 'first' : undefined, target };
}
