import type { KeyValue, StoreOperation, StoreOutcome } from '@xylem/store/types';
import { MvccStore } from '@xylem/store/mvcc';
import type { MvccState } from '@xylem/store/mvcc';
import type { Host } from './host.ts';
import { KeyedRandom } from './random.ts';
import type { Scheduled, Scheduler } from './scheduler.ts';
import { StoreWatches } from './store-watches.ts';
import type { StoreLies, WatchNews } from './store-watches.ts';

const MIN_DELAY_MS = 0.3;
const MAX_DELAY_MS = 4;
/** How long a request of unknown outcome may be on its way: well beyond its deadline. */
const LATE_MS = 6_000;
const CLUSTER = 7n;
/** The documented `--bump-revision` value for an etcd restore, scaled down to keep traces readable. */
const REVISION_BUMP = 1_000n;
/** Of somebody else who uses the same store. */
const FOREIGN_KEY = '/elsewhere';

/** The store of a simulated deployment: the product's own MVCC core behind delays, failures and lies. */
export class StoreModel {
  readonly lies: StoreLies = { down: false, unknownOutcome: 0, lyingKeepalive: 0, watchLagMs: 0 };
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
    this.#watches = new StoreWatches(seed, scheduler, this.lies);
  }

  /** For checkers: the truth, without delay. */
  get store(): MvccStore {
    return this.#store;
  }

  /** How often an older state was put in place of the present one. */
  get restores(): number {
    return this.#restores;
  }

  /** The first revision after the last restore; 0n before any. */
  get restoredAt(): bigint {
    return this.#restoredAt;
  }

  snapshot(): MvccState {
    return this.#store.snapshot();
  }

  /** Every key under a prefix as it is now. */
  list(prefix: string, end: string): readonly KeyValue[] {
    return this.#store.list(prefix, end);
  }

  request(host: Host, operation: StoreOperation, timeoutMs: number, reply: (outcome: StoreOutcome) => void): void {
    const answer = host.bind(reply);
    const unknown = (detail: string): void =>
      void this.#scheduler.after(timeoutMs, () => answer({ status: 'unknown', detail }));
    if (this.lies.down) return unknown('the store did not answer');
    const lost = this.#random.chance('unknown', this.lies.unknownOutcome);
    if (lost && this.#random.chance('lost-before', 0.5)) {
      // A request that nobody waits for any more may still be applied: it was only held up.
      if (this.#random.chance('late', 0.5))
        this.#scheduler.after(this.#random.between('how-late', 0, LATE_MS), () => this.#applyLate(operation));
      return unknown('the request was lost');
    }
    this.#later(() => {
      if (this.lies.down) return unknown('the store stopped answering');
      const outcome = this.#execute(operation);
      if (lost) {
        this.#note('a request was applied, and its answer lost');
        return unknown('the answer was lost');
      }
      this.#later(() => answer(outcome));
    });
  }

  #applyLate(operation: StoreOperation): void {
    if (this.lies.down || operation.type === 'range') return;
    this.#note('a request lands late');
    this.#execute(operation);
  }

  keepAlive(host: Host, lease: bigint, reply: (ttlMs: number) => void): void {
    const answer = host.bind(reply);
    if (this.lies.down) return;
    this.#later(() => {
      if (this.lies.down) return;
      const keptMs = this.#store.keepAlive(lease, this.#scheduler.now);
      this.#changed();
      const lie = keptMs === 0 && this.#random.chance('keepalive', this.lies.lyingKeepalive);
      const ttlMs = lie ? 10_000 : keptMs;
      this.#later(() => answer(ttlMs));
    });
  }

  /** Watches all that registries watch; returns the way to close it. */
  watch(host: Host, watch: number, fromRevision: bigint, reply: (news: WatchNews) => void): () => void {
    const tell = host.bind(reply);
    let isClosed = false;
    let close = (): void => undefined;
    this.#later(() => {
      if (isClosed) return;
      if (this.lies.down) tell({ type: 'watchLost', watch, detail: 'the store does not answer' });
      else close = this.#watches.open(this.#store, watch, fromRevision, tell);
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

  /** Forgets history while nobody watches: others wrote to the store meanwhile, so resumed watches come too late. */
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

  /** A new leader renews every lease. */
  changeLeader(): void {
    this.#term += 1n;
    for (const lease of this.#store.leases()) this.#store.keepAlive(lease, this.#scheduler.now);
    this.breakWatches('leader changed');
    this.#changed();
  }

  /** Revokes one lease that was kept alive (etcd issue 15247: a slow old leader does that). */
  revokeWrongly(): void {
    const leases = this.#store.leases();
    if (leases.length === 0) return;
    this.#execute({ type: 'leaseRevoke', lease: this.#random.pick('revoke', leases) });
  }

  /** Puts an older state in place of the present one, as an operator does with a backup and etcd's flags for that. */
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

  /** After every change: deliver to watchers, and wake when the next lease ends. */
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
