import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { withDeadline } from '@xylem/net';
import { RegistryRequestError } from '@xylem/operations/errors';
import { AccessReportTooLargeError } from '@xylem/policy/report';
import type { admin } from '@xylem/wire/admin';
import { accessHistoryKeys } from '../../config/access-history-settings.ts';
import type { AccessHistorySettings } from '../../config/access-history-settings.ts';
import { listUnsupportedNodes } from '../policy/listed-nodes.ts';
import { listRestrictedNodes } from '../../machines/inventory/inventory.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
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
    const result = this.#compute(input, atMs, isNew, closing.signal).then((report) => ({
      report,
      parts: splitRows(report.rows, maxListed),
    }));
    // Avoid an unhandled rejection. The next `getPage` call reports the failure.
    result.catch(() => undefined);
    const open = { result, closing, idle: setTimeout(() => this.#drop(key), IDLE_MS).unref() };
    this.#open.set(key, open);
    return open;
  }

  #drop(key: string): void {
    const open = this.#open.get(key);
    this.#open.delete(key);
    clearTimeout(open?.idle);
    open?.closing.abort();
  }

  async #compute(input: ReportInput, atMs: number, isNew: boolean, signal: AbortSignal): Promise<FinishedReport> {
    const { store, hasExternalCa } = this.#deps;
    while (this.#recorder.facts.isReading && !signal.aborted) await yieldToEventLoop();
    const { changes, period, historySinceMs, isComplete, notices } =
      input.period === undefined && isNew
        ? readPresent(this.#recorder, atMs)
        : await readPast(store, this.#recorder, input.period ?? { fromMs: atMs, untilMs: atMs + 1 });
    const restricted = input.period === undefined ? listRestrictedNodes(store.mirror) : [];
    const unsupported = input.period === undefined ? listUnsupportedNodes(store.mirror, input.leaf) : [];
    try {
      const question = { ...input, period, hasExternalCa, restricted, unsupported };
      const report = await runInSlices(computeReport(changes, question), signal);
      const coverage = { period, isMoment: input.isMoment, historySinceMs, isComplete };
      return { ...report, ...coverage, notices: [...notices, ...report.notices] };
    } catch (error) {
      if (!(error instanceof AccessReportTooLargeError)) throw error;
      throw new RegistryRequestError(
        'invalid',
        'the report is too large',
        'select a label, a site, a user or a shorter period',
      );
    }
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
