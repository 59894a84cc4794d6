/**
 * Lists who can reach what. Hosts are grouped by the rules that match them, and so are users. `evaluatePolicy` runs per
 * pair of groups, so the cost does not grow with the number of users times the number of hosts.
 */
import type { Rule } from '../rules/types.ts';
import { listRuleAccounts } from './members.ts';
import { intersectPeriods, joinPeriods, periodKey } from './periods.ts';
import { RuleMembers, mergePositions } from './rule-members.ts';
import type { Positions } from './rule-members.ts';
import { TargetGrouper } from './targets.ts';
import type { TargetGroup, TimedRule } from './targets.ts';
import { findTerms } from './terms.ts';
import type { Terms } from './terms.ts';
import type { ReportFilter, ReportRow, ReportState, RowTarget, RowUsers } from './types.ts';

interface OpenRow {
  readonly source: TimedRule;
  readonly terms: Terms;
  readonly users: RowUsers;
  readonly targets: (readonly RowTarget[])[];
}

/** What a row takes besides its lists, in entries of a list. */
export const ENTRIES_PER_ROW = 60;

/**
 * Returns the rows for one policy, in no particular order. It yields after each small step, so that the caller can let
 * other work run.
 *
 * @param count Receives the number of list entries that each step holds in memory. It may throw to end the work.
 */
export function* listAccess(
  state: ReportState,
  filter: ReportFilter,
  count: (entries: number) => void = () => undefined,
): Generator<void, readonly ReportRow[]> {
  const members = new RuleMembers(state.policy, count);
  yield* members.index(state.users);
  const grouper = new TargetGrouper(state, filter, (rule) => members.hasAny(rule));
  for (const site of state.sites) yield count(grouper.add(site));
  const rows: ReportRow[] = [];
  for (const groups of Map.groupBy(grouper.groups, ({ allowing }) => identifySource(allowing.source)).values()) {
    const open = new Map<RowUsers, Map<string, OpenRow>>();
    // Rows that sort alike keep this order, and registries of different releases may serve pages of one report.
    const found: OpenRow[] = [];
    for (const group of groups) {
      const { source } = group.allowing;
      const byPeriod = [...Map.groupBy(group.targets, ({ period }) => periodKey(period)).values()];
      for (const { terms, positions } of yield* groupUsers(group, members)) {
        for (const targets of byPeriod) {
          const period = intersectPeriods(terms.period, targets[0]?.period ?? terms.period);
          const users = members.list(source.rule, positions, period);
          if (users.length === 0) continue;
          const byTerms = open.getOrInsertComputed(users, () => new Map<string, OpenRow>());
          const row = byTerms.getOrInsert(describeTerms(terms), { source, terms, users, targets: [] });
          const isNew = row.targets.push(targets) === 1;
          if (isNew) found.push(row);
          yield count(targets.length + (isNew ? ENTRIES_PER_ROW : 0));
        }
      }
    }
    for (const row of found) yield void rows.push(closeRow(row));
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
): Generator<void, readonly { readonly terms: Terms; readonly positions: Positions }[]> {
  const restricting = group.restricting.map(({ source }) => source.rule);
  const byTerms = new Map<string, { readonly terms: Terms; readonly lists: Positions[] }>();
  for (const { example, positions } of yield* members.classify(group.allowing.source.rule, restricting)) {
    for (const terms of findTerms(group, members.resolve(example)))
      byTerms.getOrInsert(describeTerms(terms), { terms, lists: [] }).lists.push(positions);
    yield;
  }
  return [...byTerms.values()].map(({ terms, lists }) => ({ terms, positions: mergePositions(lists) }));
}

function describeTerms({ period, key }: Terms): string {
  return `${periodKey(period)} ${key}`;
}

function closeRow({ source: { rule, request }, terms, users, targets }: OpenRow): ReportRow {
  const { period, ports, conditions, exceptions, app } = terms;
  return {
    kind: rule.requestable === undefined ? (rule.untilMs === undefined ? 'standing' : 'temporary') : 'requestable',
    period,
    rule,
    request,
    ...(app === undefined ? { accounts: listRuleAccounts(rule) } : { accounts: [], app }),
    ports,
    conditions,
    exceptions,
    users,
    targets: joinPeriods(targets.flat().sort(compareTargets), (a, b) => a.leaf === b.leaf && a.host === b.host),
  };
}

function compareTargets(a: RowTarget, b: RowTarget): number {
  if (a.leaf !== b.leaf) return a.leaf < b.leaf ? -1 : 1;
  if (a.host !== b.host) return a.host < b.host ? -1 : 1;
  return a.period.fromMs - b.period.fromMs;
}
