/** What the access report and the audit log list, according to docs/operate/access-review.md. */
import { isRouteTarget, listUpstreams } from './routes.ts';
import {
  entitlementsOfRule,
  grantingRules,
  isRestrictedByName,
  labelsOf,
  matchesByName,
  mayDial,
  requestableRules,
  viewFromApp,
} from './rules.ts';
import { isOffered } from './state.ts';
import type { Connection, LabelledSession, Rule, State, User } from './state.ts';
import { APPS, NODE_TARGETS, PATHS, TARGETS, dialledFor, hostOf, isDatabase, serviceOf } from './world.ts';
import type { App, Path, Target } from './world.ts';

/** What one rule gives one user on one service. */
export interface ReportedAccess {
  readonly user: string;
  readonly target: Target;
  /** Set if the rule gives only this app. */
  readonly app?: App | undefined;
  readonly kind: string;
  readonly rule: string;
  /** Unix accounts, Kubernetes groups, or database roles and the patterns of their databases. */
  readonly entitlements: readonly string[];
  readonly isRecorded: boolean;
  readonly isSealed: boolean;
  readonly needsFactor: boolean;
}

/** Leaves out a user whose groups are not confirmed, because the report counts those that a new sign-on would give. */
export function comparedUsers({ users }: State): readonly User[] {
  return [...users.values()].filter(({ signOn }) => (signOn?.age ?? 'current') === 'current' && !signOn?.lacksClaim);
}

export function comparedTargets(state: State): readonly Target[] {
  return NODE_TARGETS.filter((target) => isOffered(state, target));
}

/** Returns a text that is equal for equal access. */
export function formatReport(entries: readonly ReportedAccess[]): string {
  const lines = entries.map(({ user, target, app, kind, rule, entitlements, isRecorded, isSealed, needsFactor }) => {
    // Only an agent learns that another port than 22 is an SSH server.
    const conditions = [
      isRecorded && serviceOf(target) !== 'ssh2' && 'recorded',
      isSealed && 'sealed',
      needsFactor && 'mfa',
    ];
    return [user, target, app, kind, rule, ...new Set(entitlements.toSorted()), ...conditions]
      .filter(Boolean)
      .join(' ');
  });
  return [...new Set(lines)].sort().join('; ');
}

function listAccess(state: State, user: User, target: Target): readonly ReportedAccess[] {
  if (user.isDisabled || isRestrictedByName(state, user, target, 'deny')) return [];
  const describe = (rule: Rule, kind: string): ReportedAccess => ({
    ...{ user: user.name, target, kind, rule: rule.name },
    entitlements: [...entitlementsOfRule(rule, user, target), ...(rule.databases ?? [])],
    needsFactor: rule.mfa !== undefined || grantingRules(state, user, target).some(({ mfa }) => mfa),
    isRecorded: isRestrictedByName(state, user, target, 'record'),
    isSealed:
      rule.kubernetesGroups !== undefined || isDatabase(target) || isRestrictedByName(state, user, target, 'seal'),
  });
  const requestable = requestableRules(state, user).filter((rule) => matchesByName(state, rule, target));
  return [
    ...grantingRules(state, user, target).map((rule) => describe(rule, rule.until ? 'temporary' : 'standing')),
    ...requestable.map((rule) => describe(rule, 'requestable')),
  ];
}

/** A route has a line for each rule that opens its app, because the line for its port does not say so. */
function listRouteAccess(state: State, user: User, target: Target): readonly ReportedAccess[] {
  const view = viewFromApp(state, 'routed', target);
  if (isRestrictedByName(view, user, target, 'deny')) return [];
  const needsFactor = grantingRules(view, user, target).some(({ mfa }) => mfa);
  const isAppRule = (name: string): boolean => state.policy.rules.some((rule) => rule.name === name && rule.apps);
  return listAccess(viewFromApp(state, 'routed'), user, 'web:http')
    .filter(({ kind, rule }) => kind !== 'requestable' || isAppRule(rule))
    .map((access) => ({ ...access, target, app: 'routed', needsFactor: needsFactor || access.needsFactor }));
}

/** An app has a line for each rule that opens it, except where the rule's line for the port says so already. */
function listAppAccess(state: State, user: User, app: App): readonly ReportedAccess[] {
  const targets = listUpstreams(state.policy, app).filter((target) => isOffered(state, target));
  return targets.flatMap((target) => {
    if (isRouteTarget(state.policy, app, target)) return listRouteAccess(state, user, target);
    const portRules = listAccess(state, user, target).map(({ rule }) => rule);
    return listAccess(viewFromApp(state, app, target), user, target)
      .filter(({ rule }) => !portRules.includes(rule))
      .map((access) => ({ ...access, app }));
  });
}

export function expectReport(state: State): string {
  return formatReport(
    comparedUsers(state).flatMap((user) => [
      ...comparedTargets(state).flatMap((target) => listAccess(state, user, target)),
      ...APPS.flatMap((app) => listAppAccess(state, user, app)),
    ]),
  );
}

/** Returns the users who can connect to `web` by its name or its address. A report of the host must have them all. */
export function listHostUsers(state: State): readonly string[] {
  const targets = TARGETS.filter((target) => hostOf(target) === 'web' || hostOf(target) === 'address');
  const dial = { isSealed: true, isRecorded: true, factor: 'checked' } as const;
  return [...state.users.values()]
    .filter((user) => !user.isDisabled && targets.some((target) => mayDial(state, user, target, dial) === true))
    .map(({ name }) => name);
}

/** These may use a connection that is open already. */
const SHARING_PATHS: readonly Path[] = [
  'files',
  'web-app',
  'web-app-ingress',
  'published-host',
  'published-app',
  'terminal-watch',
];

/** A session is found by each label of its host, by whichever name it was dialled. */
export function noteSession(state: State, { path, holder, target, channel, earlierLogins }: Connection): void {
  if (SHARING_PATHS.includes(path) || PATHS[path].isWebWork || earlierLogins !== undefined) return;
  const dialled = dialledFor(target, channel);
  const host = hostOf(dialled) === 'address' && !state.withdrawn.has('web') ? 'web' : hostOf(dialled);
  for (const label of Object.entries(labelsOf(state, host)))
    state.sessions.push({ user: holder.user, target: dialled, label: label.join('=') });
}

export function formatSessions(sessions: readonly LabelledSession[]): string {
  return sessions.map(({ user, target, label }) => `${user} ${target} ${label}`).join('; ');
}
