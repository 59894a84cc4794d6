import { LabelRuleResolver } from './label-rules.ts';
import { matchesPattern } from './pattern.ts';
import { isShareSite, selectRestrictions, toShareRule } from './shares.ts';
import type { Policy, Rule, Subject } from './types.ts';

/** A policy's rules indexed by leaf cluster and by subject, and its groups indexed by user. */
export interface RuleIndex {
  readonly groupsOfUser: ReadonlyMap<string, readonly string[]>;
  /** The rules with labels, which `byLeaf` and `anyLeaf` leave out. */
  readonly labelRules: LabelRuleResolver;
  /** Rules without leaf cluster wildcards, by leaf cluster. */
  readonly byLeaf: ReadonlyMap<string, readonly Rule[]>;
  /** Rules with a wildcard in at least one leaf cluster pattern. */
  readonly anyLeaf: readonly Rule[];
  /** Rules by `subjectKey`. */
  readonly bySubject: ReadonlyMap<string, readonly Rule[]>;
  /** The lists of `bySubject` by group name, which spares a decision a key for each of the user's groups. */
  readonly byGroup: ReadonlyMap<string, readonly Rule[]>;
  /** The position of each rule in the policy, by rule name. */
  readonly positions: ReadonlyMap<string, number>;
}

/** Index cache. Policies are immutable, and two that differ only in their labels share an index. */
const indexes = new WeakMap<Policy['rules'], WeakMap<Policy['groups'], RuleIndex>>();
/** Most changes of a policy leave the users' memberships as they are. */
const membersByGroup = new WeakMap<object, Policy['groups']>();
/** Agents accept at most this many targets per rule. */
const MAX_TARGETS = 256;
/** If at most this many rules apply to a user, labels are matched for those rules only, instead of for all rules. */
const FEW_RULES = 256;
const NONE: readonly Rule[] = [];

/** Returns a policy's index, building it on first use (about 10 ms for 10,000 rules). */
export function getRuleIndex(policy: Policy): RuleIndex {
  const known = indexes.get(policy.rules)?.get(policy.groups);
  if (known !== undefined) return known;
  const made = makeIndex(policy);
  indexes.set(policy.rules, (indexes.get(policy.rules) ?? new WeakMap()).set(policy.groups, made));
  return made;
}

/** Returns a subject's index key: `user:alice`, `group:dba` or `everyone`. */
export function subjectKey(subject: Subject): string {
  switch (subject.kind) {
    case 'user':
      return `user:${subject.user}`;
    case 'group':
      return `group:${subject.group}`;
    case 'everyone':
      return subject.kind;
  }
}

/**
 * Returns a superset of the rules that match both the leaf cluster and the user, possibly with duplicates.
 * Rules with labels are resolved, so the caller need not check their labels.
 */
export function findCandidateRules(
  policy: Policy,
  { user, groups }: { readonly user: string; readonly groups: ReadonlySet<string> },
  leaf: string,
): readonly Rule[] {
  if (isShareSite(leaf)) return findLeafRules(policy, leaf);
  const { byLeaf, anyLeaf, bySubject, byGroup, labelRules } = getRuleIndex(policy);
  const there = byLeaf.get(leaf) ?? NONE;
  // Looking up each of many groups would take longer than checking the few rules of the leaf cluster.
  if (there.length + anyLeaf.length < groups.size && labelRules.count < FEW_RULES + groups.size)
    return [...there, ...anyLeaf, ...labelRules.resolve(policy, leaf)];
  const theirs = [{ kind: 'everyone' } as const, { kind: 'user', user } as const].map(
    (subject) => bySubject.get(subjectKey(subject)) ?? NONE,
  );
  for (const group of groups) theirs.push(byGroup.get(group) ?? NONE);
  const theirCount = theirs.reduce((sum, { length }) => sum + length, 0);
  const labelled = labelRules.resolve(policy, leaf, theirCount <= FEW_RULES ? theirs.flat() : undefined);
  if (there.length + anyLeaf.length <= theirCount) return [...there, ...anyLeaf, ...labelled];
  return [...theirs.flat().filter(({ labels }) => labels === undefined), ...labelled];
}

/** Returns the rules that match a leaf cluster, in policy order. At a share's site, only the share's rule allows. */
export function findLeafRules(policy: Policy, leaf: string): readonly Rule[] {
  const { byLeaf, anyLeaf, positions, labelRules } = getRuleIndex(policy);
  const matching = [...anyLeaf, ...labelRules.resolve(policy, leaf)].filter(({ leaves }) =>
    leaves.some((pattern) => matchesPattern(pattern, leaf)),
  );
  const rules = [...(byLeaf.get(leaf) ?? NONE), ...matching].sort(
    (a, b) => (positions.get(a.name) ?? 0) - (positions.get(b.name) ?? 0),
  );
  if (!isShareSite(leaf)) return rules;
  const share = policy.shares?.get(leaf);
  return [...selectRestrictions(rules), ...(share ? [toShareRule(share)] : [])];
}

function makeIndex({ groups, rules }: Policy): RuleIndex {
  const groupsOfUser = new Map<string, string[]>();
  for (const [group, members] of groups) for (const user of new Set(members)) append(groupsOfUser, user, group);
  const byLeaf = new Map<string, Rule[]>();
  const bySubject = new Map<string, Rule[]>();
  const anyLeaf: Rule[] = [];
  const positions = new Map<string, number>();
  for (const [position, rule] of rules.entries()) {
    positions.set(rule.name, position);
    for (const key of new Set(rule.subjects.map(subjectKey))) append(bySubject, key, rule);
    if (rule.labels !== undefined) continue;
    if (rule.leaves.some((pattern) => pattern.includes('*'))) anyLeaf.push(rule);
    else for (const leaf of new Set(rule.leaves)) append(byLeaf, leaf, rule);
  }
  const byGroup = new Map(
    [...bySubject].flatMap(([key, own]) =>
      key.startsWith('group:') ? [[key.slice('group:'.length), own] as const] : [],
    ),
  );
  return { groupsOfUser, byLeaf, anyLeaf, bySubject, byGroup, positions, labelRules: new LabelRuleResolver(rules) };
}

function append<Value>(lists: Map<string, Value[]>, key: string, value: Value): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [value]);
  else list.push(value);
}

/**
 * Returns the subset of a policy that a leaf cluster's agents need. It makes the same decisions for that leaf cluster,
 * denies everything else, and reveals neither other leaf clusters nor the administrators. Requestable rules allow
 * nothing, so they are left out. Rules with labels are resolved, so agents of every format can enforce them.
 */
export function slicePolicyForLeaf(policy: Policy, leaf: string): Policy {
  if (isShareSite(leaf)) return slicePolicyForShare(policy, leaf);
  const rules = findLeafRules(policy, leaf)
    .filter((rule) => rule.requestable === undefined)
    .map((rule) => (rule.apps ? { ...rule, apps: rule.apps.filter((app) => app.leaf === leaf) } : rule))
    .flatMap(({ labels: _labels, ...rule }) => splitTargets({ ...rule, leaves: [leaf] }));
  const named = new Set<string>();
  for (const rule of rules) for (const subject of rule.subjects) if (subject.kind === 'group') named.add(subject.group);
  const groups = new Map<string, readonly string[]>();
  for (const group of [...named].sort()) {
    const members = policy.groups.get(group);
    if (members !== undefined) groups.set(group, members);
  }
  const { cutOpenConnections, recordingRecipients } = policy;
  return { groups, admins: [], rules, cutOpenConnections, ...(recordingRecipients && { recordingRecipients }) };
}

/**
 * A share's agent belongs to an ordinary user, who may name any group and must learn neither its members nor the rules.
 * Root proxies alone therefore check groups and restricting rules.
 */
function slicePolicyForShare({ shares, cutOpenConnections }: Policy, leaf: string): Policy {
  const [slice, share] = [{ groups: new Map(), admins: [], rules: [], cutOpenConnections }, shares?.get(leaf)];
  if (share === undefined) return slice;
  const audience = share.audience.some(({ kind }) => kind === 'group')
    ? [{ kind: 'everyone' } as const]
    : share.audience;
  return { ...slice, shares: new Map([[leaf, { ...share, audience }]]) };
}

/**
 * Splits a rule with more than MAX_TARGETS targets, which resolving labels can produce, into rules of the same name.
 */
function splitTargets(rule: Rule): readonly Rule[] {
  return Array.from({ length: Math.max(1, Math.ceil(rule.targets.length / MAX_TARGETS)) }, (_, index) => ({
    ...rule,
    targets: rule.targets.slice(index * MAX_TARGETS, (index + 1) * MAX_TARGETS),
  }));
}

/**
 * Returns the policy with external group memberships merged in, so that queries need no `groups`.
 *
 * @param groupsByUser Memberships from the registry's user records, without duplicates. It must never be modified.
 */
export function mergeGroupMembers(policy: Policy, groupsByUser: ReadonlyMap<string, readonly string[]>): Policy {
  const groups = new Map(membersByGroup.get(groupsByUser) ?? indexMembers(groupsByUser));
  for (const [group, members] of policy.groups)
    groups.set(group, [...new Set([...members, ...(groups.get(group) ?? [])])].sort());
  return { ...policy, groups: new Map([...groups].sort(([a], [b]) => (a < b ? -1 : 1))) };
}

/**
 * Returns a key for each user whom a leaf cluster's rules name, directly or through a group. Users with the same key,
 * like users without one, match the same rules there, so one decision holds for all of them.
 */
export function classifyUsers(
  policy: Policy,
  groupsByUser: ReadonlyMap<string, readonly string[]>,
  leaf: string,
): ReadonlyMap<string, string> {
  const { groups } = mergeGroupMembers(policy, groupsByUser);
  const subjects = findLeafRules(policy, leaf).flatMap((rule) => rule.subjects);
  const distinct = [...new Map(subjects.map((subject) => [subjectKey(subject), subject])).values()];
  const keys = new Map<string, string>();
  for (const [index, subject] of distinct.entries()) {
    if (subject.kind === 'everyone') continue;
    const users = subject.kind === 'user' ? [subject.user] : (groups.get(subject.group) ?? []);
    for (const user of users) keys.set(user, `${keys.get(user) ?? ''} ${index}`);
  }
  return keys;
}

/** Returns the sorted members of each group. */
function indexMembers(groupsByUser: ReadonlyMap<string, readonly string[]>): Policy['groups'] {
  const members = new Map<string, string[]>();
  for (const user of [...groupsByUser.keys()].sort())
    for (const group of groupsByUser.get(user) ?? []) append(members, group, user);
  membersByGroup.set(groupsByUser, members);
  return members;
}
