import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { withDeadline } from '@xylem/net';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { admin } from '@xylem/wire/admin';
import { accessHistoryKeys } from '../../config/access-history-settings.ts';
import type { AccessHistorySettings } from '../../config/access-history-settings.ts';
import { listUnsupportedNodes } from '../policy/listed-nodes.ts';
import { listRestrictedNodes } from '../../machines/inventory/inventory.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { scaleToHeap } from '../../store/v8-heap.ts';
import { computeReport } from './compute-report.ts';
import { HistoryRecorder } from './history-recorder.ts';
import { readReportInput } from './report-input.ts';
import type { ReportInput } from './report-input.ts';
import { encodePage, encodeSummary, splitRows } from './report-pages.ts';
import type { FinishedReport, RowPart } from './report-pages.ts';
import { readPast, readPresent } from './report-sources.ts';

export interface AccessReportsDeps {
  readonly store: RegistryStore;
  readonly history: AccessHistorySettings | undefined;
  readonly hasExternalCa: boolean;
  /** Called when storing the history starts to fail. */
  readonly onProblem: (detail: string) => void;
}

/** A report that is being computed, or whose pages are being fetched. */
interface OpenReport {
  readonly result: Promise<{ readonly report: FinishedReport; readonly parts: readonly RowPart[] }>;
  /** Aborts the computation. */
  readonly closing: AbortController;
  readonly idle: NodeJS.Timeout;
}

const MAX_OPEN_REPORTS = 8;
/** The list entries that all open reports may hold. An entry takes about 10 bytes. */
const MAX_REPORT_ENTRIES = 7_000_000;
/** An open report is dropped if no page of it is requested for this long. */
const IDLE_MS = 30_000;
/** How long a call waits for the computation. Must be shorter than the root proxies' timeout for the call. */
const WAIT_MS = 2_000;
/** How long the computation may keep the event loop busy. */
const SLICE_MS = 10;
const MAX_PAGE_ROWS = 1_000;
/**
 * A page token: the time of the first request, the rows sent so far, the total rows (0 if unknown) and the call count.
 */
const TOKEN = /^(\d{1,15})-(\d{1,9})-(\d{1,9})-(\d{1,9})$/;

/**
 * Computes access reports in the background and serves their pages. A page token names the time of the first request, so
 * another replica can compute the same report from the history.
 */
export class AccessReports {
  readonly #deps: AccessReportsDeps;
  readonly #recorder: HistoryRecorder;
  readonly #open = new Map<string, OpenReport>();
  /** The list entries that each open report holds. */
  readonly #entries = new Map<string, number>();
  /** One report of each kind is computed at a time, so that a long period delays no report of the present. */
  readonly #queues: Record<'present' | 'past', Promise<unknown>> = {
    present: Promise.resolve(),
    past: Promise.resolve(),
  };

  constructor(deps: AccessReportsDeps) {
    this.#deps = deps;
    this.#recorder = new HistoryRecorder(deps.store, deps.history ?? accessHistoryKeys.parse({}), deps.onProblem);
  }

  /** Rejects with a RegistryRequestError or a StoreDownError. */
  async getPage({
    pageToken,
    pageSize,
    ...request
  }: admin.GetAccessReportRequest): Promise<admin.GetAccessReportResponse> {
    const [atMs = Date.now(), sent = 0, total = 0, calls = 0] = TOKEN.exec(pageToken)?.slice(1).map(Number) ?? [];
    if (pageToken !== '' && (calls === 0 || atMs > Date.now() + IDLE_MS))
      throw new RegistryRequestError('invalid', 'invalid page token', 'request the report again without a page token');
    const input = readReportInput({ ...request, pageToken, pageSize }, atMs);
    const key = JSON.stringify([input, request.maxListed, atMs]);
    const open = this.#open.get(key) ?? this.#start(key, input, request.maxListed, atMs, calls === 0);
    open.idle.refresh();
    const result = await withDeadline(open.result, WAIT_MS).catch((error: unknown) => {
      this.#drop(key);
      throw error;
    });
    if (result === undefined)
      return { summary: undefined, rows: [], nextPageToken: [atMs, sent, total, calls + 1].join('-') };
    const { report, parts } = result;
    if (total !== 0 && total !== parts.length) {
      this.#drop(key);
      throw new RegistryRequestError('conflict', 'access changed while the report was being fetched', 'try again');
    }
    const rows = encodePage(parts.slice(sent, sent + Math.min(pageSize || Infinity, MAX_PAGE_ROWS)), report.period);
    const isLast = sent + rows.length >= parts.length;
    if (isLast) this.#drop(key);
    return {
      summary: sent === 0 ? encodeSummary(report) : undefined,
      rows,
      nextPageToken: isLast ? '' : [atMs, sent + rows.length, parts.length, calls + 1].join('-'),
    };
  }

  /** Stores the changes that wait for the next batch. Never rejects. */
  async saveHistory(): Promise<void> {
    await this.#recorder.save();
  }

  close(): void {
    this.#recorder.close();
    for (const key of this.#open.keys()) this.#drop(key);
  }

  #start(key: string, input: ReportInput, maxListed: number, atMs: number, isNew: boolean): OpenReport {
    if (this.#open.size >= MAX_OPEN_REPORTS)
      throw new RegistryRequestError(
        'too-many',
        `${MAX_OPEN_REPORTS} access reports are in progress`,
        'try again in a minute',
      );
    const closing = new AbortController();
    const queue = input.period === undefined ? 'present' : 'past';
    const result = this.#queues[queue].then(async () => {
      const report = await this.#compute(key, input, atMs, isNew, closing.signal);
      return { report, parts: splitRows(report.rows, maxListed) };
    });
    // The next `getPage` call reports a failure.
    this.#queues[queue] = result.then(
      () => undefined,
      () => this.#entries.delete(key),
    );
    const open = { result, closing, idle: setTimeout(() => this.#drop(key), IDLE_MS).unref() };
    this.#open.set(key, open);
    return open;
  }

  #drop(key: string): void {
    const open = this.#open.get(key);
    this.#open.delete(key);
    this.#entries.delete(key);
    clearTimeout(open?.idle);
    open?.closing.abort();
  }

  async #compute(
    key: string,
    input: ReportInput,
    atMs: number,
    isNew: boolean,
    signal: AbortSignal,
  ): Promise<FinishedReport> {
    const { store, hasExternalCa } = this.#deps;
    while (this.#recorder.facts.isReading && !signal.aborted) await yieldToEventLoop();
    const { changes, period, historySinceMs, isComplete, notices } =
      input.period === undefined && isNew
        ? readPresent(this.#recorder, atMs)
        : await readPast(store, this.#recorder, input.period ?? { fromMs: atMs, untilMs: atMs + 1 });
    const restricted = input.period === undefined ? listRestrictedNodes(store.mirror) : [];
    const unsupported = input.period === undefined ? listUnsupportedNodes(store.mirror, input.leaf) : [];
    const question = { ...input, period, hasExternalCa, restricted, unsupported };
    const limit = scaleToHeap(MAX_REPORT_ENTRIES);
    const steps = computeReport(changes, question, (entries) => this.#hold(key, entries, limit));
    const report = await runInSlices(steps, signal);
    const coverage = { period, isMoment: input.isMoment, historySinceMs, isComplete };
    return { ...report, ...coverage, notices: [...notices, ...report.notices] };
  }

  #hold(key: string, entries: number, limit: number): void {
    if (entries > limit) {
      const remedy = 'select a label, a site, a user or a shorter period, or give the registry more memory';
      throw new RegistryRequestError('invalid', "the report is too large for the registry's memory", remedy);
    }
    let total = 0;
    for (const held of this.#entries.set(key, entries).values()) total += held;
    if (total > limit)
      throw new RegistryRequestError('too-many', 'other large access reports are in progress', 'try again in a minute');
  }
}

async function runInSlices<Result>(steps: Generator<void, Result>, signal: AbortSignal): Promise<Result> {
  for (;;) {
    await yieldToEventLoop();
    if (signal.aborted) throw new RegistryRequestError('unavailable', 'the report was cancelled', 'try again');
    for (const endMs = performance.now() + SLICE_MS; performance.now() < endMs;) {
      const step = steps.next();
      if (step.done === true) return step.value;
    }
  }
}
