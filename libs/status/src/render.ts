import { styleText } from 'node:util';
import { printable } from '@xylem/base';
import type { Cell, CellState, LeafRows, Matrix, ProxyColumn } from './matrix.ts';

export interface RenderOptions {
  /** Colours and bold. */
  readonly color: boolean;
}

/** Users are told only of leaf clusters in which the policy gives them a node. */
export const NO_LEAVES = 'no leaf cluster is there for you: no agent has joined, or the policy gives you no node';

const COLUMN_GAP = '  ';
const INDENT = '  ';

const STYLES: Readonly<Record<CellState, Parameters<typeof styleText>[0]>> = {
  claimed: 'green',
  provisional: 'yellow',
  standby: 'cyan',
  draining: 'yellow',
  seeking: 'yellow',
  backoff: 'red',
  gone: 'dim',
  unknown: 'dim',
};

const LABELS: Readonly<Record<CellState, string>> = {
  claimed: 'claimed',
  provisional: 'provisional',
  standby: 'standby',
  draining: 'draining',
  seeking: 'seeking',
  backoff: 'backoff',
  gone: 'gone',
  unknown: '-',
};

/** The matrix as lines for a terminal: a heading, one row per agent, then what is missing and why. */
export function renderMatrix(matrix: Matrix, options: RenderOptions): string[] {
  const paint = (style: Parameters<typeof styleText>[0], text: string): string => {
    return options.color ? styleText(style, text, { validateStream: false }) : text;
  };
  const names = matrix.leaves.flatMap(({ leaf, agents }) => [leaf, ...agents.map(({ agent }) => INDENT + agent)]);
  const nameWidth = Math.max(0, ...names.map((name) => printable(name).length));
  const widths = matrix.proxies.map((column, index) => {
    const cells = matrix.leaves.flatMap(({ agents }) => agents.map((row) => label(row.cells[index]).length));
    return Math.max(heading(column).length, ...cells);
  });
  const line = (
    name: string,
    cells: readonly { readonly text: string; readonly style: Parameters<typeof styleText>[0] }[],
  ): string => {
    const painted = cells.map(
      ({ text, style }, index) => paint(style, text) + ' '.repeat((widths[index] ?? 0) - text.length),
    );
    return [printable(name).padEnd(nameWidth), ...painted].join(COLUMN_GAP).trimEnd();
  };
  return [
    line(
      '',
      matrix.proxies.map((column) => ({ text: heading(column), style: column.silence === '' ? 'bold' : 'red' })),
    ),
    ...matrix.leaves.flatMap(({ leaf, agents }) => [
      paint('bold', printable(leaf)),
      ...agents.map((row) =>
        line(
          INDENT + row.agent,
          row.cells.map((cell) => ({ text: label(cell), style: STYLES[cell.state] })),
        ),
      ),
    ]),
    '',
    ...notes(matrix).map(({ text, good }) => paint(good ? 'green' : 'yellow', text)),
  ];
}

function heading(column: ProxyColumn): string {
  return printable(column.proxy) + (column.draining ? ' (draining)' : column.silence === '' ? '' : ' (silent)');
}

function label(cell: Cell | undefined): string {
  if (cell === undefined) return LABELS.unknown;
  const via = cell.via === '' ? '' : ` via ${printable(cell.via)}`;
  const open = cell.openConnections === 0 ? '' : ` +${cell.openConnections}`;
  return LABELS[cell.state] + via + open;
}

/** One line each for everything that keeps the matrix from being complete, or the one line that it is. */
function notes(matrix: Matrix): { readonly text: string; readonly good: boolean }[] {
  const problems = [
    ...(matrix.registryConnected ? [] : [`${printable(matrix.answeredBy)} has no registry: membership may be old`]),
    ...matrix.proxies
      .filter(({ silence }) => silence !== '')
      .map(({ proxy, silence }) => `${printable(proxy)}: ${printable(silence)}`),
    ...(matrix.leaves.length + matrix.absences.length === 0 ? [NO_LEAVES] : []),
    ...matrix.leaves.flatMap((leaf) =>
      leaf.unclaimed.map((proxy) => `${printable(leaf.leaf)} does not hold ${explainUnclaimed(leaf, proxy)}`),
    ),
    ...matrix.absences.map(({ leaf, agent, text }) =>
      printable(`${agent === '' ? leaf : `${leaf}/${agent}`}: ${text}`),
    ),
    ...matrix.conflicts.map(({ node, leaf, text }) => printable(`${node}.${leaf}: ${text}`)),
  ];
  if (problems.length > 0) return problems.map((text) => ({ text, good: false }));
  return [{ text: `every live root proxy is claimed by every leaf cluster`, good: true }];
}

/** Why no agent of a leaf cluster holds a root proxy: `p2: a1 refused, next dial in 2 s`. */
export function explainUnclaimed({ agents }: LeafRows, proxy: string): string {
  const views = agents.flatMap(({ cells }) => cells.filter((cell) => cell.proxy === proxy));
  const reasons = views.map(({ agent, state, why }) => {
    return `${printable(agent)} ${why === '' ? (state === 'unknown' ? 'has not heard of it' : `is ${state}`) : printable(why)}`;
  });
  return `${printable(proxy)}: ${reasons.join('; ')}`;
}

/** 12 ms, 3.4 s, 5 min, 7 h, 2 d */
export function duration(ms: number): string {
  if (ms < 1_000) return `${Math.max(0, Math.round(ms))} ms`;
  if (ms < 10_000) return `${(ms / 1_000).toFixed(1)} s`;
  if (ms < 120_000) return `${Math.round(ms / 1_000)} s`;
  if (ms < 2 * 3_600_000) return `${Math.round(ms / 60_000)} min`;
  if (ms < 48 * 3_600_000) return `${Math.round(ms / 3_600_000)} h`;
  return `${Math.round(ms / 86_400_000)} d`;
}

/** Columns as wide as their widest cell, two spaces between; trailing spaces removed. Cells must be printable text. */
export function table(rows: readonly (readonly string[])[]): string[] {
  const widths: number[] = [];
  for (const row of rows) {
    for (const [column, cell] of row.entries()) widths[column] = Math.max(widths[column] ?? 0, cell.length);
  }
  return rows.map((row) =>
    row
      .map((cell, column) => cell.padEnd(widths[column] ?? 0))
      .join('  ')
      .trimEnd(),
  );
}
