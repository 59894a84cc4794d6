/** Reads the recent events of several audit logs, and reports any damage or gap that could hide an event. */
import { readdir, realpath, stat } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { errorMessage, parseJson } from '@xylem/base';
import { parseChainedLine, readLines } from './chain.ts';
import { listRotatedFiles } from './file.ts';
import { parseAuditLine } from './filter.ts';
import { GAP_MARK_SUFFIX, hasGapMark } from './gap-mark.ts';
import { parseSegmentKey } from './segment.ts';
import { AuditError } from './types.ts';
import { listSegmentSources } from './verify-segments.ts';
import { MAX_FAULTS, verifyAuditSources } from './verify.ts';
import type { AuditSource } from './verify.ts';
import type { AuditLine } from './wording.ts';

/** The files of one service's log, oldest first. */
export type AuditLogFiles = readonly AuditSource[];

/** An event with its whole `change`, and its position as `path:line`. */
export interface LocatedAuditLine extends AuditLine {
  readonly atMs: number;
  readonly position: string;
  /** The line's chain hash, which identifies duplicates of the line. Absent if the line was written without one. */
  readonly hash?: string | undefined;
  /** The line's number in the hash chain, which orders the events of one millisecond. */
  readonly sequence?: number | undefined;
}

export interface AuditLogSummary {
  /** The newest file. */
  readonly path: string;
  /** The instances of the requested service that wrote to the log. */
  readonly instances: readonly string[];
  /** The time of the service's last event in this log, or 0 if there is none. */
  readonly lastAtMs: number;
  /** Reasons why events may be missing or altered, one line each. */
  readonly gaps: readonly string[];
}

export interface AuditReadOptions {
  readonly service: string;
  readonly sinceMs: number;
  /** An event with a higher revision is recent, whatever its time. */
  readonly sinceRevision?: number | undefined;
  readonly onEvent: (event: LocatedAuditLine) => void;
}

const ROTATION_SUFFIX = /\.(\d{12,13})$/;
const EXCERPT_CHARACTERS = 200;

/**
 * Finds the logs at the given paths. For a file, its rotated files are included. A directory is searched recursively
 * for bucket segments and for files whose name contains `audit`. Rejects with an AuditError if a path is unreadable or
 * has no log.
 */
export async function findAuditLogs(paths: readonly string[]): Promise<readonly AuditLogFiles[]> {
  const logs: AuditLogFiles[] = [];
  const files = new Set<string>();
  for (const path of new Set(paths)) {
    try {
      const real = await realpath(path);
      if (!(await stat(real)).isDirectory()) {
        for (const file of [...(await listRotatedFiles(real)), real]) files.add(file);
        continue;
      }
      const entries = await readdir(real, { recursive: true, withFileTypes: true });
      const names = entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name));
      const segments = listSegmentSources(names);
      const plain = names.filter((name) => isAuditFileName(basename(name)) && parseSegmentKey(name) === undefined);
      if (segments.size + plain.length === 0)
        throw new Error('the directory contains no bucket segments and no files with "audit" in their name');
      logs.push(...segments.values());
      for (const file of plain) files.add(file);
    } catch (error) {
      throw new AuditError(`cannot read audit logs from ${path}: ${errorMessage(error)}`, { cause: error });
    }
  }
  const rotation = (path: string): number => Number(ROTATION_SUFFIX.exec(path)?.[1] ?? Number.MAX_SAFE_INTEGER);
  for (const ofLog of Map.groupBy(files, (path) => path.replace(ROTATION_SUFFIX, '')).values())
    logs.push(ofLog.sort((a, b) => rotation(a) - rotation(b)).map((path) => ({ path, lines: () => readLines(path) })));
  return logs;
}

/** The index, the upload cursor and the mark of a gap are named after their audit file, but hold no events. */
function isAuditFileName(name: string): boolean {
  return name.includes('audit') && !name.endsWith(GAP_MARK_SUFFIX) && !/^\..*\.(?:index|upload)$/.test(name);
}

/** Verifies a log and passes on its events in file order. Returns undefined if the log belongs to another service. */
export async function readAuditLog(
  files: AuditLogFiles,
  options: AuditReadOptions,
): Promise<AuditLogSummary | undefined> {
  // Start with the last file rotated before `sinceMs`, so that the hash chain proves that no later file is missing.
  const isOld = ({ path }: AuditSource): boolean => Number(ROTATION_SUFFIX.exec(path)?.[1]) < options.sinceMs;
  const sources = files.slice(Math.max(0, files.findLastIndex(isOld)));
  const reader = new LogReader(options);
  const observed = sources.map(({ path, lines }, file): AuditSource => ({
    path,
    async *lines() {
      let line = 0;
      for await (const text of lines()) {
        line += 1;
        reader.read({ path, file, line }, text);
        yield text;
      }
    },
  }));
  const gaps: string[] = [];
  try {
    const { faults, firstSequence } = await verifyAuditSources(observed).finally(() => reader.flush());
    for (const { path, line, what } of faults) {
      const file = sources.findIndex((source) => source.path === path);
      if (reader.isRecent({ path, file, line })) gaps.push(`${path}:${line}: ${what}`);
    }
    if (faults.length >= MAX_FAULTS) gaps.push(`${sources.at(-1)?.path}: the hash chain has too many faults to verify`);
    if (firstSequence > 1 && !reader.hasOlderLine)
      gaps.push(`${sources[0]?.path}: the log starts at line ${firstSequence}, so earlier files are missing`);
  } catch (error) {
    if (!(error instanceof AuditError)) throw error;
    gaps.push(error.message);
  }
  const newest = sources.at(-1)?.path ?? '';
  if (await hasGapMark(newest)) gaps.push(`${newest}: the service went on while it could not write to this file`);
  return reader.summarize(newest, gaps);
}

function parseLine(text: string): AuditLine {
  const event = parseAuditLine(text);
  return event.revision === undefined || Number.isSafeInteger(event.revision)
    ? event
    : { ...event, revision: undefined };
}

interface Position {
  readonly path: string;
  readonly file: number;
  readonly line: number;
}

/** Consecutive lines that are not events. */
interface UnreadableRun extends Position {
  readonly excerpt: string;
  /** The length of the first line. */
  readonly bytes: number;
  lastLine: number;
}

class LogReader {
  readonly #options: AuditReadOptions;
  readonly #instances = new Set<string>();
  #unreadable: UnreadableRun[] = [];
  /** Position of the last event before `sinceMs`. Faults up to this position are ignored. */
  #lastOld: Position | undefined;
  #hasRecent = false;
  #hasOtherService = false;
  #firstUnchained: string | undefined;
  #lastAtMs = 0;
  /** The parts of a `change` since the last event. */
  #parts: string[] = [];
  /** The lines since the first one that only its revision shows as recent. A later line can disprove that revision. */
  #pending: { readonly at: Position; readonly text: string }[] = [];
  #revision = 0;

  constructor(options: AuditReadOptions) {
    this.#options = options;
  }

  get hasOlderLine(): boolean {
    return this.#lastOld !== undefined;
  }

  isRecent({ file, line }: Position): boolean {
    const old = this.#lastOld;
    return old === undefined || file > old.file || (file === old.file && line > old.line);
  }

  read(at: Position, text: string): void {
    if (this.#hasRecent) return this.#accept(at, text);
    const event = parseLine(text);
    const { sinceMs, sinceRevision = Infinity } = this.#options;
    // The revisions start again if the log has outlived its store.
    if ((event.revision ?? Infinity) < this.#revision - 1)
      for (const line of this.#pending.splice(0)) this.#accept(line.at, line.text);
    this.#revision = event.revision ?? this.#revision;
    const isOld = event.kind === 'log.unreadable' || !(Date.parse(event.time) >= sinceMs);
    if (isOld && (this.#pending.length > 0 || this.#revision > sinceRevision))
      return void this.#pending.push({ at, text });
    this.flush();
    this.#accept(at, text, event);
  }

  /** Passes on the pending lines as recent. */
  flush(): void {
    this.#hasRecent ||= this.#pending.length > 0;
    for (const { at, text } of this.#pending.splice(0)) this.#accept(at, text);
  }

  #accept(at: Position, text: string, event = parseLine(text)): void {
    const atMs = Date.parse(event.time);
    if (event.kind === 'log.unreadable' || Number.isNaN(atMs)) return this.#addUnreadable(at, text);
    if (event.service !== this.#options.service) return void (this.#hasOtherService = true);
    this.#instances.add(event.instance);
    if (event.kind === 'log.recovered') this.#excuseTornLine(at, event.details['tornBytes']);
    this.#lastAtMs = Math.max(this.#lastAtMs, atMs);
    // An older time after a recent one means that the clock was set back, so the event still counts as recent.
    if (atMs < this.#options.sinceMs && !this.#hasRecent) {
      [this.#lastOld, this.#unreadable] = [at, []];
      return;
    }
    this.#hasRecent = true;
    const position = `${at.path}:${at.line}`;
    const { chain: hash, sequence } = parseChainedLine(text) ?? {};
    if (hash === undefined) this.#firstUnchained ??= position;
    if (event.changePart !== undefined) return void this.#parts.push(event.changePart);
    // Use only the last `changeParts` parts, because a crash can leave earlier parts whose event was never written.
    const change = event.changeParts ? parseJson(this.#parts.slice(-event.changeParts).join('')) : event.change;
    this.#parts = [];
    if (event.changeParts && change === undefined) this.#addUnreadable(at, text);
    this.#options.onEvent({
      ...event,
      change,
      atMs: atMs < this.#options.sinceMs ? this.#lastAtMs : atMs,
      position,
      hash,
      sequence,
    });
  }

  summarize(path: string, faults: readonly string[]): AuditLogSummary | undefined {
    if (this.#instances.size === 0 && this.#hasOtherService) return undefined;
    const unreadable = this.#unreadable.map(
      (run) =>
        `${run.path}:${run.line}${run.lastLine > run.line ? `-${run.lastLine}` : ''}: not an event: ${run.excerpt}`,
    );
    const first = this.#firstUnchained;
    const isReported = first === undefined || faults.some((fault) => fault.startsWith(`${first}:`));
    const gaps = [...unreadable, ...faults, ...(isReported ? [] : [`${first}: has no hash and cannot be verified`])];
    return { path, instances: [...this.#instances], lastAtMs: this.#lastAtMs, gaps };
  }

  #addUnreadable(at: Position, text: string): void {
    const run = this.#unreadable.at(-1);
    if (run?.file === at.file && run.lastLine === at.line - 1) run.lastLine = at.line;
    else {
      const excerpt = JSON.stringify(text.slice(0, EXCERPT_CHARACTERS));
      this.#unreadable.push({ ...at, lastLine: at.line, excerpt, bytes: text.length });
    }
  }

  /**
   * A line that a crash tore was never synced, so its change was not made. The writer accounts for it in the next line,
   * and the hash chain shows that no whole line stood in its place.
   */
  #excuseTornLine({ file, line }: Position, tornBytes: unknown): void {
    const run = this.#unreadable.at(-1);
    if (run?.file === file && run.line === line - 1 && run.bytes === tornBytes) this.#unreadable.pop();
  }
}
