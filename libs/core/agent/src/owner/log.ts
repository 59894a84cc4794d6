/** The log of who connected to what, which every agent keeps on its own machine. */
import { appendFileSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessage, parseJson } from '@xylem/base';
import { isMissingFile } from '@xylem/pki';
import { replaceFile } from '@xylem/platform';
import * as z from 'zod';

const entrySchema = z.looseObject({
  time: z.string(),
  /** `connected`, `ended`, `refused`, or `changed` for the switch and the lock. */
  event: z.string(),
  user: z.string().optional(),
  target: z.string().optional(),
  account: z.string().optional(),
  signedBy: z.string().optional(),
  detail: z.string().optional(),
  upBytes: z.number().optional(),
  downBytes: z.number().optional(),
});

export type SiteLogEntry = z.output<typeof entrySchema>;

/** Refusals have a file of their own, so that someone without access cannot push connections out of the log. */
const FILES = { admitted: 'site.log', refused: 'site-refused.log' } as const;
const MAX_FILE_BYTES = 4 * 1_024 * 1_024;
const MAX_PENDING = 256;
const FLUSH_MS = 100;

export class SiteLog {
  /** Set while lines cannot be written. */
  problem: string | undefined;
  readonly #directory: string;
  readonly #onProblem: (detail: string) => void;
  #pending: SiteLogEntry[] = [];
  #timer: NodeJS.Timeout | undefined;

  constructor(directory: string, onProblem: (detail: string) => void) {
    this.#directory = directory;
    this.#onProblem = onProblem;
  }

  add(event: string, fields: object): void {
    if (this.#pending.push({ time: new Date().toISOString(), event, ...fields }) >= MAX_PENDING) this.flush();
    else this.#timer ??= setTimeout(() => this.flush(), FLUSH_MS).unref();
  }

  /** Never throws, because a full disk must not keep out the people who would repair it. */
  flush(): void {
    clearTimeout(this.#timer);
    const batches = Map.groupBy(this.#pending, ({ event }) => (event === 'refused' ? FILES.refused : FILES.admitted));
    [this.#pending, this.#timer] = [[], undefined];
    for (const [name, entries] of batches) {
      const file = join(this.#directory, name);
      try {
        if ((statSync(file, { throwIfNoEntry: false })?.size ?? 0) >= MAX_FILE_BYTES) replaceFile(file, `${file}.1`);
        const lines = entries.map((entry) => `${JSON.stringify(entry)}\n`).join('');
        // A failed write may have left part of a line.
        appendFileSync(file, this.problem === undefined ? lines : `\n${lines}`, { mode: 0o600 });
        this.problem = undefined;
      } catch (error) {
        if (this.problem === undefined)
          this.#onProblem((this.problem = `cannot write ${file}: ${errorMessage(error)}`));
      }
    }
  }
}

/** Returns the entries, oldest first, and the number of lines that are none. Throws if a file cannot be read. */
export function readSiteLog(directory: string): { readonly entries: SiteLogEntry[]; readonly damagedLines: number } {
  const lines = Object.values(FILES)
    .flatMap((name) => [join(directory, `${name}.1`), join(directory, name)])
    .flatMap((file) => (isMissingFile(file) ? [] : readFileSync(file, 'utf8').split('\n')))
    .filter((line) => line !== '');
  const entries = lines.flatMap((line) => entrySchema.safeParse(parseJson(line)).data ?? []);
  entries.sort((a, b) => Date.parse(a.time) - Date.parse(b.time));
  return { entries, damagedLines: lines.length - entries.length };
}
