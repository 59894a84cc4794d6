/** "What is replayed" in docs/reference/restore.md. */
import {
  entitlements,
  grantsTo,
  groupsOf,
  isAdministrator,
  matches,
  mayAudit,
  mayDial,
  mustPresentFactor,
  names,
} from './rules.ts';
import type { Labelled, Labels, Policy, Rule, SinceBackup, State, User } from './state.ts';
import type { Actions } from './steps.ts';
import { DATABASES, HOSTS, TARGETS, keysOf } from './world.ts';

export function takeBackup(state: State, { isSnapshot }: Actions['backUp']): void {
  const { policy, users, labels, client } = state;
  state.backup = {
    saved: structuredClone({ policy, users, labels, client }),
    isSnapshot: isSnapshot === true,
    ...{ addedUsers: [], newPasswords: [], deactivated: [], signedOn: [], hasWithdrawals: false },
  };
}

/** Whether the rules restrict access and grant none. */
function onlyRestrict(rules: readonly Rule[], alsoGrants = false, alsoRestricts = false): boolean {
  return !alsoGrants && rules.every(({ effect }) => effect !== 'allow') && (alsoRestricts || rules.length > 0);
}

function isRestrictingGroup(policy: Policy, group: string): boolean {
  const { rules, admins = [], auditors = [], requireMfa = [], sharing } = policy;
  const subject = `group:${group}`;
  const named = rules.filter(({ subjects }) => subjects.includes(subject));
  return onlyRestrict(
    named,
    [...admins, ...auditors, ...(sharing?.subjects ?? [])].includes(subject),
    requireMfa.includes(subject),
  );
}

/** Keeps a label that is unchanged or only restricts, and prefers the latest. */
function restoreLabels({ rules }: Policy, saved: Labels, latest: Labels): Labels {
  const kept = Object.entries(saved)
    .concat(Object.entries(latest))
    .filter(([key, value]) => {
      const selecting = rules.filter(({ labels }) => labels?.[key] === value || labels?.[key] === '*');
      return saved[key] === latest[key] || onlyRestrict(selecting);
    });
  return Object.fromEntries(kept);
}

/** Returns a rule's restriction alone. That of a rule with `mfa` is needed only if another rule allows the targets. */
function keepRestriction(rule: Rule, hasOtherAccess: boolean): readonly Rule[] {
  if (rule.effect !== 'allow') return [rule];
  const { name, subjects, leaves, nodes, networks, apps, labels, until } = rule;
  const scope = Object.entries({ leaves, nodes, networks, apps, labels, until }).filter(([, value]) => value);
  return rule.mfa && hasOtherAccess ? [{ name, effect: 'deny', subjects, ...Object.fromEntries(scope) }] : [];
}

/** Returns the rules that restrict a user in place of the groups that the restore omits. */
function standInForGroups(state: State, user: User, omitted: readonly string[]): readonly Rule[] {
  const { rules } = state.policy;
  const groups = [...groupsOf(state, user), ...(user.signOn?.groups ?? [])];
  const hasAccess = rules.some(({ effect, subjects }) => effect === 'allow' && names(subjects, user, groups));
  return rules
    .filter(({ subjects }) => omitted.some((group) => subjects.includes(`group:${group}`)))
    .flatMap((rule) => keepRestriction({ ...rule, subjects: [user.name] }, hasAccess));
}

/** Returns the rules that restrict a site in place of the labels that the restore omits there. */
function standInForLabels(all: readonly Rule[], site: string, omitted: readonly [string, string][]): readonly Rule[] {
  const rules = all.filter(({ leaves = ['*'] }) => leaves.some((pattern) => matches(pattern, site)));
  return omitted.flatMap(([key, value]) => {
    const selects = ({ labels = {} }: Rule): boolean => key in labels && matches(labels[key] ?? '', value);
    const hasAccess = rules.some((rule) => rule.effect === 'allow' && !selects(rule));
    return rules.filter(selects).flatMap(({ labels = {}, ...rule }) => {
      const others = Object.entries(labels).filter(([each]) => !omitted.some(([lost]) => lost === each));
      const kept = others.length > 0 && { labels: Object.fromEntries(others) };
      return keepRestriction({ ...rule, leaves: [site], ...kept }, hasAccess);
    });
  });
}

function siteOf(on: Labelled): string {
  return on === 'web' || on === 'db' ? HOSTS[on].site : on;
}

function restoreClient(saved: State['client'], latest: State['client']): State['client'] {
  if (saved === undefined || saved.secret !== latest?.secret) return undefined;
  const redirects = saved.redirects.filter((each) => latest.redirects.includes(each));
  return redirects.length === 0 ? undefined : { ...saved, redirects };
}

function restoreUser({ policy }: State, since: SinceBackup, user: User): void {
  const { groups, logins, signOn } = since.saved.users.get(user.name) ?? user;
  user.groups = [...new Set([...groups, ...user.groups])].filter(
    (group) => (groups.includes(group) && user.groups.includes(group)) || isRestrictingGroup(policy, group),
  );
  user.logins = logins.filter((login) => user.logins.includes(login));
  if (since.newPasswords.includes(user.name)) user.hasSecret = false;
  if (since.deactivated.includes(user.name)) user.hasScimBlock = false;
  if (since.signedOn.includes(user.name) && user.signOn !== undefined)
    user.signOn = {
      groups: [...(signOn?.groups ?? []), ...user.signOn.groups],
      lacksClaim: signOn?.lacksClaim === true || user.signOn.lacksClaim,
      age: 'lapsed',
    };
  user.hasInvitation = false;
}

/** Returns the users, as they are in the snapshot, whose logins have been ended since. */
function listCutOff({ backup, users }: State): readonly User[] {
  const saved = backup?.isSnapshot === true ? [...backup.saved.users.values()] : [];
  return saved.filter(({ name, id, epoch }) => users.get(name)?.id !== id || users.get(name)?.epoch !== epoch);
}

export function restore(state: State, action: Actions['restore']): void {
  const [since, { noReplay }] = [state.backup, action];
  if (since === undefined) return;
  for (const { name } of listCutOff(state)) {
    const user = state.users.get(name);
    if (user !== undefined) user.epoch += 1;
  }
  if (noReplay) state.policy = since.saved.policy;
  state.client = restoreClient(since.saved.client, state.client);
  const omittedLabels = keysOf(state.labels).flatMap((on) => {
    const latest = Object.entries(state.labels[on]);
    state.labels[on] = restoreLabels(state.policy, since.saved.labels[on], state.labels[on]);
    return latest.flatMap((label) => (state.labels[on][label[0]] === label[1] ? [] : { site: siteOf(on), label }));
  });
  const standIns: Rule[] = [];
  const requireMfa = [...(state.policy.requireMfa ?? [])];
  for (const name of since.addedUsers) state.users.delete(name);
  for (const login of state.logins.values()) {
    login.predatesRestore = true;
    if (noReplay && since.addedUsers.includes(login.user)) login.isOrphaned = true;
  }
  for (const user of state.users.values()) {
    const latest = user.groups;
    restoreUser(state, since, user);
    const omitted = latest.filter((group) => !user.groups.includes(group));
    standIns.push(...standInForGroups(state, user, omitted));
    if (omitted.some((group) => requireMfa.includes(`group:${group}`))) requireMfa.push(user.name);
    if (noReplay) user.epoch += 1;
  }
  const { rules } = state.policy;
  const withGroups = [...rules, ...standIns];
  for (const [site, omitted] of Map.groupBy(omittedLabels, (each) => each.site)) {
    const labels = omitted.map(({ label }) => label);
    standIns.push(...standInForLabels(withGroups, site, labels));
  }
  const added = standIns.map((rule, index) => ({ ...rule, name: `stand-in-${rules.length + index}` }));
  state.policy = { ...state.policy, rules: [...rules, ...added], ...(requireMfa.length > 0 && { requireMfa }) };
  // A restore may lose who has had a name.
  state.removed.clear();
  state.backup = undefined;
}

/** Lists everything that a user may do, also by doing without sealing, recording or a second factor. */
function listPowers(state: State, user: User | undefined): readonly string[] {
  if (user === undefined || user.isDisabled) return [];
  const strictest = { isSealed: true, isRecorded: true, factor: 'verified' } as const;
  const dials = [{}, { isSealed: false }, { isRecorded: false }, { factor: 'none' }] as const;
  const dialled = TARGETS.flatMap((target) => {
    const ways = dials.filter((dial) => mayDial(state, user, target, { ...strictest, ...dial }) === true);
    const held = DATABASES.flatMap((each) => entitlements(state, user, target, each).map((name) => [each, name]));
    return ways.length === 0 ? [] : [...ways, ...held].map((each) => JSON.stringify([target, each]));
  });
  const others = { administers: isAdministrator(state, user), audits: mayAudit(state, user) };
  const shares = grantsTo(state, state.policy.sharing?.subjects ?? [], user);
  const all = { ...others, shares, logsInWithoutFactor: !mustPresentFactor(state, user) };
  return [...dialled, ...keysOf(all).filter((key) => all[key])];
}

/** Returns the users who may do something after a restore that they could not before. There must be none. */
export function listGainers(before: State, action: Actions['restore']): readonly string[] {
  const after = structuredClone(before);
  restore(after, action);
  return [...after.users.keys()].filter((name) => {
    const earlier = listPowers(before, before.users.get(name));
    return listPowers(after, after.users.get(name)).some((power) => !earlier.includes(power));
  });
}
