/**
 * Lists who gains and who loses access when one policy replaces another. It compares the rules' patterns rather than
 * the nodes that are online, so the result also covers offline sites and sites that join later.
 */
import { truncate } from '@xylem/base';
import { hasRuleExpired } from '../rules/expiry.ts';
import { indexIdentityHeaders } from '../rules/identity-headers.ts';
import { listSubjectKeys, resolvePrincipals } from '../rules/principals.ts';
import { withRouteRules } from '../rules/route-rules.ts';
import { getRuleIndex, subjectKey } from '../rules/rule-index.ts';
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

/**
 * @param groupsAfter The users under the new policy, if they change too.
 * @param affected Receives the name of every user whose access changes, whether or not the result lists the user.
 */
export function diffPolicyAccess(
  policies: PolicyPair,
  groupsByUser: GroupsByUser,
  nowMs: number,
  groupsAfter = groupsByUser,
  affected = new Set<string>(),
): PolicyAccessDiff {
  const list = new ChangeList(affected);
  const comparer = new SubjectComparer([withRouteRules(policies[0]), withRouteRules(policies[1])], nowMs);
  const subjects = policies.flatMap(({ admins, auditors = [], requireMfa = [], sharing = [], rules }) => [
    ...admins,
    ...auditors,
    ...requireMfa,
    ...[...sharing, ...rules].flatMap((each) => each.subjects),
  ]);
  const groups = [...new Set(subjects.filter(({ kind }) => kind === 'group').map(subjectKey))].sort();
  const names = new Set([
    ...groupsByUser.keys(),
    ...groupsAfter.keys(),
    ...subjects.flatMap((subject) => (subject.kind === 'user' ? subject.user : [])),
    ...policies.flatMap((policy) => [...policy.groups.values()].flat()),
  ]);
  const users = [...names].sort().map((name) => {
    // Treat a name that appears only in the policy as a user without groups, since that user may be created later.
    const isKnown = groupsByUser.has(name) || groupsAfter.has(name);
    const [before = [], after = []] = policies.map((policy, side) => {
      const own = isKnown ? (side === 0 ? groupsByUser : groupsAfter).get(name) : [];
      return own === undefined ? [] : listSubjectKeys(resolvePrincipals(policy, name, own));
    });
    return { subject: `user:${name}`, keys: [before, after] as const, parents: [...before, ...after] };
  });
  const everyone = { subject: EVERYONE, keys: [[EVERYONE], [EVERYONE]] as const, parents: [] };
  const profiles: readonly SubjectProfile[] = [everyone, ...groups.map(buildGroupProfile), ...users];
  for (const setting of SUBJECT_SETTINGS) {
    const listed = policies.map((policy) => new Set(policy[setting.key]?.map(subjectKey)));
    for (const { subject, keys, parents } of profiles) {
      const [before, after] = listed.map((each, side) => keys[side]?.some((key) => each.has(key)));
      // Skip users who exist only before or only after the change, because there is nothing to compare their login
      // requirement with.
      if (setting.key === 'requireMfa' && keys.some(({ length }) => length === 0)) continue;
      if (before !== after) list.add(subject, parents, [after === true ? setting.added : setting.removed]);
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
    for (const { subject, keys, parents } of profiles) list.add(subject, parents, comparer.compare(keys));
  } catch (error) {
    if (!(error instanceof DiffBudgetError)) throw error;
    return { ...list.result(), incomplete: true };
  }
  return { ...list.result(), incomplete: false };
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
      const parent = parents.map((each) => this.#changes.get(each + key)).find((change) => change !== undefined);
      if (parent !== undefined) {
        if (!subject.startsWith('user:')) continue;
        parent.userCount += 1;
        if (parent.users.length < MAX_LISTED_USERS) parent.users.push(subject.slice('user:'.length));
      } else if ((this.#counts.get(risk) ?? 0) < MAX_CHANGES) {
        this.#counts.set(risk, (this.#counts.get(risk) ?? 0) + 1);
        const text = { access: shorten(access), conditions: shorten(conditions) };
        this.#changes.set(subject + key, { subject, kind, ...text, risk, users: [], userCount: 0 });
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
  readonly #budget = new DiffBudget(MAX_STEPS);
  readonly #results = new Map<string, readonly AccessDifference[]>();
  readonly #contents = new Map<Rule, string>();

  constructor(policies: PolicyPair, nowMs: number) {
    this.#policies = policies;
    this.#nowMs = nowMs;
  }

  /** @param keys The subject keys that match the subject under each policy. */
  compare(keys: readonly [readonly string[], readonly string[]]): readonly AccessDifference[] {
    const indexes = this.#policies.map((policy) => getRuleIndex(policy).bySubject);
    const used = indexes.map((index, side) => (keys[side] ?? []).filter((key) => index.has(key)).sort());
    const cacheKey = JSON.stringify(used);
    let differences = this.#results.get(cacheKey);
    if (differences === undefined) {
      const [before = [], after = []] = indexes.map((index, side) =>
        (used[side] ?? []).flatMap((key) => index.get(key) ?? []),
      );
      differences = this.#compareRules(this.#byContent(before), this.#byContent(after));
      this.#results.set(cacheKey, differences);
    }
    this.#budget.spend(differences.length);
    return differences;
  }

  #compareRules(before: ReadonlyMap<string, Rule>, after: ReadonlyMap<string, Rule>): readonly AccessDifference[] {
    const changed = [...before, ...after].filter(([content]) => !before.has(content) || !after.has(content));
    if (changed.length === 0) return [];
    const rules = changed.map(([, rule]) => rule);
    return compareRuleSets([[...before.values()], [...after.values()]], rules, this.#budget);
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
