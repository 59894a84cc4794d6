/** What a policy allows, according to docs/operate/policy.md and the pages that it links to. */
import { listUpstreams } from './routes.ts';
import { all, isOffered } from './state.ts';
import type { Labels, RequestScope, Rule, State, User, Verdict } from './state.ts';
import { HOSTS, hostOf, isDatabase, isSsh, serviceOf } from './world.ts';
import type { App, Database, Host, Service, SshChannel, Target } from './world.ts';

/** How a connection reaches its node. */
export interface Dial {
  readonly isSealed: boolean;
  readonly isRecorded: boolean;
  /** `checked` is for an open connection, to which `mfa` does not apply again. */
  readonly factor: 'verified' | 'none' | 'checked';
}

/** `other-ssh` is an SSH server on a port that the rule's node does not list. */
type Port = Service | 'other-ssh';

export function hasApp({ policy }: State, app: App): boolean {
  return listUpstreams(policy, app).length > 0;
}

function toScope(target: Target): Pick<Rule, 'leaves' | 'nodes'> {
  return { leaves: [HOSTS[hostOf(target)].site], nodes: [target] };
}

/** Returns the targets of the exclusive apps. */
export function listExclusivePorts({ policy }: State): readonly Target[] {
  return [
    ...(policy.secondApp === 'exclusive' ? listUpstreams(policy, 'second') : []),
    ...(policy.routedApp?.isExclusive ? listUpstreams(policy, 'routed') : []),
  ];
}

/** An exclusive app closes its ports to everyone, and a `deny` or `mfa` app rule closes them to the rule's subjects. */
function listPortClosures(state: State): readonly Rule[] {
  const close = (targets: readonly Target[], subjects: readonly string[]): readonly Rule[] =>
    targets.map((target) => ({ name: 'closed-port', effect: 'deny', subjects, ...toScope(target) }));
  const restricted = state.policy.rules
    .filter(({ effect, mfa, requestable, until }) => (effect === 'deny' || (mfa && !requestable)) && until !== 'passed')
    .flatMap(({ apps = [], subjects }) => apps.flatMap((app) => close(listUpstreams(state.policy, app), subjects)));
  return [...restricted, ...close(listExclusivePorts(state), ['everyone'])];
}

/** For the requests that an app sends to a port, its rules count like rules for that port, and `exclusive` closes none. */
export function viewFromApp(state: State, app: App | undefined, target: Target = 'web:http'): State {
  if (app === undefined) return state;
  const { secondApp, routedApp } = state.policy;
  const isOwnPort = listUpstreams(state.policy, app).includes(target);
  const rules = state.policy.rules.flatMap(({ apps, ...rule }) =>
    apps === undefined ? rule : apps.includes(app) && isOwnPort ? { ...rule, ...toScope(target) } : [],
  );
  const shared = {
    secondApp: secondApp && 'shared',
    ...(routedApp && { routedApp: { routes: routedApp.routes } }),
  } as const;
  return { ...state, policy: { ...state.policy, rules, ...shared } };
}

export function groupsOf({ policy }: State, user: User): readonly string[] {
  const listed = Object.entries(policy.groups ?? {}).filter(([, members]) => members.includes(user.name));
  const { groups = [], withdrawn = [], age } = user.signOn ?? {};
  const signedOn = age === 'lapsed' ? [] : groups.filter((group) => !withdrawn.includes(group));
  return [...user.groups, ...listed.map(([group]) => group), ...signedOn];
}

export function names(subjects: readonly string[], user: User, groups: readonly string[]): boolean {
  return subjects.some((subject) =>
    subject.startsWith('group:') ? groups.includes(subject.slice(6)) : subject === 'everyone' || subject === user.name,
  );
}

/** Whether the subjects grant something to the user. */
export function grantsTo(state: State, subjects: readonly string[], user: User): boolean {
  return names(subjects, user, groupsOf(state, user));
}

/** Whether the subjects restrict the user. The groups of a single sign-on still do so after it has lapsed. */
function restricts(state: State, subjects: readonly string[], user: User): boolean {
  if (user.signOn?.lacksClaim && subjects.some((subject) => subject.startsWith('group:'))) return true;
  return names(subjects, user, [...groupsOf(state, user), ...(user.signOn?.groups ?? [])]);
}

export function matches(pattern: string, name: string): boolean {
  return new RegExp(`^${pattern.replaceAll('*', '.*')}$`).test(name);
}

/** Whether an entry such as `web:ssh,echo` has a fitting name and lists the service, or lists none. */
function lists(entries: readonly string[], isName: (name: string) => boolean, service: Port): boolean {
  return entries.some((entry) => {
    const [name = '', services] = entry.split(':');
    return isName(name) && (services === undefined || services.split(',').includes(service));
  });
}

export function labelsOf(state: State, host: Host): Labels {
  return { ...(host === 'web' || host === 'db' ? state.labels[host] : {}), ...state.labels[HOSTS[host].site] };
}

export function hasLabels(state: State, host: Host, wanted: Labels = {}): boolean {
  const labels = labelsOf(state, host);
  return Object.entries(wanted).every(([key, pattern]) => key in labels && matches(pattern, labels[key] ?? ''));
}

function selects(state: State, rule: Rule, host: Host): boolean {
  return (
    (rule.leaves ?? ['*']).some((pattern) => matches(pattern, HOSTS[host].site)) &&
    hasLabels(state, host, rule.labels) &&
    hasLabels(state, host, rule.requested)
  );
}

function nodesOf(rule: Rule): readonly string[] {
  if (rule.apps !== undefined) return [];
  return rule.nodes ?? (rule.networks === undefined && rule.kubernetesGroups === undefined ? ['*'] : []);
}

function listsNode(state: State, rule: Rule, node: Host, service: Port): boolean {
  return selects(state, rule, node) && lists(nodesOf(rule), (pattern) => matches(pattern, node), service);
}

function listsAddress(state: State, rule: Rule, service: Service): boolean {
  return selects(state, rule, 'address') && lists(rule.networks ?? [], (name) => name !== 'elsewhere', service);
}

/** Whether the rule matches the name that the user dials. */
export function matchesByName(state: State, rule: Rule, target: Target): boolean {
  const [host, service] = [hostOf(target), serviceOf(target)];
  const isAllow = rule.effect === 'allow';
  // Only a rule with roles grants a database, and it grants nothing else.
  if (isAllow && (rule.databaseRoles !== undefined) !== isDatabase(target)) return false;
  if (host === 'kubernetes') {
    if (isAllow) return rule.kubernetesGroups !== undefined && selects(state, rule, host);
    return selects(state, rule, host) && nodesOf(rule).some((entry) => entry === '*' || entry === target);
  }
  if (host !== 'address') return listsNode(state, rule, host, service);
  // A node's SSH servers have other port numbers at its address.
  const isEverything = lists(nodesOf(rule), (name) => name === '*', isSsh(service) ? 'other-ssh' : service);
  return listsAddress(state, rule, service) || (!isAllow && isEverything && selects(state, rule, host));
}

/** "Restrictions on hosts" in docs/reference/policy.md. Both nodes are on loopback, so each covers the address. */
function followsHost(state: State, rule: Rule, target: Target): boolean {
  const [host, service] = [hostOf(target), serviceOf(target)];
  if (matchesByName(state, rule, target)) return true;
  if (rule.databaseRoles !== undefined) return false;
  if (host === 'web') return listsAddress(state, rule, service);
  if (host !== 'address') return false;
  const covers = (node: Host, port: Port): boolean => !state.withdrawn.has(node) && listsNode(state, rule, node, port);
  return covers('web', service) || covers('db', isSsh(service) ? 'other-ssh' : service);
}

/** Returns the rules that the user may request. */
export function requestableRules(state: State, user: User): readonly Rule[] {
  return state.policy.rules.filter(
    ({ requestable, until, subjects }) =>
      requestable === true && until !== 'passed' && !user.isDisabled && grantsTo(state, subjects, user),
  );
}

/** Returns the temporary rules that an approval stands for under today's policy and labels. */
export function rulesOfApproval(
  state: State,
  user: User,
  { rule: name, targets, labels }: RequestScope,
): readonly Rule[] {
  const source = requestableRules(state, user).find((each) => each.name === name);
  if (source === undefined) return [];
  const rule: Rule = { ...source, until: 'later' };
  if (targets === undefined) return [{ ...rule, ...(labels && { requested: labels }) }];
  return targets
    .filter((target) => matchesByName(state, source, target))
    .map((target) => ({ ...rule, ...(rule.kubernetesGroups === undefined && { nodes: [target] }), networks: [] }));
}

/** Returns the user's allow rules, including those of approvals. */
function allowRules(state: State, user: User): readonly Rule[] {
  const standing = state.policy.rules.filter(
    ({ effect, until, requestable, subjects }) =>
      effect === 'allow' && until !== 'passed' && requestable !== true && grantsTo(state, subjects, user),
  );
  const approved = [...state.requests.values()].filter(
    ({ userId, status }) => userId === user.id && status === 'approved',
  );
  return [...standing, ...approved.flatMap((request) => rulesOfApproval(state, user, request))];
}

/** Returns the rules that allow the user to reach the target, before any restriction. */
export function grantingRules(state: State, user: User, target: Target): readonly Rule[] {
  const rules = allowRules(state, user).filter((rule) => matchesByName(state, rule, target));
  return user.scope === undefined
    ? rules
    : rules.filter((rule) => user.scope?.target === target && rule.delegate !== false);
}

/**
 * Spells out the ports of a record rule. Without ports it means port 22, and port 22 stands for every SSH server of the
 * host, and for a database. The service `ssh` has that port on a node, but another one at an address.
 */
function withRecordedPorts(rule: Rule): Rule {
  const widen = (entry: string, isNode: boolean): string => {
    const [name, services] = entry.split(':');
    const hasPort22 = services === undefined || (isNode && services.split(',').includes('ssh'));
    return hasPort22 ? `${name}:${services ?? 'ssh'},ssh2,other-ssh,sql` : entry;
  };
  const nodes = nodesOf(rule).map((entry) => widen(entry, true));
  return { ...rule, nodes, networks: (rule.networks ?? []).map((entry) => widen(entry, false)) };
}

function restrictions(state: State, user: User, effect: Rule['effect']): readonly Rule[] {
  const rules = [...state.policy.rules, ...listPortClosures(state)].filter(
    (rule) => rule.effect === effect && rule.until !== 'passed' && restricts(state, rule.subjects, user),
  );
  return effect === 'record' ? rules.map(withRecordedPorts) : rules;
}

/** Whether a rule with this effect applies to the target under any of its names. */
export function isRestricted(state: State, user: User, target: Target, effect: Rule['effect']): boolean {
  return restrictions(state, user, effect).some((rule) => followsHost(state, rule, target));
}

/** Whether a rule with this effect matches the name itself. Only the agent knows a host's other names. */
export function isRestrictedByName(state: State, user: User, target: Target, effect: Rule['effect']): boolean {
  return restrictions(state, user, effect).some((rule) => matchesByName(state, rule, target));
}

/** A share's site has no labels, and only `*` matches its names. A visit is neither sealed nor recorded. */
export function isRestrictedAtShare(state: State, user: User): boolean {
  const covers = (rule: Rule): boolean =>
    (rule.leaves ?? ['*']).includes('*') &&
    rule.labels === undefined &&
    lists(nodesOf(rule), (name) => name === '*', 'http');
  return (['deny', 'seal', 'record'] as const).some((effect) => restrictions(state, user, effect).some(covers));
}

/** Whether a record rule covers any port of the target's host. */
export function isOnRecordedHost(state: State, user: User, target: Target): boolean {
  const host = hostOf(target);
  return HOSTS.web.services.some((service) => isRestricted(state, user, `${host}:${service}`, 'record'));
}

/** Whether each record rule that covers the SSH server lists the channel. */
export function admitsChannel(state: State, user: User, target: Target, channel: SshChannel): boolean {
  return restrictions(state, user, 'record')
    .filter((rule) => followsHost(state, rule, target))
    .every(({ channels = ['terminal'] }) => channels.includes(channel));
}

export function recordsParameters(state: State, user: User, target: Target): boolean {
  return restrictions(state, user, 'record').some((rule) => rule.parameters && matchesByName(state, rule, target));
}

function satisfiesMfa(state: State, user: User, target: Target, factor: Dial['factor']): Verdict {
  // A rule with `mfa` for a group of a lapsed sign-on denies its targets until the user signs on again.
  const lapsed = restrictions(state, user, 'allow').filter(
    (rule) => rule.mfa !== undefined && !grantsTo(state, rule.subjects, user) && followsHost(state, rule, target),
  );
  if (lapsed.length > 0) return factor === 'checked' || lapsed.every((rule) => rule.requestable) ? undefined : false;
  if (factor === 'checked') return true;
  const unmet = allowRules(state, user).filter(({ mfa }) => mfa === 'short' || (mfa === 'long' && factor === 'none'));
  if (unmet.some((rule) => followsHost(state, rule, target))) return false;
  // A wildcard never grants the API server, and the manual does not say whether its `mfa` applies there.
  return hostOf(target) === 'kubernetes' && unmet.some((rule) => nodesOf(rule).includes('*')) ? undefined : true;
}

/** Whether no deny, record, seal or `mfa` rule stops the connection. */
export function passesRestrictions(state: State, user: User, target: Target, dial: Dial): Verdict {
  const [mustSeal, mustRecord] = [
    isRestricted(state, user, target, 'seal'),
    isRestricted(state, user, target, 'record'),
  ];
  return all(
    !isRestricted(state, user, target, 'deny'),
    dial.isSealed || !(mustSeal || isDatabase(target)),
    dial.isRecorded || !mustRecord,
    !mustSeal || !mustRecord || state.policy.recordings === 'encrypted',
    satisfiesMfa(state, user, target, dial.factor),
  );
}

export function mayDial(state: State, user: User, target: Target, dial: Dial): Verdict {
  if (!isOffered(state, target)) return false;
  if (user.signOn?.age === 'brief') return undefined;
  return all(grantingRules(state, user, target).length > 0, passesRestrictions(state, user, target, dial));
}

/** The rules for the app and for the port of its `upstream` decide about a route. Those for its own port only restrict. */
export function mayUseRoute(state: State, user: User, target: Target, dial: Dial): Verdict {
  if (!isOffered(state, target)) return false;
  if (user.signOn?.age === 'brief') return undefined;
  const main = viewFromApp(state, 'routed');
  return all(
    grantingRules(main, user, 'web:http').length > 0,
    !isRestrictedByName(main, user, 'web:http', 'deny'),
    passesRestrictions(viewFromApp(state, 'routed', target), user, target, dial),
  );
}

/** Returns the Unix accounts that a rule grants on an SSH server, its groups at the API server, or its database roles. */
export function entitlementsOfRule(
  { logins = ['{user}'], kubernetesGroups, databaseRoles }: Rule,
  user: User,
  target: Target,
): readonly string[] {
  if (kubernetesGroups !== undefined) return kubernetesGroups;
  if (databaseRoles !== undefined) return databaseRoles;
  if (!isSsh(serviceOf(target))) return [];
  return logins.flatMap((login) => (login === '{user}' ? [user.name, ...user.logins] : [login]));
}

/** Returns those of all the user's rules, sorted. */
export function entitlements(state: State, user: User, target: Target, database?: Database): readonly string[] {
  const granted = grantingRules(state, user, target)
    .filter(({ databases = ['*'] }) => databases.some((pattern) => matches(pattern, database ?? '')))
    .flatMap((rule) => entitlementsOfRule(rule, user, target));
  return [...new Set(granted)].filter((name) => user.scope?.privileges.includes(name) !== false).sort();
}

/** Returns the role that a database session acts as: that of a temporary rule, and among equals the first by name. */
export function sessionRoleOf(state: State, user: User, target: Target, database: Database): string | undefined {
  const rules = grantingRules(state, user, target).filter(
    ({ databases = ['*'], databaseSessionRole }) =>
      databaseSessionRole &&
      user.scope?.privileges.includes(databaseSessionRole) !== false &&
      databases.some((pattern) => matches(pattern, database)),
  );
  const temporary = rules.filter(({ until }) => until);
  return (temporary.length > 0 ? temporary : rules).flatMap((rule) => rule.databaseSessionRole ?? []).sort()[0];
}

export function mustPresentFactor(state: State, user: User): boolean {
  return user.kind !== 'service' && restricts(state, state.policy.requireMfa ?? [], user);
}

export function isAdministrator(state: State, user: User): Verdict {
  return user.signOn?.age === 'brief' ? undefined : grantsTo(state, state.policy.admins ?? [], user);
}

/** Auditors read what administrators read. */
export function mayAudit(state: State, user: User): Verdict {
  const { admins = [], auditors = [] } = state.policy;
  return user.signOn?.age === 'brief' ? undefined : grantsTo(state, [...admins, ...auditors], user);
}
