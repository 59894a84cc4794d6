/**
 * Lists who gains and who loses access when one policy replaces another. It compares the rules' patterns rather than
 * the nodes that are online, so the result also covers offline sites and sites that join later.
 */
import { truncate } from '@xylem/base';
import { hasRuleExpired } from '../rules/expiry.ts';
import { indexIdentityHeaders } from '../rules/identity-headers.ts';
import { isSameList } from '../rules/memberships.ts';
import { withRouteRules } from '../rules/route-rules.ts';
import { getRuleIndex, subjectKey } from '../rules/rule-index.ts';
import { finishSteps } from '../rules/steps.ts';
import type { Policy, Rule } from '../rules/types.ts';
import { compareRuleSets } from './compare-rules.ts';
import type { AccessDifference } from './compare-rules.ts';
import { DiffBudget, DiffBudgetError } from './regions.ts';
import { sortByRisk } from './risk.ts';
import { compareSharing } from './sharing.ts';

export interface PolicyAccessChange extends AccessDifference {
  /** `everyone`, `group:NAME` or `user:NAME`. */
  readonly subject: string;
  /** For a group or `everyone`, a truncated list of the known users to whom exactly this change applies. */
  readonly users: string[];
  /** The total number of users to whom the change applies, including those omitted from `users`. */
  userCount: number;
}

export interface PolicyAccessDiff {
  /** The most dangerous first. Changes of equal risk are listed for everyone, then for groups, then for users. */
  readonly changes: readonly PolicyAccessChange[];
  /** The number of changes that were found but not listed. */
  readonly omitted: number;
  /** Whether the comparison was stopped early, so that further changes may exist. */
  readonly incomplete: boolean;
}

/** Limits of a comparison (docs/reference/limits.md). */
const MAX_CHANGES = 500;
const MAX_LISTED_USERS = 10;
const MAX_STEPS = 5_000_000;
const MAX_TEXT_LENGTH = 1_000;
const EVERYONE = 'everyone';
/** The policy's lists of subjects, and what it means to be added to or removed from each. */
const SUBJECT_SETTINGS = [
  {
    key: 'admins',
    added: { kind: 'gains', access: 'administrator rights', conditions: '', risk: 'administration' },
    removed: { kind: 'loses', access: 'administrator rights', conditions: '', risk: 'administration' },
  },
  {
    key: 'auditors',
    added: { kind: 'gains', access: 'auditor rights', conditions: '', risk: 'administration' },
    removed: { kind: 'loses', access: 'auditor rights', conditions: '', risk: 'restriction' },
  },
  {
    key: 'requireMfa',
    added: {
      kind: 'changes',
      access: 'logging in',
      conditions: 'a second factor is now required',
      risk: 'restriction',
    },
    removed: {
      kind: 'changes',
      access: 'logging in',
      conditions: 'a second factor is no longer required',
      risk: 'protection-removed',
    },
  },
] as const;

/** What it means when an app's identity headers change to each kind. */
const IDENTITY_CHANGES = {
  signed: { conditions: 'no longer receives Xylem-User, only the signed Xylem-Assertion', risk: 'conditions' },
  plain: { conditions: 'receives Xylem-User, and its port is now closed', risk: 'restriction' },
  forgeable: {
    conditions: 'receives Xylem-User, which anyone who reaches its port can forge',
    risk: 'protection-removed',
  },
} as const;

/**
 * A subject whose access is compared: a specific user, a generic member of a group, or a generic user without groups.
 */
interface SubjectProfile {
  readonly subject: string;
  /** The subject keys that match this subject under the old policy and under the new policy. */
  readonly keys: readonly [readonly string[], readonly string[]];
  /** The broader subjects that include this one, such as a user's groups. */
  readonly parents: readonly string[];
}

type PolicyPair = readonly [before: Policy, after: Policy];

/** Maps each user name to the user's groups in the registry, or to undefined if the user is disabled. */
export type GroupsByUser = ReadonlyMap<string, readonly string[] | undefined>;

export function diffPolicyAccess(...inputs: Parameters<typeof diffPolicyAccessInSteps>): PolicyAccessDiff {
  return finishSteps(diffPolicyAccessInSteps(...inputs));
}

/**
 * Yields after each small step, so that a server can do other work in between.
 *
 * @param groupsAfter The users under the new policy, if they change too.
 * @param affected Receives the name of every user whose access changes, whether or not the result lists the user.
 */
export function* diffPolicyAccessInSteps(
  policies: PolicyPair,
  groupsByUser: GroupsByUser,
  nowMs: number,
  groupsAfter = groupsByUser,
  affected = new Set<string>(),
  maxSteps = MAX_STEPS,
): Generator<void, PolicyAccessDiff> {
  const list = new ChangeList(affected);
  const comparer = new SubjectComparer([withRouteRules(policies[0]), withRouteRules(policies[1])], nowMs, maxSteps);
  const profiles: SubjectProfile[] = [];
  for (const profile of listProfiles(policies, [groupsByUser, groupsAfter], comparer.listChangedKeys())) {
    profiles.push(profile);
    yield;
  }
  for (const setting of SUBJECT_SETTINGS) {
    const listed = policies.map((policy) => new Set(policy[setting.key]?.map(subjectKey)));
    for (const { subject, keys, parents } of profiles) {
      const [before, after] = listed.map((each, side) => keys[side]?.some((key) => each.has(key)));
      // Skip users who exist only before or only after the change, because there is nothing to compare their login
      // requirement with.
      if (setting.key === 'requireMfa' && keys.some(({ length }) => length === 0)) continue;
      if (before !== after) list.add(subject, parents, [after === true ? setting.added : setting.removed]);
      yield;
    }
  }
  for (const { subject, keys, parents } of profiles) list.add(subject, parents, compareSharing(policies, keys));
  const [readersBefore, readers = ''] = policies.map(({ recordingRecipients = [] }) =>
    recordingRecipients.toSorted().join(', '),
  );
  if (readersBefore !== readers) {
    const conditions = readers === '' ? 'no longer encrypted' : `now encrypted to ${shortenKeys(readers)}`;
    const risk = readers === '' ? 'protection-removed' : 'conditions';
    list.add(EVERYONE, [], [{ kind: 'changes', access: 'new recordings', conditions, risk }]);
  }
  list.add(EVERYONE, [], compareIdentityHeaders(policies));
  try {
    for (const { subject, keys, parents } of profiles) {
      list.add(subject, parents, yield* comparer.compare(keys));
      yield;
    }
  } catch (error) {
    if (!(error instanceof DiffBudgetError)) throw error;
    return { ...list.result(), incomplete: true };
  }
  return { ...list.result(), incomplete: false };
}

/**
 * Lists the subjects whose access can have changed: everyone, then groups, then users.
 *
 * @param changedKeys The subject keys whose rules differ.
 */
function* listProfiles(
  policies: PolicyPair,
  users: readonly [GroupsByUser, GroupsByUser],
  changedKeys: ReadonlySet<string>,
): Generator<SubjectProfile> {
  const settings = policies.map(({ admins, auditors = [], requireMfa = [], sharing = [] }) => ({
    text: JSON.stringify([admins, auditors, requireMfa, sharing]),
    subjects: [...admins, ...auditors, ...requireMfa, ...sharing.flatMap((each) => each.subjects)],
  }));
  const named = settings.flatMap((each) => each.subjects);
  const changed = new Set([...changedKeys, ...(settings[0]?.text === settings[1]?.text ? [] : named.map(subjectKey))]);
  const subjects = [...named, ...policies.flatMap(({ rules }) => rules.flatMap((rule) => rule.subjects))];
  const groups = new Map(subjects.flatMap((each) => (each.kind === 'group' ? [[each.group, subjectKey(each)]] : [])));
  const changedGroups = new Set([...groups.keys()].filter((group) => changed.has(groups.get(group) ?? '')));
  yield { subject: EVERYONE, keys: [[EVERYONE], [EVERYONE]], parents: [] };
  for (const key of [...groups.values()].sort())
    if (changed.has(key) || changed.has(EVERYONE)) yield buildGroupProfile(key);
  const names = new Set([
    ...users.flatMap((each) => [...each.keys()]),
    ...subjects.flatMap((subject) => (subject.kind === 'user' ? subject.user : [])),
    ...policies.flatMap((policy) => [...policy.groups.values()].flat()),
  ]);
  for (const name of [...names].sort()) {
    const subject = `user:${name}`;
    // Treat a name that appears only in the policy as a user without groups, since that user may be created later.
    const isKnown = users.some((each) => each.has(name));
    const [old, wanted] = policies.map((policy, side) => {
      const [own, defined] = [isKnown ? users[side]?.get(name) : [], getRuleIndex(policy).groupsOfUser.get(name)];
      return own && defined ? [...new Set([...own, ...defined])] : own;
    });
    const isSame = isSameList(old, wanted);
    const isNamed = changed.has(EVERYONE) || changed.has(subject) || old?.some((group) => changedGroups.has(group));
    if (isSame && isNamed !== true) continue;
    // A group that no policy names has no effect.
    const toKeys = (own: typeof old): string[] =>
      own ? [EVERYONE, subject, ...own.map((group) => groups.get(group)).filter((key) => key !== undefined)] : [];
    const before = toKeys(old);
    const after = isSame ? before : toKeys(wanted);
    yield { subject, keys: [before, after], parents: isSame ? before : [...before, ...after] };
  }
}

/** A new app is listed only if its headers can be forged. */
function compareIdentityHeaders([before, after]: PolicyPair): readonly AccessDifference[] {
  const old = indexIdentityHeaders(before.apps);
  return [...indexIdentityHeaders(after.apps)]
    .filter(([host, kind]) => (old.has(host) ? old.get(host) !== kind : kind === 'forgeable'))
    .map(([host, kind]) => ({ kind: 'changes', access: `app ${host}`, ...IDENTITY_CHANGES[kind] }));
}

function buildGroupProfile(subject: string): SubjectProfile {
  const keys = [EVERYONE, subject];
  return { subject, keys: [keys, keys], parents: [EVERYONE] };
}

/**
 * Collects changes. A change for a user or group is merged into an identical change for a broader subject, such as
 * `everyone`.
 */
class ChangeList {
  readonly #changes = new Map<string, PolicyAccessChange>();
  /** The same changes, by their content and then by subject. */
  readonly #bySubject = new Map<string, Map<string, PolicyAccessChange>>();
  /**
   * The number of changes per risk level. Each level is limited separately, so that harmless changes cannot crowd out
   * dangerous changes.
   */
  readonly #counts = new Map<string, number>();
  readonly #affected: Set<string>;
  #omitted = 0;

  constructor(affected: Set<string>) {
    this.#affected = affected;
  }

  add(subject: string, parents: readonly string[], differences: readonly AccessDifference[]): void {
    if (differences.length > 0 && subject.startsWith('user:')) this.#affected.add(subject.slice('user:'.length));
    for (const { kind, access, conditions, risk } of differences) {
      const key = `\n${kind}\n${access}\n${conditions}`;
      const bySubject = this.#bySubject.get(key);
      const parent = bySubject?.get(parents.find((each) => bySubject.has(each)) ?? '');
      if (parent !== undefined) {
        if (!subject.startsWith('user:')) continue;
        parent.userCount += 1;
        if (parent.users.length < MAX_LISTED_USERS) parent.users.push(subject.slice('user:'.length));
      } else if ((this.#counts.get(risk) ?? 0) < MAX_CHANGES) {
        this.#counts.set(risk, (this.#counts.get(risk) ?? 0) + 1);
        const text = { access: shorten(access), conditions: shorten(conditions) };
        const change = { subject, kind, ...text, risk, users: [], userCount: 0 };
        this.#changes.set(subject + key, change);
        this.#bySubject.set(key, (bySubject ?? new Map<string, PolicyAccessChange>()).set(subject, change));
      } else this.#omitted += 1;
    }
  }

  result(): Omit<PolicyAccessDiff, 'incomplete'> {
    const changes = sortByRisk([...this.#changes.values()]).slice(0, MAX_CHANGES);
    return { changes, omitted: this.#omitted + this.#changes.size - changes.length };
  }
}

function shorten(text: string): string {
  return truncate(text, MAX_TEXT_LENGTH);
}

/** Compares the access of subjects. Users to whom the same rules apply share one comparison. */
class SubjectComparer {
  readonly #policies: PolicyPair;
  readonly #nowMs: number;
  readonly #budget: DiffBudget;
  readonly #results = new Map<string, readonly AccessDifference[]>();
  readonly #contents = new Map<Rule, string>();

  constructor(policies: PolicyPair, nowMs: number, maxSteps: number) {
    this.#budget = new DiffBudget(maxSteps);
    this.#policies = policies;
    this.#nowMs = nowMs;
  }

  /** Returns the subject keys whose rules differ between the policies. */
  listChangedKeys(): ReadonlySet<string> {
    const [before, after] = [getRuleIndex(this.#policies[0]).bySubject, getRuleIndex(this.#policies[1]).bySubject];
    const isSame = (old: readonly Rule[] = [], wanted: readonly Rule[] = []): boolean =>
      old.length === wanted.length &&
      old.every((rule, index) => rule === wanted[index] || JSON.stringify(rule) === JSON.stringify(wanted[index]));
    return new Set([...before.keys(), ...after.keys()].filter((key) => !isSame(before.get(key), after.get(key))));
  }

  /** @param keys The subject keys that match the subject under each policy. */
  *compare(keys: readonly [readonly string[], readonly string[]]): Generator<void, readonly AccessDifference[]> {
    const indexes = this.#policies.map((policy) => getRuleIndex(policy).bySubject);
    const used = indexes.map((index, side) => (keys[side] ?? []).filter((key) => index.has(key)).sort());
    const cacheKey = JSON.stringify(used);
    let differences = this.#results.get(cacheKey);
    if (differences === undefined) {
      const [before = [], after = []] = indexes.map((index, side) =>
        (used[side] ?? []).flatMap((key) => index.get(key) ?? []),
      );
      differences = yield* this.#compareRules(this.#byContent(before), this.#byContent(after));
      this.#results.set(cacheKey, differences);
    }
    this.#budget.spend(differences.length);
    return differences;
  }

  *#compareRules(
    before: ReadonlyMap<string, Rule>,
    after: ReadonlyMap<string, Rule>,
  ): Generator<void, readonly AccessDifference[]> {
    const changed = [...before, ...after].filter(([content]) => !before.has(content) || !after.has(content));
    if (changed.length === 0) return [];
    const rules = changed.map(([, rule]) => rule);
    // Access can change only at the sites of the changed rules.
    const leaves = new Set(rules.flatMap((rule) => rule.leaves));
    const isEverywhere = [...leaves].some((leaf) => leaf.includes('*'));
    const select = (all: ReadonlyMap<string, Rule>): readonly Rule[] =>
      [...all.values()].filter(
        (rule) => isEverywhere || rule.leaves.some((leaf) => leaf.includes('*') || leaves.has(leaf)),
      );
    return yield* compareRuleSets([select(before), select(after)], rules, this.#budget);
  }

  /** Indexes the unexpired rules by their content, ignoring rule names and subjects. */
  #byContent(rules: readonly Rule[]): ReadonlyMap<string, Rule> {
    this.#budget.spend(rules.length);
    const active = rules.filter((rule) => !hasRuleExpired(rule, this.#nowMs));
    return new Map(
      active.map((rule) => {
        const content = this.#contents.get(rule) ?? JSON.stringify({ ...rule, name: '', subjects: [] });
        this.#contents.set(rule, content);
        return [content, rule];
      }),
    );
  }
}

/** Abbreviates post-quantum keys, which have almost 2,000 characters. The end is kept because it holds the checksum. */
function shortenKeys(keys: string): string {
  return keys.replaceAll(/(age1pq1\w{24})\w+(\w{24})/g, '$1...$2');
}
