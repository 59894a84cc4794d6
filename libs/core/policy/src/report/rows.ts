import { compareText } from '@xylem/base';
import { isSameList } from '../rules/memberships.ts';
import { ENTRIES_PER_ROW } from './list-access.ts';
import type { Period, ReportRow, RowTarget, RowUser } from './types.ts';

const KINDS: readonly ReportRow['kind'][] = ['standing', 'temporary', 'requestable', 'published', 'openid'];

/**
 * Sorts rows by kind, rule and time, and merges identical rows with adjacent periods, such as those split by an
 * unrelated policy change. Yields after each row, so that the caller can let other work run.
 */
export function* mergeReportRows(rows: readonly ReportRow[]): Generator<void, readonly ReportRow[]> {
  const sorted = rows.toSorted(
    (a, b) =>
      KINDS.indexOf(a.kind) - KINDS.indexOf(b.kind) ||
      compareText(a.request?.rule ?? a.rule.name, b.request?.rule ?? b.rule.name) ||
      a.period.fromMs - b.period.fromMs ||
      compareText(findFirstName(a), findFirstName(b)),
  );
  const merged: ReportRow[] = [];
  /** Positions in `merged`, by the end of the row's period and a summary of its content. */
  const ends = new Map<string, number>();
  for (const row of sorted) {
    const { period, users, targets, ...rest } = row;
    const content = JSON.stringify([rest, users.length, findFirstName(row), targets.length, targets[0]]);
    let index = ends.get(`${period.fromMs} ${content}`) ?? merged.length;
    const earlier = merged[index];
    if (earlier?.period.untilMs === period.fromMs && hasSameEntries(earlier, row))
      merged[index] = { ...earlier, period: { fromMs: earlier.period.fromMs, untilMs: period.untilMs } };
    else index = merged.push(row) - 1;
    yield void ends.set(`${period.untilMs} ${content}`, index);
  }
  return merged;
}

/** Returns the number of list entries that rows hold in memory. */
export function countRowEntries(rows: readonly ReportRow[]): number {
  const lists = new Set(rows.map(({ users }) => users));
  const users = lists.values().reduce((sum, { length }) => sum + 2 * length, 0);
  return rows.reduce((sum, { targets }) => sum + ENTRIES_PER_ROW + targets.length, users);
}

function findFirstName({ users }: ReportRow): string {
  return users.slice(0, 1)[0]?.name ?? '';
}

function hasSameEntries(a: ReportRow, b: ReportRow): boolean {
  const others = b.users.slice();
  const isSameUser = ({ name, kind, period, via, ownAccounts }: RowUser, index: number): boolean => {
    const other = others[index];
    if (other?.name !== name || other.kind !== kind || !isSamePeriod(other.period, period)) return false;
    return isSameList(other.via, via) && isSameList(other.ownAccounts, ownAccounts);
  };
  const isSameTarget = ({ leaf, host, period }: RowTarget, index: number): boolean => {
    const other = b.targets[index];
    return other?.leaf === leaf && other.host === host && isSamePeriod(other.period, period);
  };
  return a.users.slice().every(isSameUser) && a.targets.every(isSameTarget);
}

function isSamePeriod(a: Period, b: Period): boolean {
  return a.fromMs === b.fromMs && a.untilMs === b.untilMs;
}
