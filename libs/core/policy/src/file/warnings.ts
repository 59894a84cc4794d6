import { listFirst, formatTarget, explain, formatExplanation, suggest } from '@xylem/base';
import { formatLabelSelector, matchesLabelSelector } from '../labels/selector.ts';
import type { LabelSelector } from '../labels/selector.ts';
import { getNodeLabels } from '../labels/site-labels.ts';
import type { SiteLabelMap } from '../labels/site-labels.ts';
import { formatExpiry, hasRuleExpired } from '../rules/expiry.ts';
import { coversTargetPattern } from '../rules/networks.ts';
import { matchesPattern } from '../rules/pattern.ts';
import { firstPortOutside } from '../rules/ports.ts';
import { findUnapprovableRules } from '../rules/requests.ts';
import type { PolicyUser } from '../rules/requests.ts';
import type { Policy, Rule, Subject, TargetPattern } from '../rules/types.ts';
import { resolveAppKey } from '../rules/wildcards.ts';
import { findDatabaseWarnings } from './database-warnings.ts';
import { formatSubject } from './grammar.ts';
import { findSshPortWarnings } from './ssh-port-warnings.ts';
import { pathInRule, subjectPathsInRule, subjectStep } from './warning-paths.ts';
import type { PolicyWarning, WarningPath, WarningStep } from './warning-paths.ts';

/** Names known to the registry, against which a policy is checked for likely mistakes. */
export interface KnownNames {
  readonly users: ReadonlySet<string>;
  readonly groups: ReadonlySet<string>;
  /** The users with their groups. If this field is absent, the approvers of rules are not checked. */
  readonly members?: readonly PolicyUser[];
  /** Users who have logged in and have been removed since. */
  readonly removedUsers?: ReadonlySet<string>;
  /** Leaf clusters that at least one agent has joined. */
  readonly leaves: ReadonlySet<string>;
  /** The trusted labels. If they are absent, the labels in rules are not checked. */
  readonly labels?: SiteLabelMap | undefined;
}

/** A part of the policy that names users or groups. */
interface Place {
  /** Such as `admins`, `group dba` or `rule databases`. */
  readonly where: string;
  readonly pathsTo: (subject: WarningStep) => readonly WarningPath[];
}

const ADMINS = listPlace('admins', ['admins']);
const SHARING = listPlace('sharing', ['sharing']);
const AUDITORS = listPlace('auditors', ['auditors']);

/** Maximum number of warnings listed. The rest are only counted. */
const MAX_WARNINGS = 50;
/** Maximum number of rule pairs compared when looking for shadowed rules. Larger policies are checked partially. */
const MAX_COMPARISONS = 200_000;
const MAX_LABEL_COMPARISONS = 2_000_000;

/** Returns one-line warnings about likely mistakes in a valid policy. */
export function findPolicyWarnings(
  policy: Policy,
  known: KnownNames | undefined,
  notices: readonly PolicyWarning[],
): readonly PolicyWarning[] {
  const warnings = [
    ...notices,
    ...generalWarnings(policy),
    ...removedUserWarnings(policy, known?.removedUsers ?? new Set()),
    ...subjectWarnings(policy, known),
    ...(known === undefined ? [] : leafWarnings(policy.rules, known.leaves)),
    ...(known?.labels === undefined ? [] : labelWarnings(policy.rules, known.labels)),
    ...shadowWarnings(policy.rules),
    ...appWarnings(policy),
    ...cookieDomainWarnings(policy),
    ...embedOriginWarnings(policy),
    ...hostHeaderWarnings(policy),
    ...policy.rules.flatMap(expiryWarnings),
    ...findApproverWarnings(policy, known?.members ?? []),
    ...findDatabaseWarnings(policy.rules),
    ...findSshPortWarnings(policy, known?.groups),
  ];
  const more = warnings.length - MAX_WARNINGS;
  if (more <= 0) return warnings;
  return [...warnings.slice(0, MAX_WARNINGS), { message: `and ${more} more warnings`, paths: [] }];
}

function findUserPlaces(policy: Policy): ReadonlyMap<string, readonly Place[]> {
  const mentions = new Map<string, Place[]>();
  const note = (users: readonly string[], place: Place): void => {
    for (const user of new Set(users)) {
      const places = mentions.get(user) ?? [];
      places.push(place);
      mentions.set(user, places);
    }
  };
  const usersIn = (subjects: readonly Subject[]): readonly string[] =>
    subjects.flatMap((subject) => (subject.kind === 'user' ? [subject.user] : []));
  note(usersIn(policy.admins), ADMINS);
  note(usersIn(policy.auditors ?? []), AUDITORS);
  for (const { subjects } of policy.sharing ?? []) note(usersIn(subjects), SHARING);
  for (const [group, members] of policy.groups) note(members, listPlace(`group ${group}`, ['groups', group]));
  for (const rule of policy.rules) note(usersIn(namedSubjects(rule)), rulePlace(rule));
  return mentions;
}

function listPlace(where: string, list: WarningPath): Place {
  return { where, pathsTo: (subject) => [[...list, subject], list] };
}

function rulePlace({ name }: Rule): Place {
  return { where: `rule ${name}`, pathsTo: (subject) => subjectPathsInRule(name, subject) };
}

function namedSubjects({ subjects, requestable }: Rule): readonly Subject[] {
  return [...subjects, ...(requestable?.approvers ?? [])];
}

function expiryWarnings(rule: Rule): readonly PolicyWarning[] {
  if (!hasRuleExpired(rule, Date.now())) return [];
  const message = `rule ${rule.name} expired at ${formatExpiry(rule.untilMs ?? 0)} and has no effect`;
  return [{ message, paths: [pathInRule(rule.name, 'until')] }];
}

export function findApproverWarnings(policy: Policy, users: readonly PolicyUser[]): readonly PolicyWarning[] {
  return findUnapprovableRules(policy, users, Date.now()).map(({ rule, users: requesters }) => ({
    message: `rule ${rule}: no other user can approve the requests of ${listFirst(requesters, 1)}; add an approver`,
    paths: [pathInRule(rule, 'requestable', 'approvers')],
  }));
}

function removedUserWarnings(policy: Policy, removed: ReadonlySet<string>): readonly PolicyWarning[] {
  return [...findUserPlaces(policy)]
    .filter(([user]) => removed.has(user))
    .map(([user, places]) => ({
      message: `${places.map(({ where }) => where).join(', ')}: user ${user} was removed; delete the name`,
      paths: places[0]?.pathsTo(subjectStep({ kind: 'user', user })) ?? [],
    }));
}

function generalWarnings(policy: Policy): readonly PolicyWarning[] {
  const warnings: PolicyWarning[] = [];
  if (!policy.rules.some(({ effect }) => effect === 'allow') && policy.sharing === undefined)
    warnings.push({ message: 'the policy has no allow rules, so every connection is denied', paths: [] });
  if (policy.admins.length === 0) {
    const message = "the policy lists no admins, so only the registry's local administrator can make changes";
    warnings.push({ message, paths: [['admins']] });
  }
  for (const [group, members] of policy.groups) {
    if (members.length === 0) warnings.push({ message: `group ${group} is empty`, paths: [['groups', group]] });
  }
  return warnings;
}

function subjectWarnings(policy: Policy, known: KnownNames | undefined): readonly PolicyWarning[] {
  const places = new Map<string, { readonly subject: Subject; readonly place: Place }>();
  const note = (subjects: readonly Subject[], place: Place): void => {
    for (const subject of subjects) {
      const text = formatSubject(subject);
      if (!places.has(text)) places.set(text, { subject, place });
    }
  };
  note(policy.admins, ADMINS);
  note(policy.auditors ?? [], AUDITORS);
  for (const { subjects } of policy.sharing ?? []) note(subjects, SHARING);
  for (const rule of policy.rules) note(namedSubjects(rule), rulePlace(rule));
  const users = new Set([...policy.groups.values()].flat());
  for (const user of [...(known?.users ?? []), ...(known?.removedUsers ?? [])]) users.add(user);
  return [...places.values()].flatMap(({ subject, place }) => {
    const message = checkSubject(subject, place.where, policy, users, known);
    return message === undefined ? [] : { message, paths: place.pathsTo(subjectStep(subject)) };
  });
}

function checkSubject(
  subject: Subject,
  where: string,
  policy: Policy,
  users: ReadonlySet<string>,
  known: KnownNames | undefined,
): string | undefined {
  if (subject.kind === 'user') {
    const isGroup = policy.groups.has(subject.user) || known?.groups.has(subject.user) === true;
    if (isGroup && !users.has(subject.user)) {
      return `${where}: there is no user ${subject.user}, but there is a group of that name; write group:${subject.user}`;
    }
    return known === undefined || users.has(subject.user)
      ? undefined
      : `${where}: user ${subject.user} does not exist yet; check the spelling`;
  }
  if (subject.kind !== 'group' || policy.groups.has(subject.group) || known?.groups.has(subject.group) === true) {
    return undefined;
  }
  if (users.has(subject.group)) {
    return `${where}: there is no group ${subject.group}, but there is a user of that name; write user:${subject.group}`;
  }
  const lower = subject.group.toLowerCase();
  const similar = [...policy.groups.keys(), ...(known?.groups ?? [])].find((group) => group.toLowerCase() === lower);
  if (similar !== undefined) {
    return `${where}: no user is in group ${subject.group}; group names are case-sensitive, did you mean group:${similar}?`;
  }
  return `${where}: no user is in group ${subject.group} yet`;
}

/** The two names of the rule key that lists sites. */
const SITE_KEYS = ['sites', 'leaves'];

/** Warns about unknown leaf clusters. Wildcard patterns are skipped, because they may match future leaf clusters. */
function leafWarnings(rules: readonly Rule[], known: ReadonlySet<string>): readonly PolicyWarning[] {
  return rules.flatMap(({ name, leaves }) => {
    const unknown = leaves.filter((leaf) => !leaf.includes('*') && !known.has(leaf));
    return unknown.map((leaf) => ({
      message: `rule ${name}: no agent of site ${leaf} has joined; check the spelling`,
      paths: [...SITE_KEYS.map((key) => pathInRule(name, key, { spellings: [leaf] })), pathInRule(name, 'name')],
    }));
  });
}

/** Warns about labels that no leaf cluster or node has, because a misspelt label in a deny rule denies nothing. */
function labelWarnings(rules: readonly Rule[], sites: SiteLabelMap): readonly PolicyWarning[] {
  const all = [...sites.values()].flatMap((site) => [
    site.labels,
    ...[...site.nodes.keys()].map((node) => getNodeLabels(site, node)),
  ]);
  const pairs = all.flatMap((labels) =>
    Object.entries(labels).map(([key, value]) => ({ pair: `${key}=${value}`, labels })),
  );
  const byPair = Map.groupBy(pairs, ({ pair }) => pair);
  const distinct = [...new Map(all.map((labels) => [JSON.stringify(labels), { labels }])).values()];
  const listCandidates = (selector: LabelSelector): typeof distinct =>
    selector.reduce((fewest, { key, values: [value = '*', ...more], isNegated }) => {
      if (isNegated === true || more.length > 0 || value.includes('*')) return fewest;
      const own = byPair.get(`${key}=${value}`) ?? [];
      return own.length < fewest.length ? own : fewest;
    }, distinct);
  let left = MAX_LABEL_COMPARISONS;
  return rules.flatMap(({ name, labels }) => {
    if (labels === undefined) return [];
    if (listCandidates(labels).some((each) => (left -= 1) < 0 || matchesLabelSelector(labels, each.labels))) return [];
    const explanation = explain(
      `rule ${name}: no site or node has ${formatLabelSelector(labels)} yet`,
      suggest('see-labels', '', 'check the spelling, or'),
    );
    return { message: formatExplanation(explanation), explanation, paths: [pathInRule(name, 'name')] };
  });
}

function appWarnings({ rules, apps }: Policy): readonly PolicyWarning[] {
  return rules.flatMap((rule) =>
    (rule.apps ?? [])
      .filter(({ host }) => apps?.has(host) !== true)
      .map(({ host }) => ({
        message: `rule ${rule.name}: there is no app ${host}; check the spelling, or delete the name, because the rule would apply to any app added with it`,
        paths: [pathInRule(rule.name, 'apps')],
      })),
  );
}

function cookieDomainWarnings({ apps }: Policy): readonly PolicyWarning[] {
  return [...(apps ?? [])].flatMap(([host, { options: { cookieDomain = host } = {} }]) =>
    `.${host}`.endsWith(`.${cookieDomain}`)
      ? []
      : {
          message: `app ${host}: browsers refuse its cookies for ${cookieDomain}; set cookieDomain to a domain that contains the app`,
          paths: [],
        },
  );
}

/** Origins of one site share at least their last two labels. */
function embedOriginWarnings({ apps }: Policy): readonly PolicyWarning[] {
  const domainOf = (host: string): string => host.split('.').slice(-2).join('.');
  return [...(apps ?? [])].flatMap(([host, { options: { embedOrigins = [] } = {} }]) =>
    embedOrigins
      .filter((origin) => domainOf(URL.parse(origin)?.hostname ?? '') !== domainOf(host))
      .map((origin) => ({
        message: `app ${host}: browsers do not send its sign-in cookie from pages of ${origin}; give both apps names under one domain`,
        paths: [],
      })),
  );
}

/** Warns about an app that reaches another app's site on their shared port, without that app's allow rules. */
function hostHeaderWarnings({ rules, apps }: Policy): readonly PolicyWarning[] {
  const named = new Set(
    rules.flatMap(({ effect, apps: own = [] }) => (effect === 'allow' ? own : [])).map(({ host }) => host),
  );
  return [...(apps ?? [])].flatMap(([host, app]) => {
    const sent = app.options?.hostHeader?.toLowerCase().replace(/:\d+$/, '') ?? host;
    const other = sent !== host && named.has(host) ? apps?.get(resolveAppKey(apps, sent) ?? '') : undefined;
    if (other === undefined || other === app || formatTarget(other) !== formatTarget(app)) return [];
    return {
      message: `app ${host}: its hostHeader leads its users to ${sent}, even if no rule allows them that app`,
      paths: [],
    };
  });
}

/** Warns about allow rules that a single deny rule shadows completely. */
function shadowWarnings(rules: readonly Rule[]): readonly PolicyWarning[] {
  const denies = rules.filter(({ effect, untilMs }) => effect === 'deny' && untilMs === undefined);
  const warnings: PolicyWarning[] = [];
  let left = MAX_COMPARISONS;
  for (const rule of rules) {
    if (rule.effect !== 'allow' || rule.apps !== undefined) continue;
    const cover = denies.find((deny) => (left -= 1) >= 0 && covers(deny, rule));
    if (cover !== undefined) {
      const message = `rule ${rule.name} can never match: rule ${cover.name} denies everything that it allows`;
      warnings.push({ message, paths: [pathInRule(rule.name, 'name')] });
    }
  }
  return warnings;
}

/**
 * Whether `deny` matches everything that `allow` does. Pattern A covers pattern B if A matches the literal text of B.
 */
function covers(deny: Rule, allow: Rule): boolean {
  return (
    allow.leaves.every((leaf) => deny.leaves.some((pattern) => matchesPattern(pattern, leaf))) &&
    coversLabels(deny, allow) &&
    allow.subjects.every((subject) => deny.subjects.some((denied) => coversSubject(denied, subject))) &&
    allow.targets.every((target) => deny.targets.some((denied) => coversTarget(denied, target)))
  );
}

function coversLabels({ labels: denied = [] }: Rule, { labels: allowed = [] }: Rule): boolean {
  return denied.every(({ key, values }) =>
    allowed.some(
      (own) => own.key === key && own.values.every((value) => values.some((pattern) => matchesPattern(pattern, value))),
    ),
  );
}

function coversSubject(denied: Subject, subject: Subject): boolean {
  return denied.kind === 'everyone' || formatSubject(denied) === formatSubject(subject);
}

function coversTarget(denied: TargetPattern, target: TargetPattern): boolean {
  if (!coversTargetPattern({ effect: 'deny' }, denied.node, target.node)) return false;
  const { ports } = denied;
  return ports === undefined || (target.ports !== undefined && firstPortOutside(target.ports, ports) === undefined);
}
