import { randomBytes } from 'node:crypto';
import { errorMessage } from '@xylem/base';
import type { LeaseId, StoreOperation, StoreOutcome } from '../types.ts';
import { MvccStore } from '../mvcc/store.ts';
import type { MvccChange, MvccConfig } from '../mvcc/store.ts';
import type { PauseAwareClock } from './clock.ts';
import type { OpenedStore } from './file.ts';

export interface EngineOptions {
  readonly config: Pick<MvccConfig, 'keepRevisions' | 'quotaBytes'>;
  readonly opened: Pick<OpenedStore, 'clusterId'> & {
    readonly file: Pick<OpenedStore['file'], 'commit' | 'close'>;
    /** The persisted state, or undefined for a new store. */
    readonly state: OpenedStore['state'] | undefined;
  };
  readonly clock: Pick<PauseAwareClock, 'now' | 'stop'>;
}

const RETRY_MS = 500;
/** Maximum timer delay. It must not exceed the setTimeout limit of 2^31 - 1 ms. */
const MAX_TIMER_MS = 60_000;
const NOT_WRITTEN = 'the store file cannot be written';

const cryptoRandom = { next: () => randomBytes(6).readUIntBE(0, 6) / 2 ** 48 };

/**
 * Runs the embedded store with group commit: all changes from one event loop tick are written in one transaction. No
 * response or notification is delivered until the data that it depends on is durable. While the file cannot be written,
 * operations fail and the commit is retried, so that memory and file never diverge.
 */
export class EmbeddedEngine {
  readonly store: MvccStore;
  readonly #options: EngineOptions;
  readonly #changes: MvccChange[] = [];
  readonly #replies: ((kept: boolean) => void)[] = [];
  readonly #readers = new Set<() => void>();
  #flushing: NodeJS.Immediate | undefined;
  #retry: NodeJS.Timeout | undefined;
  #timer: NodeJS.Timeout | undefined;
  #timerAt = Infinity;
  #durableRevision: bigint;
  #failing = false;
  #lastError = '';
  #closed = false;

  constructor(options: EngineOptions) {
    const { config, opened, clock } = options;
    this.#options = options;
    const onChange = (change: MvccChange): void => void this.#changes.push(change);
    this.store = new MvccStore({ ...config, onChange }, cryptoRandom, clock.now(), opened.state);
    this.#durableRevision = this.store.revision;
    this.#arm();
  }

  /** The latest revision that has been committed to disk. */
  get durableRevision(): bigint {
    return this.#durableRevision;
  }

  /** Why the last commit failed; undefined when it succeeded. */
  get failure(): string | undefined {
    return this.#failing ? this.#lastError : undefined;
  }

  /** Returns the remaining lifetime of a lease, or 0 if it has expired. */
  leaseRemainingMs(lease: LeaseId): number {
    return Math.max(0, Math.ceil((this.store.leaseExpiry(lease) ?? -Infinity) - this.#options.clock.now()));
  }

  /** Advances to `revision`, or by one revision if the store has already reached it. */
  advanceTo(revision: bigint): void {
    this.store.jump(revision > this.store.revision ? revision : this.store.revision + 1n);
    this.#schedule();
  }

  run(operation: StoreOperation): Promise<StoreOutcome> {
    const failed = { status: 'failed', cause: 'unavailable' } as const;
    if (this.#closed) return Promise.resolve({ ...failed, detail: 'the store is closed' });
    if (this.#failing) return Promise.resolve({ ...failed, detail: `${NOT_WRITTEN}: ${this.#lastError}` });
    const result = this.store.execute(operation, this.#options.clock.now());
    const { revision } = this.store;
    return new Promise((resolve) => {
      this.#afterCommit((kept) => {
        if (!kept) return resolve({ status: 'unknown', detail: `${NOT_WRITTEN}: ${this.#lastError}` });
        if (result.type === 'refusal') return resolve({ status: 'failed', cause: result.cause, detail: result.detail });
        return resolve({
          status: 'done',
          header: { cluster: this.#options.opened.clusterId, revision, term: 1n },
          result,
        });
      });
    });
  }

  /** Renews a lease and calls `reply` with its TTL (0 if it does not exist). There is no reply while commits fail. */
  keepAlive(lease: LeaseId, reply: (ttlMs: number) => void): void {
    if (this.#failing || this.#closed) return;
    const ttlMs = this.store.keepAlive(lease, this.#options.clock.now());
    this.#afterCommit((kept) => kept && reply(ttlMs));
  }

  /** Calls `read` soon, and again whenever new data may have been committed. Returns a function that unsubscribes. */
  follow(read: () => void): () => void {
    this.#readers.add(read);
    this.#schedule();
    return () => void this.#readers.delete(read);
  }

  /** Commits pending changes and closes the file. It is safe to call more than once. */
  close(): void {
    if (this.#closed) return;
    if (this.#flushing !== undefined) this.#flush();
    this.#closed = true;
    clearTimeout(this.#timer);
    clearTimeout(this.#retry);
    this.#options.clock.stop();
    this.#options.opened.file.close();
  }

  #afterCommit(reply: (kept: boolean) => void): void {
    this.#replies.push(reply);
    this.#schedule();
  }

  #schedule(): void {
    this.#flushing ??= setImmediate(() => this.#flush());
  }

  #flush(): void {
    clearImmediate(this.#flushing);
    this.#flushing = undefined;
    if (this.#closed) return;
    this.#commit();
    for (const reply of this.#replies.splice(0)) reply(!this.#failing);
    if (!this.#failing) for (const read of [...this.#readers]) read();
    this.#arm();
  }

  #commit(): void {
    this.#failing = false;
    try {
      if (this.#changes.length > 0) this.#options.opened.file.commit(this.#changes);
      this.#changes.length = 0;
      this.#durableRevision = this.store.revision;
    } catch (error) {
      this.#failing = true;
      this.#lastError = errorMessage(error);
      this.#retry = setTimeout(() => this.#schedule(), RETRY_MS);
    }
  }

  /**
   * Sets the lease expiry timer. A running timer is only moved to an earlier time. If the next expiry is later, the
   * timer fires first and is then set again.
   */
  #arm(): void {
    const due = this.store.nextTimeout() ?? Infinity;
    if (due >= this.#timerAt || this.#closed || this.#failing) return;
    clearTimeout(this.#timer);
    const { clock } = this.#options;
    this.#timerAt = due;
    this.#timer = setTimeout(() => this.#onTimer(), Math.min(Math.max(0, Math.ceil(due - clock.now())), MAX_TIMER_MS));
    this.#timer.unref();
  }

  #onTimer(): void {
    this.#timerAt = Infinity;
    if (this.#failing) return;
    this.store.advance(this.#options.clock.now());
    this.#schedule();
  }
}
