/**
 * Lists who can reach what. Hosts are grouped by the rules that match them, and so are users. `evaluatePolicy` runs per
 * pair of groups, so the cost does not grow with the number of users times the number of hosts.
 */
import type { Rule } from '../rules/types.ts';
import { listRuleAccounts, RuleMembers, toRowUser } from './members.ts';
import type { IndexedUser } from './members.ts';
import { intersectPeriods, joinPeriods, overlaps, periodKey } from './periods.ts';
import { TargetGrouper } from './targets.ts';
import type { TargetGroup, TimedRule } from './targets.ts';
import { appliesTo, findTerms } from './terms.ts';
import type { Terms } from './terms.ts';
import type { ReportFilter, ReportRow, ReportState, RowTarget } from './types.ts';

/** Maximum number of users and targets in all rows together, which bounds memory. */
const MAX_REPORT_ENTRIES = 5_000_000;

export class AccessReportTooLargeError extends Error {}

interface OpenRow {
  readonly source: TimedRule;
  readonly terms: Terms;
  readonly users: readonly IndexedUser[];
  readonly targets: (readonly RowTarget[])[];
}

/**
 * Returns the rows for one policy, in no particular order. It yields after each small step, so that the caller can let
 * other work run. Throws an AccessReportTooLargeError.
 */
export function* listAccess(state: ReportState, filter: ReportFilter): Generator<void, readonly ReportRow[]> {
  let entries = 0;
  const count = (added: number): void => {
    entries += added;
    if (entries > MAX_REPORT_ENTRIES) throw new AccessReportTooLargeError();
  };
  const members = new RuleMembers(state.policy, state.users);
  const grouper = new TargetGrouper(state, filter, (rule) => members.hasAny(rule));
  for (const site of state.sites) yield count(grouper.add(site));
  const rows: ReportRow[] = [];
  for (const groups of Map.groupBy(grouper.groups, ({ allowing }) => identifySource(allowing.source)).values()) {
    const open = new Map<string, OpenRow>();
    for (const group of groups) {
      const byPeriod = [...Map.groupBy(group.targets, ({ period }) => periodKey(period)).values()];
      for (const { terms, users } of yield* groupUsers(group, members)) {
        for (const targets of byPeriod)
          yield count(addToRow(open, { source: group.allowing.source, terms, users }, targets));
      }
    }
    for (const row of open.values()) yield void rows.push(closeRow(row));
  }
  return rows;
}

/**
 * Returns the key by which rules are grouped into rows. A request for several sites creates one rule per site. Those
 * rules differ only in their targets, so they get the same key.
 */
function identifySource({ rule, request }: TimedRule): Rule | string {
  return request === undefined ? rule : `${request.id} ${request.rule} ${rule.untilMs}`;
}

/** Groups the users of the allow rule by the terms of their access: period, ports, conditions and exceptions. */
function* groupUsers(
  group: TargetGroup,
  members: RuleMembers,
): Generator<void, readonly Pick<OpenRow, 'terms' | 'users'>[]> {
  const rules = [group.allowing, ...group.restricting].map(({ source }) => source.rule);
  const sets = rules.map((rule) => members.of(rule));
  const decided = new Map<string, readonly IndexedUser[][]>();
  const byTerms = new Map<string, { readonly terms: Terms; readonly users: IndexedUser[] }>();
  const findUsers = (terms: Terms): IndexedUser[] => {
    const key = `${periodKey(terms.period)} ${terms.key}`;
    return byTerms.getOrInsertComputed(key, () => ({ terms, users: [] })).users;
  };
  for (const member of members.of(group.allowing.source.rule)) {
    const key = describeMatches(member, rules, sets);
    let lists = decided.get(key);
    if (lists === undefined) {
      lists = findTerms(group, member).map(findUsers);
      yield void decided.set(key, lists);
    }
    for (const list of lists) list.push(member);
  }
  return [...byTerms.values()];
}

/** Returns a cache key that is the same for all users whom the rules treat identically. */
function describeMatches(
  member: IndexedUser,
  rules: readonly Rule[],
  sets: readonly ReadonlySet<IndexedUser>[],
): string {
  const { principals, beforeSignOn, needsMfaToLogIn } = member;
  let key = needsMfaToLogIn ? 'm' : '';
  for (let index = 0; index < rules.length; index += 1) {
    const rule = rules[index];
    if (rule === undefined || sets[index]?.has(member) !== true) continue;
    key += ` ${index}`;
    if (beforeSignOn !== undefined) key += `${appliesTo(rule, principals)}${appliesTo(rule, beforeSignOn)}`;
  }
  return key;
}

/**
 * Adds targets that share a period to the row for the users who existed in that period. Returns the number of users and
 * targets added.
 */
function addToRow(
  rows: Map<string, OpenRow>,
  { source, terms, users: candidates }: Omit<OpenRow, 'targets'>,
  targets: readonly RowTarget[],
): number {
  const period = intersectPeriods(terms.period, targets[0]?.period ?? terms.period);
  const users = candidates.filter(({ user }) => overlaps(user.period, period));
  if (users.length === 0) return 0;
  const key = `${periodKey(terms.period)} ${terms.key} ${describeRuns(users)}`;
  const row = rows.get(key);
  if (row === undefined) rows.set(key, { source, terms, users, targets: [targets] });
  else row.targets.push(targets);
  return targets.length + (row === undefined ? users.length : 0);
}

/** Builds a compact key for a sorted list of users by run-length encoding their indexes. */
function describeRuns(users: readonly IndexedUser[]): string {
  let text = '';
  let last = -2;
  for (const { index } of users) {
    if (index !== last + 1) text += `${last},${index}-`;
    last = index;
  }
  return `${text}${last}`;
}

function closeRow({ source: { rule, request }, terms, users, targets }: OpenRow): ReportRow {
  const { period, ports, conditions, exceptions, app } = terms;
  const listed = users.map((member) => toRowUser(member, rule));
  return {
    kind: rule.requestable === undefined ? (rule.untilMs === undefined ? 'standing' : 'temporary') : 'requestable',
    period,
    rule,
    request,
    ...(app === undefined ? { accounts: listRuleAccounts(rule) } : { accounts: [], app }),
    ports,
    conditions,
    exceptions,
    users: joinPeriods(
      listed,
      (a, b) => JSON.stringify({ ...a, period: undefined }) === JSON.stringify({ ...b, period: undefined }),
    ),
    targets: joinPeriods(targets.flat().sort(compareTargets), (a, b) => a.leaf === b.leaf && a.host === b.host),
  };
}

function compareTargets(a: RowTarget, b: RowTarget): number {
  if (a.leaf !== b.leaf) return a.leaf < b.leaf ? -1 : 1;
  if (a.host !== b.host) return a.host < b.host ? -1 : 1;
  return a.period.fromMs - b.period.fromMs;
}
