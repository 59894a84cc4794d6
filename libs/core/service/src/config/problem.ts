import { findClosestNames } from '@xylem/base/closest-names';
import { compareText, escapeUnprintable } from '@xylem/base';

/** A configuration error. All problems are reported together. */
export interface ConfigProblem {
  /** Dotted key, e.g. `tunnel.listen`, or the unknown name as it was written. */
  readonly key: string;
  /**
   * Where the value came from, e.g. `root.yaml:12`, `XYLEM_TUNNEL_LISTEN`, `--tunnel-listen`; empty for a missing key.
   */
  readonly source: string;
  /** A one-line description of the problem and its remedy. */
  readonly detail: string;
}

/** Formats problems for stderr: a heading, then one line per problem, sorted by key. */
export function formatProblems(service: string, problems: readonly ConfigProblem[]): string {
  const sorted = problems.toSorted((a, b) => compareText(a.key, b.key) || compareText(a.source, b.source));
  const width = Math.max(...sorted.map((problem) => problem.key.length));
  const heading = `${service}: ${sorted.length} ${sorted.length === 1 ? 'problem' : 'problems'} in the configuration`;
  const lines = sorted.map(({ key, source, detail }) => {
    return `  ${escapeUnprintable(key).padEnd(width)}  ${escapeUnprintable(detail)}${source === '' ? '' : ` (${escapeUnprintable(source)})`}`;
  });
  return [heading, ...lines, `Try: ${service} --help`, ''].join('\n');
}

/** Returns the candidate closest to a misspelt name, or undefined if none is close. */
export function findClosestName(name: string, candidates: readonly string[]): string | undefined {
  return findClosestNames(name, candidates, Math.max(1, Math.floor(name.length / 3)))[0];
}
