import { setTimeout as delay } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import { Bucket } from '@xylem/net/s3';
import { AuditUploader } from '@xylem/audit';
import { OperatingError } from '../run.ts';
import type { CounterBy } from '../telemetry/metrics.ts';
import { EVENT, METRIC } from '../telemetry/names.ts';
import type { Telemetry } from '../telemetry/telemetry.ts';
import { resolveBucketOptions } from './config.ts';
import type { StorageSettings } from './config.ts';

/** Copies one kind of local data to the bucket. */
export interface Uploader {
  /** Uploads pending data. Calls never overlap. After a failure, the next call continues where this one stopped. */
  flush(signal: AbortSignal): Promise<void>;
  pendingBytes(): number;
}

export interface StorageConfig {
  readonly id: string;
  readonly audit: { readonly file?: string | undefined };
  readonly storage?: StorageSettings | undefined;
}

const KINDS = ['audit', 'recordings'] as const;
type DataKind = (typeof KINDS)[number];

/** Interval between bucket health checks, which detect failures even when there is nothing to upload. */
const PROBE_INTERVAL_MS = 5 * 60_000;
/** Time allowed for the last upload when the service stops. */
const CLOSE_MS = 5_000;
/** How long lost data continues to be reported as a storage problem. */
const LOSS_REPORT_MS = 24 * 3_600_000;

/** Returns the service's bucket storage, or undefined if it has none. Throws an OperatingError if it is misconfigured. */
export function openBucketStorage(
  service: string,
  { id, audit, storage }: StorageConfig,
  telemetry: Pick<Telemetry, 'log' | 'metrics'>,
): BucketStorage | undefined {
  if (storage === undefined) return undefined;
  if (audit.file === undefined)
    throw new OperatingError(
      'storage.bucket requires the audit file, which holds events until they are uploaded; remove audit.enabled',
    );
  try {
    const bucket = new Bucket(resolveBucketOptions(storage));
    return new BucketStorage(bucket, { service, instance: id, path: audit.file }, storage.uploadIntervalMs, telemetry);
  } catch (error) {
    throw new OperatingError(`storage: ${errorMessage(error)}`, { cause: error });
  }
}

interface AuditSource {
  readonly service: string;
  readonly instance: string;
  readonly path: string;
}

/** Runs a service's uploads in the background, and reports their health. A failing bucket never blocks the service. */
export class BucketStorage {
  readonly bucket: Bucket;
  readonly #source: AuditSource;
  readonly #intervalMs: number;
  readonly #log: Telemetry['log'];
  readonly #losses: CounterBy<DataKind>;
  readonly #uploaders = new Map<DataKind, Uploader>();
  readonly #failures = new Map<DataKind | 'probe', string>();
  readonly #loops: Promise<void>[] = [];
  /** Aborted when shutdown begins, to interrupt the wait between uploads. */
  readonly #closing = new AbortController();
  /** Cancels the requests in progress. */
  readonly #closed = new AbortController();
  #lastLoss: { readonly at: number; readonly detail: string } | undefined;
  #probeAt = 0;

  constructor(bucket: Bucket, source: AuditSource, intervalMs: number, telemetry: Pick<Telemetry, 'log' | 'metrics'>) {
    const { log, metrics } = telemetry;
    this.bucket = bucket;
    this.#source = source;
    this.#intervalMs = intervalMs;
    this.#log = log;
    this.#losses = metrics.counterBy(METRIC.storageLosses, KINDS);
    metrics.observe(METRIC.storageHealthy, () => (this.#failures.size === 0 ? 1 : 0));
    metrics.observe(METRIC.storagePendingBytes, () =>
      [...this.#uploaders].map(([kind, uploader]) => ({ labels: { kind }, value: uploader.pendingBytes() })),
    );
    this.#loops.push(this.#run('probe', (signal) => this.#probe(signal)));
  }

  /** Starts uploading the audit log. Pass this function as the audit log's `onOpened` callback. */
  readonly uploadAudit = (committedBytes: () => number): AuditUploader => {
    const onLost = (detail: string): void => this.reportLoss('audit', detail);
    const uploader = new AuditUploader({ ...this.#source, bucket: this.bucket, committedBytes, onLost });
    this.upload('audit', uploader);
    return uploader;
  };

  upload(kind: DataKind, uploader: Uploader): void {
    this.#uploaders.set(kind, uploader);
    this.#loops.push(this.#run(kind, (signal) => uploader.flush(signal)));
  }

  /** Reports data that was deleted from the disk before it reached the bucket. */
  reportLoss(kind: DataKind, detail: string): void {
    this.#losses.add(kind);
    this.#lastLoss = { at: performance.now(), detail };
    this.#log.error(EVENT.storageLost, { kind, detail });
  }

  /** Returns the current problems, for `xylem doctor`. */
  problems(): { readonly component: string; readonly detail: string }[] {
    const [failure] = this.#failures.values();
    const pending = [...this.#uploaders.values()].reduce((sum, uploader) => sum + uploader.pendingBytes(), 0);
    const details = failure === undefined ? [] : [`${failure} (${pending} bytes are waiting on the local disk)`];
    if (this.#lastLoss !== undefined && performance.now() - this.#lastLoss.at < LOSS_REPORT_MS)
      details.push(`${this.#lastLoss.detail}; see storage.lost in the log for all losses`);
    return details.map((detail) => ({ component: 'storage', detail }));
  }

  /** Makes a final attempt to upload pending data. Call it after the audit log and the recordings are closed. */
  async close(): Promise<void> {
    const timer = setTimeout(() => this.#closed.abort(), CLOSE_MS);
    this.#closing.abort();
    await Promise.all(this.#loops);
    clearTimeout(timer);
  }

  async #run(job: DataKind | 'probe', flush: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const { signal } = this.#closing;
    for (let isLast = false; !isLast && !this.#closed.signal.aborted;) {
      isLast = signal.aborted;
      if (isLast && job === 'probe') return;
      try {
        await flush(this.#closed.signal);
        if (this.#failures.delete(job) && this.#failures.size === 0) this.#log.info(EVENT.storageRecovered);
      } catch (error) {
        const detail = errorMessage(error);
        if (isLast || !this.#failures.has(job)) this.#log.error(EVENT.storageFailed, { kind: job, detail });
        this.#failures.set(job, detail);
      }
      await delay(this.#intervalMs, undefined, { signal }).catch(() => undefined);
    }
  }

  /** Checks that the credentials can write, read and list objects in the bucket. */
  async #probe(signal: AbortSignal): Promise<void> {
    if (performance.now() < this.#probeAt) return;
    const key = `health/${this.#source.service}_${this.#source.instance}`;
    const content = Buffer.from(`${new Date().toISOString()}\n`);
    // If the bucket forbids overwriting, test write access with a new key.
    if ((await this.bucket.putUnlessLocked(key, content, signal)) !== undefined)
      await this.bucket.putImmutable(`${key}_${Date.now()}`, content, signal);
    await this.bucket.get(key, signal);
    await this.bucket.list(key, 1, signal);
    this.#probeAt = performance.now() + PROBE_INTERVAL_MS;
  }
}
