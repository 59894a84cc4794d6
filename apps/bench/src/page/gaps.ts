/** Renders the results of the `paths` benchmark. Each table is a setting, and each row has Xylem's column and its peer's. */
import { formatFigure, medianOf } from '../report.ts';
import type { BenchResult } from '../report.ts';
import { drawTable } from './tables.ts';

/** The name of Xylem's column, by how the task ended. */
export const GAP_COLUMNS = { done: 'Xylem', over: 'Xylem, stopped', failed: 'Xylem, failed' } as const;
export const GROWTH_TABLE = 'growth to size';

/** Renders one table, with the largest gap first. Rows that have no gap because a side failed come before all others. */
export function renderGaps({ tables }: BenchResult, rowsPerSetting = Infinity): string {
  const byGap = (left: { gap: number }, right: { gap: number }): number => right.gap - left.gap || 0;
  const rows = Object.entries(tables).flatMap(([setting, table]) =>
    Object.entries(table)
      .map(([task, cells]) => describeRow(task, setting, cells))
      .toSorted(byGap)
      .slice(0, rowsPerSetting),
  );
  const heading = ['Task', 'Setting', 'Gap', 'Xylem, ms', 'Peer, ms', 'Peer or baseline'];
  return drawTable([heading, ...rows.toSorted(byGap).map(({ line }) => line)]);
}

function describeRow(task: string, setting: string, cells: BenchResult['tables'][string][string]) {
  const { [GAP_COLUMNS.done]: done, [GAP_COLUMNS.over]: over, [GAP_COLUMNS.failed]: _failed, ...others } = cells;
  const [[peer, samples] = []] = Object.entries(others);
  const [own, other] = [done ?? over, samples].map((values) => values && medianOf(values));
  const gap = own === undefined || other === undefined ? Infinity : own / other;
  const format = (value: number | undefined, prefix = ''): string =>
    value === undefined ? 'failed' : `${prefix}${formatFigure(value)}`;
  const prefix = over === undefined ? '' : 'over ';
  const figures = [Number.isFinite(gap) ? format(gap, prefix) : '', format(own, prefix), format(other)];
  return { gap, line: [task, setting, ...figures, peer ?? ''] };
}
