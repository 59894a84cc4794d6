/** The log of who connected to what, which every agent keeps on its own machine. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseJson } from '@xylem/base';
import { withDeadline } from '@xylem/net';
import { isMissingFile } from '@xylem/platform/read-text';
import * as z from 'zod';
import type { OwnerState } from './gate.ts';
import { SiteLogFile, formatLine, isAnonymous } from './log-file.ts';

const entrySchema = z.looseObject({
  time: z.string(),
  /** docs/reference/agents.md lists the events and fields. */
  event: z.string(),
  user: z.string().optional(),
  delegate: z.string().optional(),
  visitor: z.boolean().optional(),
  source: z.string().optional(),
  outcome: z.string().optional(),
  target: z.string().optional(),
  account: z.string().optional(),
  signedBy: z.string().optional(),
  detail: z.string().optional(),
  upBytes: z.number().optional(),
  downBytes: z.number().optional(),
});

export type SiteLogEntry = z.output<typeof entrySchema>;

/**
 * Each file has its own size limit, so that a flood of refusals, for example, cannot push out the admitted connections.
 */
const FILES = {
  admitted: 'site.log',
  refused: 'site-refused.log',
  /** Written by `xylem site`, which may run as another account than the agent. */
  offline: 'site-offline.log',
} as const;
const MAX_OFFLINE_CHANGES = 1_000;
const FLUSH_WAIT_MS = 1_000;

export class SiteLog {
  readonly #files: Readonly<Record<'admitted' | 'refused', SiteLogFile>>;

  constructor(directory: string, onProblem: (detail: string) => void) {
    const open = (name: string): SiteLogFile => new SiteLogFile(join(directory, name), onProblem);
    this.#files = { admitted: open(FILES.admitted), refused: open(FILES.refused) };
  }

  get problems(): readonly string[] {
    return Object.values(this.#files).flatMap(({ problem }) => problem ?? []);
  }

  add(event: string, fields: Partial<SiteLogEntry>): void {
    this.#files[event === 'refused' ? 'refused' : 'admitted'].add({ event, ...fields });
  }

  /** Resolves when all lines added so far are durable, when the write fails, or after `FLUSH_WAIT_MS`. */
  async flush(): Promise<void> {
    await withDeadline(Promise.all(Object.values(this.#files).map((file) => file.flush())), FLUSH_WAIT_MS);
  }
}

export function describeOwnerState({ open, lock }: OwnerState): string {
  const openings = open.map(({ node = 'site', until }) => `${node} open${until ? ` until ${until}` : ''}`);
  return `${openings.join(', ') || 'site closed'}; locked: ${lock ? (lock.nodes?.join(', ') ?? 'all') : 'no'}`;
}

/**
 * Logs a change that was made while the agent was not running. The file is replaced instead of appended to, so that
 * root never writes through a link that the agent's account has created.
 */
export function logOfflineChange(
  directory: string,
  state: OwnerState,
  replace: (file: string, text: string) => void,
): void {
  const file = join(directory, FILES.offline);
  const earlier = readLines(file)
    .flatMap(parseLine)
    .filter(({ event }) => event === 'changed');
  const change = { event: 'changed', detail: `${describeOwnerState(state)}; the agent was not running` };
  replace(file, [...earlier, change].slice(-MAX_OFFLINE_CHANGES).map(formatLine).join(''));
}

/**
 * Returns the latest entries, oldest first, and counts the omitted and damaged lines. `max` is divided equally among
 * groups, so that a flood in one group does not hide the others: anonymous entries form one group, and each file's
 * other entries form another. Throws if a file cannot be read.
 */
export function readSiteLog(
  directory: string,
  max = Infinity,
): { readonly entries: SiteLogEntry[]; readonly omitted: number; readonly damagedLines: number } {
  const files = Object.values(FILES).map((name) =>
    ['.kept', '.1', ''].flatMap((suffix) => readLines(join(directory, name + suffix))),
  );
  const parsed = files.map((lines) => lines.flatMap(parseLine));
  const all = parsed.flat().sort((a, b) => Date.parse(a.time) - Date.parse(b.time));
  const kinds = [...parsed.map((each) => each.filter((entry) => !isAnonymous(entry))), all.filter(isAnonymous)];
  const shown = new Set<SiteLogEntry>();
  for (const [index, each] of kinds.toSorted((a, b) => a.length - b.length).entries()) {
    const share = Math.floor((max - shown.size) / (kinds.length - index));
    for (const entry of each.slice(Math.max(0, each.length - share))) shown.add(entry);
  }
  const entries = all.filter((entry) => shown.has(entry));
  return { entries, omitted: all.length - shown.size, damagedLines: files.flat().length - all.length };
}

function readLines(file: string): readonly string[] {
  return isMissingFile(file)
    ? []
    : readFileSync(file, 'utf8')
        .split('\n')
        .filter((line) => line !== '');
}

function parseLine(line: string): SiteLogEntry | [] {
  return entrySchema.safeParse(parseJson(line)).data ?? [];
}
