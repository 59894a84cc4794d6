import { errorMessage } from '@xylem/base';
import { EVENT, METRIC } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import type { StoreHealth, StoreMaintenance } from '@xylem/store';

type Unwritable = Extract<StoreHealth, { readonly kind: 'unwritable' }>;

const INTERVAL_MS = 2_000;
/** Compaction can fail once because etcd is electing a leader. */
const REPORTED_FAILURES = 3;
const COMPACTION_REMEDY =
  'with access control, only the etcd role root may compact; run etcd with --auto-compaction-retention=5m, and set store.compact to false';

/** Checks that the store accepts writes, compacts it, and reports both in the log and in metrics. */
export class StoreMonitor {
  readonly #maintenance: StoreMaintenance;
  readonly #telemetry: Telemetry;
  readonly #compacts: boolean;
  #problem: Unwritable | undefined;
  #sizeBytes = 0;
  #compactionFailures = 0;
  #compactionWarning: string | undefined;
  #timer: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(maintenance: StoreMaintenance, telemetry: Telemetry, compacts: boolean) {
    this.#maintenance = maintenance;
    this.#telemetry = telemetry;
    this.#compacts = compacts;
    const { metrics } = telemetry;
    metrics.observe(METRIC.storeWritable, () => (this.#problem === undefined ? 1 : 0));
    metrics.observe(METRIC.storeProblem, () =>
      this.#problem === undefined ? [] : [{ labels: { cause: this.#problem.cause }, value: 1 }],
    );
    metrics.observe(METRIC.storeMemberDown, () =>
      this.failedMembers.map((address) => ({ labels: { address }, value: 1 })),
    );
    metrics.observe(METRIC.storeSizeBytes, () => this.#sizeBytes);
  }

  /**
   * The reason why the store rejects writes, or undefined if it accepts them. The value is not updated while the store
   * is unreachable; the replica reports that condition separately.
   */
  get problem(): Unwritable | undefined {
    return this.#problem;
  }

  /** Says why the store's history is not being compacted, and what to do. */
  get compactionWarning(): string | undefined {
    return this.#compactionWarning;
  }

  get failedMembers(): readonly string[] {
    return this.#maintenance.listFailedMembers?.() ?? [];
  }

  /** Resolves after the first check, so that a registry never starts out as ready on a full store. */
  async start(): Promise<void> {
    await this.#check();
    this.#schedule();
  }

  close(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
    this.#maintenance.close();
  }

  #schedule(): void {
    if (this.#closed) return;
    this.#timer = setTimeout(() => void this.#tick(), INTERVAL_MS).unref();
  }

  async #tick(): Promise<void> {
    if (await this.#check()) await this.#maintain();
    this.#schedule();
  }

  /** Updates the store's write status. Returns false if the store is unreachable. */
  async #check(): Promise<boolean> {
    const condition = await this.#maintenance.check();
    if (this.#closed || condition.kind === 'unreachable') return false;
    const { log } = this.#telemetry;
    const problem = condition.kind === 'unwritable' ? condition : undefined;
    if (problem?.detail !== this.#problem?.detail) {
      if (problem === undefined) log.info(EVENT.storeWritable);
      else log.error(EVENT.storeUnwritable, { cause: problem.cause, detail: problem.detail, remedy: problem.remedy });
    }
    this.#problem = problem;
    return true;
  }

  async #maintain(): Promise<void> {
    const { log } = this.#telemetry;
    try {
      const revision = this.#compacts ? await this.#maintenance.compact() : undefined;
      if (revision !== undefined) log.debug(EVENT.storeCompacted, { revision: Number(revision) });
      [this.#compactionFailures, this.#compactionWarning] = [0, undefined];
    } catch (error) {
      this.#compactionFailures += 1;
      if (this.#compactionFailures === REPORTED_FAILURES && !this.#closed) {
        const detail = `cannot compact etcd, which will therefore fill up: ${errorMessage(error)}`;
        this.#compactionWarning = `${detail}; ${COMPACTION_REMEDY}`;
        log.warn(EVENT.storeMaintenanceFailed, { detail, remedy: COMPACTION_REMEDY });
      }
    }
    this.#sizeBytes = await this.#maintenance.sizeBytes().catch(() => this.#sizeBytes);
  }
}
