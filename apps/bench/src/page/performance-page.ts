/** Renders docs/reference/performance.md. */
import { TAILSCALE_TABLE, TUNNEL_CATALOG, TUNNEL_PATHS } from '../catalog.ts';
import { formatFigure, medianOf } from '../report.ts';
import type { BenchResult } from '../report.ts';
import { MAX_STEAL_PERCENT } from '../steal.ts';
import { HEADLINES, TIE_FACTOR, compareRows, isHigherBetter, listLosses } from './comparisons.ts';
import { renderGaps } from './gaps.ts';
import { collectRows, drawTable, nameMachines, renderTables } from './tables.ts';

type Table = BenchResult['tables'][string];

const METHOD = `The user, the tunnel and the node all run on one machine, and the tunnels take turns in the same run. Compare them with
each other, not with figures from another run: the speed of the same virtual machine can vary twofold.
Where a measurement is repeated, the figure is the median. Xylem runs with its default
limits, and the other tunnels with their defaults except as listed here.

The *server* faces the internet, the *agent* runs next to the node, and the *client* runs next to the user. CPU time
(user and system) and memory are summed over these processes. Xylem's registry forwards no data, so it is left out. "Up" is from the user to the node.

The outage benchmark runs the whole fleet on one machine, so 10,000 agents need fast cores. On two 2 GHz Xeon cores, the
four processes that run them stall for longer than a root proxy waits for a PONG, and the agents lose their tunnels. Even
on faster cores, the shared CPU sets the time of the recovery, and the agents use more of it than the root proxies. For a
root proxy whose agents have CPUs of their own, see the reconnect storm.`;

/** The page shows the tables of these benchmarks, and lists the remaining ones by name. */
const SHOWN = new Set([
  'paths',
  'throughput',
  'latency',
  'distance',
  'tailscale',
  'ssh',
  'regions',
  'web',
  'start',
  'fleet',
  'outage',
  'overload-400',
  'overload-1200',
  'registry-1000',
  'registry-10000',
  'registry-100000',
  'aged',
  'idle',
  'memory',
  'survive',
  'database',
  'recordings',
]);
/** The rows that are shown for every tunnel. */
const SHOWN_TUNNEL_ROWS = new Set<string>([
  ...HEADLINES.map(({ row }) => row),
  'MB/s, 1 connection up, after idle',
  'MB/s, 8 connections down, after idle',
  'ms per dial, warm, p50',
  'ms per dial at 40 ms RTT, warm',
  'connections per second',
  'ms per keystroke round trip, p50',
  'resident MiB, after start',
  'resident MiB, 60 s after the load',
]);
/** The README's rows about tunnels: the description, the path, the benchmark's row and the unit. */
const SUMMARY_ROWS = [
  ['Download through the CLI', 'client', 'MB/s, 1 connection down, after idle', 'MB/s'],
  ['The same, 40 ms away', 'client', 'MB/s at 40 ms RTT, 1 connection down, warm', 'MB/s'],
  ['Download from a public port', 'published', 'MB/s, 1 connection down, after idle', 'MB/s'],
  ['Open a connection through the CLI', 'client', 'ms per dial, after idle, p50', 'ms'],
  ['Memory of server and agent', 'published', 'resident MiB, after start', 'MiB'],
] as const;
/** The README's rows about web apps: the description, and the benchmark's row. */
const SUMMARY_PAGES = [
  ['Load a page of 200 pictures, 40 ms away', 'ms at 40 ms RTT: gallery, cold'],
  ['Load it again, uncached', 'ms at 40 ms RTT: gallery, after idle'],
] as const;
const WEB_RIVAL = 'nginx over ssh -R';
const WORST_ROWS = 6;

export function renderPage(results: readonly BenchResult[]): string {
  const shown = results.filter(({ bench }) => SHOWN.has(bench));
  const others = results.filter(({ bench }) => !SHOWN.has(bench));
  const tunnels = Object.entries(TUNNEL_CATALOG)
    .filter(([name]) => results.some(({ tables }) => isMeasured(tables, name)))
    .map(([name, { path, setup }]) => [name, TUNNEL_PATHS[path], setup]);
  const sections = [
    '# Performance',
    ...renderScores(results),
    '![Bar charts of throughput, CPU time, dial time and memory for every tunnel](../pictures/performance.svg)',
    '## Where Xylem loses',
    ...renderLosses(results),
    nameMachines(results, Object.values(TUNNEL_PATHS)),
    ...shown.filter(isPaths).flatMap(renderWorstPaths),
    renderTables(shown.filter((result) => !isPaths(result)).map(selectRows)),
    '## Method',
    METHOD,
    drawTable([['Column', 'Path', 'Setup'], ...tunnels]),
    ...[
      ...Map.groupBy(referToEarlierMethods(shown), ({ date, machine }) => `Measured on ${date} with ${machine}:`),
    ].flatMap(([where, runs]) => [where, runs.map(renderSource).join('\n')]),
    '## Reproducing the results',
    `\`npm run bench -- compare\` runs \`throughput\`, \`distance\` and \`latency\` with the tunnels that it finds in \`PATH\`.
\`npm run bench -- report\` then copies the new samples to \`apps/bench/results\` and generates this page from that
directory, so a benchmark that was not run again keeps its previous figures. A run with more than
${MAX_STEAL_PERCENT} % steal time is not saved.`,
    `\`npm run bench -- show NAME\` prints every saved figure of a benchmark with its method. It also covers these benchmarks, which are not on this page:`,
    others.map(({ bench, tables }) => `- \`${bench}\`: ${Object.keys(tables).join('; ')}`).join('\n'),
  ];
  return `${sections.join('\n\n')}\n`;
}

/** Renders all figures of one benchmark. */
export function renderResult(result: BenchResult): string {
  return `${renderFigures(result)}\n\nMeasured on ${result.date} with ${result.machine}:\n\n${renderSource(result)}`;
}

export function renderFigures(result: BenchResult): string {
  return isPaths(result) ? renderGaps(result) : renderTables([result]);
}

function isPaths({ bench }: BenchResult): boolean {
  return bench === 'paths';
}

function renderWorstPaths(result: BenchResult): readonly string[] {
  const rows = Object.values(result.tables).flatMap((table) => Object.keys(table));
  return [
    '## The slowest paths',
    `Each feature is timed through the CLI, the web UI, the API and the SSH gateway, beside what you would use without Xylem.
These are the ${WORST_ROWS} largest gaps in each setting. \`npm run bench -- show paths\` prints all ${rows.length} rows.`,
    renderGaps(result, WORST_ROWS),
    nameMachines([result], Object.keys(result.tables)),
  ];
}

/** Replaces the notes on the method that an earlier benchmark has too with that benchmark's name. */
function referToEarlierMethods(results: readonly BenchResult[]): readonly BenchResult[] {
  return results.map((result) => {
    const about = result.about.map((note) => {
      const first = results.find((each) => each.about.includes(note)) ?? result;
      const reference = `See also the method of \`${first.bench}\`.`;
      return first === result || note.length < 2 * reference.length ? note : reference;
    });
    return { ...result, about: [...new Set(about)] };
  });
}

function selectRows(result: BenchResult): BenchResult {
  const paths: readonly string[] = Object.values(TUNNEL_PATHS);
  const tables = Object.entries(result.tables)
    .filter(([title]) => !title.endsWith(', by process'))
    .map(([title, rows]) => {
      if (title === TAILSCALE_TABLE) return [title, relateToXylem(rows)] as const;
      const selected = Object.entries(rows).filter(([row]) => !paths.includes(title) || SHOWN_TUNNEL_ROWS.has(row));
      return [title, Object.fromEntries(selected)] as const;
    });
  return { ...result, tables: Object.fromEntries(tables) };
}

/** Divides each figure by that of `xylem forward`, whose own figures stand under "Through a client". */
function relateToXylem(rows: Table): Table {
  const related = Object.entries(rows).map(([row, { 'xylem-forward': xylem = [], ...others }]) => {
    const ratios = Object.entries(others).map(([name, samples]) => [
      `${name} ÷ xylem-forward`,
      [medianOf(samples) / medianOf(xylem)],
    ]);
    return [row, Object.fromEntries(ratios)];
  });
  return Object.fromEntries(related);
}

/** Renders the README's table, in which each figure stands beside that of the best other tool. */
export function renderSummary(results: readonly BenchResult[]): string {
  const toLine = (title: string, unit: string, xylem: number, other: number, rival: string): string[] => {
    const deficit = (xylem / other) ** (isHigherBetter(unit) ? -1 : 1);
    const verdict = deficit >= TIE_FACTOR ? 'behind' : deficit <= 1 / TIE_FACTOR ? 'ahead' : 'level';
    return [title, `${formatFigure(xylem)} ${unit}`, `${formatFigure(other)} ${unit} (${rival})`, verdict];
  };
  const pages = new Map(collectRows(results, 'Web apps'));
  return drawTable([
    ['Task', 'Xylem', 'Best other tool', 'Xylem is'],
    ...SUMMARY_PAGES.map(([title, row]) => {
      const { Xylem: xylem = [], [WEB_RIVAL]: other = [] } = pages.get(row) ?? {};
      return toLine(title, 'ms', medianOf(xylem), medianOf(other), WEB_RIVAL);
    }),
    ...SUMMARY_ROWS.flatMap(([title, path, row, unit]) => {
      const found = compareRows(results, TUNNEL_PATHS[path]).find((comparison) => comparison.row === row);
      return found === undefined ? [] : [toLine(title, unit, found.xylem.value, found.best.value, found.best.label)];
    }),
  ]);
}

function renderScores(results: readonly BenchResult[]): readonly string[] {
  const scores = Object.values(TUNNEL_PATHS).map((table) => {
    const deficits = compareRows(results, table).map(({ deficit }) => deficit);
    const ahead = deficits.filter((deficit) => deficit <= 1 / TIE_FACTOR).length;
    const behind = deficits.filter((deficit) => deficit >= TIE_FACTOR).length;
    return `- **${table}:** ahead in ${ahead} of ${deficits.length} measurements, tied in ${deficits.length - ahead - behind}, and behind in ${behind}.`;
  });
  const tie = Math.round((TIE_FACTOR - 1) * 100);
  return [
    `Xylem is measured on two paths: a published port, to which users connect directly, and \`xylem forward\`, which adds a
client on the user's machine. Each measurement compares Xylem with whichever other tunnel did best in it. A difference
below ${tie} % is a tie.`,
    scores.join('\n'),
  ];
}

function renderLosses(results: readonly BenchResult[]): readonly string[] {
  return Object.values(TUNNEL_PATHS).map((table) => {
    const losses = listLosses(compareRows(results, table));
    if (losses.length === 0) return `${table}: Xylem is not behind in any measurement.`;
    return drawTable([[table, 'Behind in', 'Largest gap', 'Xylem', 'Best other'], ...losses]);
  });
}

function isMeasured(tables: BenchResult['tables'], tunnel: string): boolean {
  const rows = Object.values(TUNNEL_PATHS).flatMap((table) => Object.values(tables[table] ?? {}));
  return rows.some((cells) => tunnel in cells);
}

function renderSource({ command, stealPercent, about, versions }: BenchResult): string {
  const installed = Object.entries(versions).flatMap(([name, version]) =>
    version === null || /^(?:xylem|ssh|frp)-/.test(name) ? [] : [`${name} ${version}`],
  );
  const missing = Object.keys(versions).filter((name) => versions[name] === null);
  const facts = stealPercent === undefined ? [] : [`Steal time: ${stealPercent} %.`];
  if (installed.length > 0) facts.push(`Versions: ${installed.join(', ')}.`);
  if (versions['xylem']?.endsWith('-dirty') === true)
    facts.push('That build had uncommitted changes, so no commit reproduces these figures exactly.');
  if (missing.length > 0) facts.push(`Not measured because they were not installed: ${missing.join(', ')}.`);
  return `- \`${command}\`: ${[...about, ...facts].join(' ')}`;
}
