import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { cpus, release, totalmem, type as system } from 'node:os';
import { join } from 'node:path';

/** All samples from one benchmark run, as stored in the results directory. */
export interface Result {
  readonly bench: string;
  readonly command: string;
  readonly date: string;
  readonly machine: string;
  /** Sentences that describe the method. */
  readonly about: string[];
  /** Version of each tool that was measured, or null if it was not installed. */
  readonly versions: Record<string, string | null>;
  /** Samples indexed by table, row and column, with one sample per round. */
  readonly tables: Record<string, Record<string, Record<string, number[]>>>;
}

const GIB = 1_073_741_824;
/** Baseline columns for comparison, in order of preference. */
const BASELINES = ['ssh', 'relay'];

export class Report {
  readonly result: Result;

  constructor(bench: string, args: readonly string[]) {
    const [core] = cpus();
    const machine = `${cpus().length} cores ${core?.model.trim()}, ${Math.round(totalmem() / GIB)} GiB, ${system()} ${release()}`;
    const command = ['npm run bench --', bench, ...args].join(' ');
    const date = new Date().toISOString().slice(0, 10);
    this.result = {
      bench,
      command,
      date,
      machine: `${machine}, Node ${process.version}`,
      about: [],
      versions: {},
      tables: {},
    };
  }

  about(...sentences: readonly string[]): void {
    this.result.about.push(...sentences);
  }

  version(name: string, version: string | undefined): void {
    this.result.versions[name] = version ?? null;
    console.error(`${name}: ${version ?? 'is not on this machine and takes no part'}`);
  }

  record(table: string, row: string, column: string, value: number): void {
    const rows = (this.result.tables[table] ??= {});
    ((rows[row] ??= {})[column] ??= []).push(value);
    console.error(`${column}: ${row}: ${readable(value)}`);
  }

  save(folder: string): void {
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, `${this.result.bench}.json`), `${JSON.stringify(this.result, undefined, 2)}\n`);
  }
}

export function loadResult(folder: string, bench: string): Result | undefined {
  try {
    // Written by `save`.
    return JSON.parse(readFileSync(join(folder, `${bench}.json`), 'utf8')) as Result;
  } catch {
    return undefined;
  }
}

/** Renders the results as tables, merging tables that have the same name. */
export function renderTables(results: readonly Result[]): string {
  const titles = new Set(results.flatMap(({ tables }) => Object.keys(tables)));
  const sections = [...titles].map((title) => {
    const found = results.flatMap(({ tables }) => Object.entries(tables[title] ?? {}));
    // Group rows by unit, which is the text before the comma in `MB/s, 1 connection up`.
    const rows = [...Map.groupBy(found, ([row]) => row.split(',')[0]).values()].flat();
    const columns = [...new Set(rows.flatMap(([, cells]) => Object.keys(cells)))];
    const baseline = BASELINES.find((name) => columns.includes(name));
    const note = baseline === undefined ? [] : [`In brackets: the ratio to ${baseline}.`, ''];
    const lines = rows.map(([row, cells]) => [row, ...columns.map((column) => cell(cells, column, baseline))]);
    return [`## ${title}`, '', ...note, ...drawTable([['', ...columns], ...lines])].join('\n');
  });
  return sections.join('\n\n');
}

/** Renders docs/reference/performance.md. The page names each bench without a result. */
export function renderPage(benches: readonly string[], results: readonly Result[]): string {
  const sources = benches.map((name) => {
    const result = results.find(({ bench }) => bench === name);
    return result === undefined ? `\`npm run bench -- ${name}\`\n\n- Not measured yet.` : renderSource(result);
  });
  const tables = results.length === 0 ? [] : [renderTables(results)];
  return `${[INTRODUCTION, ...tables, '## How to repeat it', ...sources].join('\n\n')}\n`;
}

const INTRODUCTION = `# Performance

\`npm run bench -- report\` writes this page from the last results of the commands at its end.

User, server, client and node are processes of one machine. For Xylem the server is a root proxy and the client a leaf agent. Other
tunnels took turns with Xylem in the same run: compare columns, not figures of two machines.`;

function renderSource({ command, date, machine, about, versions }: Result): string {
  const there = Object.entries(versions).flatMap(([name, version]) => (version === null ? [] : [`${name} ${version}`]));
  const missing = Object.keys(versions).filter((name) => versions[name] === null);
  const facts = [`${date}; ${machine}.`];
  if (there.length > 0) facts.push(`Versions: ${there.join(', ')}.`);
  if (missing.length > 0) facts.push(`Not measured, because their programs were missing: ${missing.join(', ')}.`);
  return [`\`${command}\``, '', ...[...facts, ...about].map((sentence) => `- ${sentence}`)].join('\n');
}

function cell(
  cells: Readonly<Record<string, readonly number[]>>,
  column: string,
  baseline: string | undefined,
): string {
  const samples = cells[column];
  if (samples === undefined) return '';
  const compared = baseline === undefined || baseline === column ? undefined : cells[baseline];
  const ratio = compared === undefined ? '' : ` (${(median(samples) / median(compared)).toFixed(2)})`;
  return readable(median(samples)) + ratio;
}

/** Renders a Markdown table with the same column padding that the formatter uses. */
function drawTable(lines: readonly (readonly string[])[]): readonly string[] {
  const widths = (lines[0] ?? []).map((_, column) => Math.max(3, ...lines.map((line) => line[column]?.length ?? 0)));
  const drawn = lines.map((line) => `| ${line.map((text, column) => text.padEnd(widths[column] ?? 0)).join(' | ')} |`);
  return [drawn[0] ?? '', `| ${widths.map((width) => '-'.repeat(width)).join(' | ')} |`, ...drawn.slice(1)];
}

function median(values: readonly number[]): number {
  return quantile(values, 0.5);
}

/** Returns the value below which the fraction `share` of the values falls. */
export function quantile(values: readonly number[], share: number): number {
  const sorted = values.toSorted((left, right) => left - right);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? Number.NaN;
}

function readable(value: number): string {
  return value >= 100 ? value.toFixed(0) : String(Number(value.toPrecision(2)));
}
