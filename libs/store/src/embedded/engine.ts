import { randomBytes } from 'node:crypto';
import { messageOf } from '@xylem/base';
import type { LeaseId, StoreOperation, StoreOutcome } from '../types.ts';
import { MvccStore } from '../mvcc/store.ts';
import type { MvccChange, MvccConfig } from '../mvcc/store.ts';
import type { PauseAwareClock } from './clock.ts';
import type { OpenedStore } from './file.ts';

export interface EngineOptions {
  readonly config: Pick<MvccConfig, 'keepRevisions' | 'quotaBytes'>;
  readonly opened: Pick<OpenedStore, 'clusterId'> & {
    readonly file: Pick<OpenedStore['file'], 'commit' | 'close'>;
    /** undefined: nothing has happened yet. */
    readonly state: OpenedStore['state'] | undefined;
  };
  readonly clock: Pick<PauseAwareClock, 'now' | 'stop'>;
}

/** After a failed commit, the next attempt. */
const RETRY_MS = 500;
/** setTimeout's own bound is 2^31 - 1 ms. */
const MAX_TIMER_MS = 60_000;
const NOT_WRITTEN = 'the store file cannot be written';

const cryptoRandom = { next: () => randomBytes(6).readUIntBE(0, 6) / 2 ** 48 };

/**
 * Runs the store: one commit for all that one turn of the event loop brought (group commit), and no answer, read or news before
 * everything it rests on was written down. While the file cannot be written, every operation fails and the commit is tried again,
 * so memory and file never part.
 */
export class Engine {
  readonly store: MvccStore;
  readonly #options: EngineOptions;
  readonly #changes: MvccChange[] = [];
  readonly #replies: ((kept: boolean) => void)[] = [];
  readonly #readers = new Set<() => void>();
  #flushing: NodeJS.Immediate | undefined;
  #retry: NodeJS.Timeout | undefined;
  #timer: NodeJS.Timeout | undefined;
  #timerAt = Infinity;
  #kept: bigint;
  #failing = false;
  #lastError = '';
  #closed = false;

  constructor(options: EngineOptions) {
    const { config, opened, clock } = options;
    this.#options = options;
    const onChange = (change: MvccChange): void => void this.#changes.push(change);
    this.store = new MvccStore({ ...config, onChange }, cryptoRandom, clock.now(), opened.state);
    this.#kept = this.store.revision;
    this.#arm();
  }

  /** The newest revision that was written down. */
  get kept(): bigint {
    return this.#kept;
  }

  /** Why the last commit failed; undefined when it succeeded. */
  get failure(): string | undefined {
    return this.#failing ? this.#lastError : undefined;
  }

  /** 0 for a lease that has expired. */
  leaseRemainingMs(lease: LeaseId): number {
    return Math.max(0, Math.ceil((this.store.leaseExpiry(lease) ?? -Infinity) - this.#options.clock.now()));
  }

  /** Goes on from this revision, or from the next one where the store is further on. */
  goOnFrom(revision: bigint): void {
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
      this.#whenKept((kept) => {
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

  /** `reply` hears how long the lease has now, 0 when there is none; nothing while the store does not work. */
  keepAlive(lease: LeaseId, reply: (ttlMs: number) => void): void {
    if (this.#failing || this.#closed) return;
    const ttlMs = this.store.keepAlive(lease, this.#options.clock.now());
    this.#whenKept((kept) => kept && reply(ttlMs));
  }

  /** `read` is called whenever there may be something new that is kept, and soon after this call. Returns the way to stop. */
  follow(read: () => void): () => void {
    this.#readers.add(read);
    this.#schedule();
    return () => void this.#readers.delete(read);
  }

  /** Writes down what is left and closes the file. Idempotent. */
  close(): void {
    if (this.#closed) return;
    if (this.#flushing !== undefined) this.#flush();
    this.#closed = true;
    clearTimeout(this.#timer);
    clearTimeout(this.#retry);
    this.#options.clock.stop();
    this.#options.opened.file.close();
  }

  #whenKept(reply: (kept: boolean) => void): void {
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
      this.#kept = this.store.revision;
    } catch (error) {
      this.#failing = true;
      this.#lastError = messageOf(error);
      this.#retry = setTimeout(() => this.#schedule(), RETRY_MS);
    }
  }

  /** Due leases may only make the timer early: a later time is armed when the early one has passed. */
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
