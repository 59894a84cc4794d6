/**
 * Finds the users to whom rules apply. Rules with the same subjects share their lists, and a list holds no object for
 * an entry until that entry is read.
 */
import { compareText } from '@xylem/base';
import { OWN_NAME } from '../rules/decide.ts';
import { listSubjectKeys, resolvePrincipals } from '../rules/principals.ts';
import { subjectKey } from '../rules/rule-index.ts';
import type { Policy, Rule } from '../rules/types.ts';
import { listRuleAccounts } from './members.ts';
import { overlaps } from './periods.ts';
import type { UserWithGroups } from './terms.ts';
import type { Period, ReportUser, RowUser, RowUsers } from './types.ts';

/** Ascending positions of users, who are sorted by name, then by the start of their period. */
export type Positions = readonly number[];

/** Users whom some rules treat identically. */
export interface UserClass {
  readonly example: ReportUser;
  readonly positions: Positions;
}

/** What rows keep of a user. It leaves out the groups, so that they are freed while a report is being fetched. */
type Person = Omit<RowUser, 'via'>;

/** What one version of a user takes besides its groups, in entries of a list. */
const ENTRIES_PER_USER = 30;

export class RuleMembers {
  readonly #policy: Policy;
  readonly #count: (entries: number) => void;
  readonly #users: ReportUser[] = [];
  readonly #people: Person[] = [];
  /** The users whom each subject matches, assuming that expired single sign-ons are renewed. */
  readonly #bySubject = new Map<string, number[]>();
  /** Of the users whose single sign-on has expired, those whom each subject matches until they renew it. */
  readonly #beforeSignOn = new Map<string, number[]>();
  /** The latest result of `classify` for the subjects of each allow rule. */
  readonly #classes = new Map<string, { readonly key: string; readonly classes: readonly UserClass[] }>();
  readonly #listsByPositions = new WeakMap<Positions, Map<string, MemberList>>();
  readonly #listsByContent = new Map<string, MemberList>();

  /** @param count Receives the number of entries that are about to be held in memory. It may throw. */
  constructor(policy: Policy, count: (entries: number) => void) {
    this.#policy = policy;
    this.#count = count;
  }

  /** Call this once, before the other methods. Yields after each user. */
  *index(users: readonly ReportUser[]): Generator<void, void> {
    for (const user of users.toSorted((a, b) => compareText(a.name, b.name) || a.period.fromMs - b.period.fromMs)) {
      const { name, kind, period, logins, groups } = user;
      this.#count(ENTRIES_PER_USER + groups.length);
      const position = this.#users.push(user) - 1;
      this.#people.push({ name, kind, period, ownAccounts: [...new Set([...logins, name])] });
      const { principals, beforeSignOn } = this.resolve(user);
      for (const key of listSubjectKeys(principals)) this.#bySubject.getOrInsertComputed(key, () => []).push(position);
      for (const key of beforeSignOn ? listSubjectKeys(beforeSignOn) : [])
        this.#beforeSignOn.getOrInsertComputed(key, () => []).push(position);
      yield;
    }
  }

  resolve({ name, groups, groupsAfterSignOn, needsMfaToLogIn }: ReportUser): UserWithGroups {
    return {
      principals: resolvePrincipals(this.#policy, name, groupsAfterSignOn ?? groups),
      beforeSignOn: groupsAfterSignOn && resolvePrincipals(this.#policy, name, groups),
      needsMfaToLogIn,
    };
  }

  hasAny({ subjects }: Rule): boolean {
    return subjects.map(subjectKey).some((key) => this.#bySubject.has(key) || this.#beforeSignOn.has(key));
  }

  /** Divides the users whom an allow rule matches, now or after they sign on again, by the rules that match them. */
  *classify(allowing: Rule, restricting: readonly Rule[]): Generator<void, readonly UserClass[]> {
    const [own, key] = [describeSubjects(allowing), restricting.map(describeSubjects).join('\n\n')];
    const known = this.#classes.get(own);
    if (known?.key === key) return known.classes;
    const rules = [allowing, ...restricting].map((rule) => ({
      after: findLists(this.#bySubject, rule),
      before: findLists(this.#beforeSignOn, rule),
    }));
    const byMatches = new Map<string, { readonly example: ReportUser; readonly positions: number[] }>();
    for (const position of mergePositions(rules.slice(0, 1).flatMap(({ after, before }) => [...after, ...before]))) {
      const example = this.#users[position];
      if (example === undefined) continue;
      const includes = (list: Positions): boolean => hasPosition(list, position);
      let matches = example.needsMfaToLogIn ? 'm' : '';
      for (const [index, { after, before }] of rules.entries()) {
        const isAfter = after.some(includes);
        const isBefore = example.groupsAfterSignOn === undefined ? isAfter : before.some(includes);
        if (isAfter || isBefore) matches += ` ${index}${isAfter ? 'a' : ''}${isBefore ? 'b' : ''}`;
      }
      byMatches.getOrInsertComputed(matches, () => ({ example, positions: [] })).positions.push(position);
      yield;
    }
    const classes = [...byMatches.values()];
    if (known === undefined) this.#count(classes.reduce((sum, { positions }) => sum + positions.length, 0));
    this.#classes.set(own, { key, classes });
    return classes;
  }

  /** Returns those of a rule's users who existed in a period. Equal lists are the same object. */
  list(rule: Rule, candidates: Positions, period: Period): RowUsers {
    const hasOwnAccounts = listRuleAccounts(rule).includes(OWN_NAME);
    const lists = this.#listsByPositions.getOrInsertComputed(candidates, () => new Map<string, MemberList>());
    return lists.getOrInsertComputed(`${hasOwnAccounts} ${period.fromMs} ${period.untilMs}`, () => {
      const positions = candidates.filter((position) => overlaps(this.#people[position]?.period ?? period, period));
      const key = `${hasOwnAccounts} ${describeRuns(positions)} ${describeSubjects(rule)}`;
      return this.#listsByContent.getOrInsertComputed(key, () => this.#createList(rule, positions, hasOwnAccounts));
    });
  }

  #createList({ subjects }: Rule, positions: Positions, hasOwnAccounts: boolean): MemberList {
    this.#count(2 * positions.length);
    const named = subjects.map(subjectKey).map((key) => ({ key, members: this.#bySubject.get(key) ?? [] }));
    const shared = new Map<string, readonly string[]>();
    const list = new MemberList(hasOwnAccounts);
    for (const position of positions) {
      const via = named.filter(({ members }) => hasPosition(members, position)).map(({ key }) => key);
      const person = this.#people[position];
      if (person !== undefined) list.add(person, shared.getOrInsert(via.join('\n'), via));
    }
    return list;
  }
}

class MemberList implements RowUsers {
  readonly #hasOwnAccounts: boolean;
  readonly #people: Person[] = [];
  readonly #via: RowUser['via'][] = [];

  constructor(hasOwnAccounts: boolean) {
    this.#hasOwnAccounts = hasOwnAccounts;
  }

  get length(): number {
    return this.#people.length;
  }

  /** Extends the last entry if only the period differs. Equal values of `via` must be the same object. */
  add(person: Person, via: RowUser['via']): void {
    const last = this.#people.at(-1);
    const isContinued =
      last?.period.untilMs === person.period.fromMs &&
      last.name === person.name &&
      last.kind === person.kind &&
      this.#via.at(-1) === via &&
      (!this.#hasOwnAccounts || last.ownAccounts.join('\n') === person.ownAccounts.join('\n'));
    if (isContinued) {
      this.#people[this.length - 1] = { ...last, period: { ...last.period, untilMs: person.period.untilMs } };
      return;
    }
    this.#people.push(person);
    this.#via.push(via);
  }

  slice(start = 0, end?: number): RowUser[] {
    return this.#people.slice(start, end).map(({ name, kind, period, ownAccounts }, index) => {
      const via = this.#via[start + index] ?? [];
      return { name, kind, period, via, ownAccounts: this.#hasOwnAccounts ? ownAccounts : [] };
    });
  }
}

/** Returns the only list itself, so that what is cached for it is found again. */
export function mergePositions(lists: readonly Positions[]): Positions {
  return lists.length === 1 ? (lists[0] ?? []) : [...new Set(lists.flat())].sort((a, b) => a - b);
}

function findLists(bySubject: ReadonlyMap<string, Positions>, { subjects }: Rule): readonly Positions[] {
  return subjects.map((subject) => bySubject.get(subjectKey(subject))).filter((list) => list !== undefined);
}

function describeSubjects({ subjects }: Rule): string {
  return subjects.map(subjectKey).join('\n');
}

function hasPosition(list: Positions, position: number): boolean {
  let [low, high] = [0, list.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((list[middle] ?? 0) < position) low = middle + 1;
    else high = middle;
  }
  return list[low] === position;
}

/** Builds a compact key for a list by run-length encoding. */
function describeRuns(positions: Positions): string {
  let text = '';
  let last = -2;
  for (const position of positions) {
    if (position !== last + 1) text += `${last},${position}-`;
    last = position;
  }
  return `${text}${last}`;
}
