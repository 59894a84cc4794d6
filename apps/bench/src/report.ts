import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { cpus, release, totalmem, type as system } from 'node:os';
import { join } from 'node:path';
import { MAX_STEAL_PERCENT } from './steal.ts';

/** All samples from one benchmark run, as stored in the results directory. */
export interface BenchResult {
  readonly format: number;
  readonly bench: string;
  readonly command: string;
  readonly date: string;
  readonly machine: string;
  readonly stealPercent?: number;
  /** Sentences that describe the method. */
  readonly about: string[];
  /** Version of each tool that was measured, or null if it was not installed. */
  readonly versions: Record<string, string | null>;
  /** Samples indexed by table, row and column, with one sample per round. */
  readonly tables: Record<string, Record<string, Record<string, number[]>>>;
}

const GIB = 1_073_741_824;
/** Increase this when tables, rows or columns are renamed, so that older results are not mixed with newer ones. */
const RESULT_FORMAT = 2;

export class Report {
  readonly result: BenchResult;

  /** @param savedAs Distinguishes results of one benchmark that are published side by side. */
  constructor(bench: string, args: readonly string[], savedAs = bench) {
    const [core] = cpus();
    const machine = `${cpus().length} cores ${core?.model.trim()}, ${Math.round(totalmem() / GIB)} GiB, ${system()} ${release()}`;
    const command = ['npm run bench --', bench, ...args].join(' ');
    const date = new Date().toISOString().slice(0, 10);
    this.result = {
      format: RESULT_FORMAT,
      bench: savedAs,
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
    console.error(`${name}: ${version ?? 'not installed, skipping'}`);
  }

  record(table: string, row: string, column: string, value: number): void {
    const rows = (this.result.tables[table] ??= {});
    ((rows[row] ??= {})[column] ??= []).push(Number(value.toPrecision(4)));
    console.error(`${column}: ${row}: ${formatFigure(value)}`);
  }

  /** Saves the result, or returns the reason why it cannot be trusted. */
  save(directory: string, stealPercent: number): string | undefined {
    const percent = stealPercent.toFixed(1);
    if (stealPercent > MAX_STEAL_PERCENT)
      return `${this.result.bench} was not saved: ${percent} % of its CPU time was steal time, and the limit is ${MAX_STEAL_PERCENT} %; run it again when this virtual machine's host is less busy`;
    saveResult(directory, { ...this.result, stealPercent: Number(percent) });
    return undefined;
  }
}

/** Returns the saved result of a benchmark, or undefined if there is none. */
export function loadResult(directory: string, bench: string): BenchResult | undefined {
  const path = join(directory, `${bench}.json`);
  if (!existsSync(path)) return undefined;
  // The file was written by `save`, so only its format number is validated.
  const result = JSON.parse(readFileSync(path, 'utf8')) as BenchResult;
  if (result.format === RESULT_FORMAT) return result;
  console.error(`ignoring ${path}: it was saved by another version of the benchmark; run "${bench}" again`);
  return undefined;
}

export function saveResult(directory: string, result: BenchResult): void {
  mkdirSync(directory, { recursive: true });
  // Keep each list of samples on one line.
  const text = JSON.stringify(result, undefined, 2).replaceAll(/\[[\d\s,.e-]+\]/g, (samples) =>
    samples.replaceAll(/\s+/g, '').replaceAll(',', ', '),
  );
  writeFileSync(join(directory, `${result.bench}.json`), `${text}\n`);
}

export function medianOf(values: readonly number[]): number {
  return quantile(values, 0.5);
}

/** Returns the value below which the fraction `share` of the values falls. */
export function quantile(values: readonly number[], share: number): number {
  const sorted = values.toSorted((left, right) => left - right);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? Number.NaN;
}

export function formatFigure(value: number): string {
  return value >= 100 ? value.toFixed(0) : String(Number(value.toPrecision(2)));
}
