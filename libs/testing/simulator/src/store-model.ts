import type { KeyValue, StoreOperation, StoreOutcome } from '@xylem/store/types';
import { MvccStore } from '@xylem/store/mvcc';
import type { MvccState } from '@xylem/store/mvcc';
import type { Host } from './host.ts';
import { KeyedRandom } from './random.ts';
import type { Scheduled, Scheduler } from './scheduler.ts';
import { StoreWatches } from './store-watches.ts';
import type { StoreFaults, WatchUpdate } from './store-watches.ts';

const MIN_DELAY_MS = 0.3;
const MAX_DELAY_MS = 4;
/** Maximum delay of a request with an unknown outcome. It is well beyond the request's deadline. */
const LATE_MS = 6_000;
const CLUSTER = 7n;
/** The documented `--bump-revision` value for an etcd restore, scaled down to keep traces readable. */
const REVISION_BUMP = 1_000n;
/** Key written by an unrelated client of the same store. */
const FOREIGN_KEY = '/elsewhere';

/** The simulated store: the production MVCC core with injected delays and faults. */
export class StoreModel {
  readonly faults: StoreFaults = { down: false, unknownOutcome: 0, lyingKeepalive: 0, watchLagMs: 0 };
  readonly #scheduler: Scheduler;
  readonly #random: KeyedRandom;
  readonly #watches: StoreWatches;
  #store: MvccStore;
  #term = 1n;
  #restores = 0;
  #restoredAt = 0n;
  #expiry: Scheduled | undefined;

  readonly #note: (what: string) => void;

  constructor(seed: number, scheduler: Scheduler, note: (what: string) => void) {
    this.#note = note;
    this.#scheduler = scheduler;
    this.#random = new KeyedRandom(seed, 'store');
    this.#store = new MvccStore({}, this.#random, 0);
    this.#watches = new StoreWatches(seed, scheduler, this.faults);
  }

  /** The underlying store, which checkers read without delays or faults. */
  get store(): MvccStore {
    return this.#store;
  }

  /** Number of restores from backup. */
  get restores(): number {
    return this.#restores;
  }

  /** First revision after the last restore, or zero if there was none. */
  get restoredAt(): bigint {
    return this.#restoredAt;
  }

  snapshot(): MvccState {
    return this.#store.snapshot();
  }

  /** Returns the current keys in a range. */
  list(prefix: string, end: string): readonly KeyValue[] {
    return this.#store.list(prefix, end);
  }

  request(host: Host, operation: StoreOperation, timeoutMs: number, reply: (outcome: StoreOutcome) => void): void {
    const answer = host.bind(reply);
    const unknown = (detail: string): void =>
      void this.#scheduler.after(timeoutMs, () => answer({ status: 'unknown', detail }));
    if (this.faults.down) return unknown('the store did not answer');
    const lost = this.#random.chance('unknown', this.faults.unknownOutcome);
    if (lost && this.#random.chance('lost-before', 0.5)) {
      // A request that timed out may only have been delayed, and can still be applied.
      if (this.#random.chance('late', 0.5))
        this.#scheduler.after(this.#random.between('how-late', 0, LATE_MS), () => this.#applyLate(operation));
      return unknown('the request was lost');
    }
    this.#later(() => {
      if (this.faults.down) return unknown('the store stopped answering');
      const outcome = this.#execute(operation);
      if (lost) {
        this.#note('a request was applied, but its response was lost');
        return unknown('the answer was lost');
      }
      this.#later(() => answer(outcome));
    });
  }

  #applyLate(operation: StoreOperation): void {
    if (this.faults.down || operation.type === 'range') return;
    this.#note('a request is applied late');
    this.#execute(operation);
  }

  keepAlive(host: Host, lease: bigint, reply: (ttlMs: number) => void): void {
    const answer = host.bind(reply);
    if (this.faults.down) return;
    this.#later(() => {
      if (this.faults.down) return;
      const keptMs = this.#store.keepAlive(lease, this.#scheduler.now);
      this.#changed();
      const lie = keptMs === 0 && this.#random.chance('keepalive', this.faults.lyingKeepalive);
      const ttlMs = lie ? 10_000 : keptMs;
      this.#later(() => answer(ttlMs));
    });
  }

  /** Watches the registry's key prefix. Returns a function that closes the watch. */
  watch(host: Host, watch: number, fromRevision: bigint, reply: (event: WatchUpdate) => void): () => void {
    const notify = host.bind(reply);
    let isClosed = false;
    let close = (): void => undefined;
    this.#later(() => {
      if (isClosed) return;
      if (this.faults.down) notify({ type: 'watchLost', watch, detail: 'the store does not answer' });
      else close = this.#watches.open(this.#store, watch, fromRevision, notify);
    });
    return () => {
      isClosed = true;
      close();
    };
  }

  /** Breaks every watch, as a restart of the store does. */
  breakWatches(detail: string): void {
    this.#watches.breakAll(detail);
  }

  /** Breaks all watches, then writes and compacts, so that resumed watches find their revision compacted. */
  compact(): void {
    this.breakWatches('compacted');
    for (const value of ['one', 'two']) {
      this.#execute({
        type: 'txn',
        compares: [],
        success: [{ type: 'put', key: FOREIGN_KEY, value, lease: 0n }],
        failure: [],
      });
    }
    this.#store.compact();
    this.#changed();
  }

  /** Simulates a leader change, which renews every lease. */
  changeLeader(): void {
    this.#term += 1n;
    for (const lease of this.#store.leases()) this.#store.keepAlive(lease, this.#scheduler.now);
    this.breakWatches('leader changed');
    this.#changed();
  }

  /** Revokes a lease that was kept alive, as a stalled former leader can (etcd issue 15247). */
  revokeWrongly(): void {
    const leases = this.#store.leases();
    if (leases.length === 0) return;
    this.#execute({ type: 'leaseRevoke', lease: this.#random.pick('revoke', leases) });
  }

  /** Restores a backup and bumps the revision, as an operator would with etcd. */
  restore(state: MvccState): void {
    const { revision } = this.#store;
    this.breakWatches('store restored');
    this.#term += 1n;
    this.#restores += 1;
    this.#store = new MvccStore({}, this.#random, this.#scheduler.now, state);
    this.#restoredAt = revision + REVISION_BUMP;
    this.#store.jump(this.#restoredAt);
    this.#changed();
  }

  #later(work: () => void): void {
    this.#scheduler.after(this.#random.between('delay', MIN_DELAY_MS, MAX_DELAY_MS), work);
  }

  #execute(operation: StoreOperation): StoreOutcome {
    const result = this.#store.execute(operation, this.#scheduler.now);
    this.#changed();
    if (result.type === 'refusal') return { status: 'failed', cause: result.cause, detail: result.detail };
    return { status: 'done', header: { cluster: CLUSTER, revision: this.#store.revision, term: this.#term }, result };
  }

  /** Notifies watchers and schedules the next lease expiry. Call it after every change. */
  #changed(): void {
    this.#watches.pump(this.#store);
    this.#expiry?.cancel();
    const next = this.#store.nextTimeout();
    if (next === undefined) return;
    this.#expiry = this.#scheduler.at(next, () => {
      this.#store.advance(this.#scheduler.now);
      this.#changed();
    });
  }
}
