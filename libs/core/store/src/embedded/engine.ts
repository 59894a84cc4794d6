import { randomBytes } from 'node:crypto';
import { errorMessage } from '@xylem/base';
import type { LeaseId, StoreOperation, StoreOutcome } from '../types.ts';
import { MvccStore } from '../mvcc/store.ts';
import type { MvccChange, MvccConfig } from '../mvcc/store.ts';
import { SESSION_KEYS } from '../snapshot.ts';
import type { PauseAwareClock } from './clock.ts';
import type { OpenedStore } from './file.ts';
import { UnsavedChanges } from './unsaved-changes.ts';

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
export const DISK_REMEDY = 'free space on that disk or repair it; the registry then recovers automatically';

const cryptoRandom = { next: () => randomBytes(6).readUIntBE(0, 6) / 2 ** 48 };

/**
 * Runs the embedded store with group commit: all changes from one event loop tick are written in one transaction. No
 * response or notification is delivered until the data that it depends on is durable.
 *
 * A commit that fails is undone in memory. Until the file can be written again, records are read-only. Leases and session
 * keys still change, in memory, because root proxies write their keys again if a restart has lost them.
 */
export class EmbeddedEngine {
  readonly store: MvccStore;
  readonly #options: EngineOptions;
  readonly #changes: MvccChange[] = [];
  readonly #undos: (() => void)[] = [];
  readonly #replies: ((kept: boolean) => void)[] = [];
  readonly #readers = new Set<() => void>();
  #flushing: NodeJS.Immediate | undefined;
  #retry: NodeJS.Timeout | undefined;
  #timer: NodeJS.Timeout | undefined;
  #timerAt = Infinity;
  #visibleRevision: bigint;
  /** Set while the file cannot be written. */
  #unsaved: UnsavedChanges | undefined;
  #lastError = '';
  #closed = false;

  constructor(options: EngineOptions) {
    const { config, opened, clock } = options;
    this.#options = options;
    const onChange = (change: MvccChange): void => void this.#changes.push(change);
    const onUndoable = (undo: () => void): void => void this.#undos.push(undo);
    this.store = new MvccStore({ ...config, onChange, onUndoable }, cryptoRandom, clock.now(), opened.state);
    this.#visibleRevision = this.store.revision;
    this.#arm();
  }

  /** The latest revision that can no longer be undone. */
  get visibleRevision(): bigint {
    return this.#visibleRevision;
  }

  /** Why the last commit failed; undefined when it succeeded. */
  get failure(): string | undefined {
    return this.#unsaved && this.#lastError;
  }

  /** Returns the remaining lifetime of a lease, or 0 if it has expired. */
  leaseRemainingMs(lease: LeaseId): number {
    return Math.max(0, Math.ceil((this.store.leaseExpiry(lease) ?? -Infinity) - this.#options.clock.now()));
  }

  /** Advances to `revision`, or by one revision if the store has already reached it. */
  advanceTo(revision: bigint): void {
    this.store.jump(revision > this.store.revision ? revision : this.store.revision + 1n);
    this.#flush();
  }

  run(operation: StoreOperation): Promise<StoreOutcome> {
    const failed = { status: 'failed', cause: 'unavailable' } as const;
    if (this.#closed) return Promise.resolve({ ...failed, detail: 'the store is closed' });
    if (this.#unsaved !== undefined && writesRecords(operation))
      return Promise.resolve({ ...failed, cause: 'no-space', detail: this.#describeFailure() });
    const result = this.store.execute(operation, this.#options.clock.now());
    const { revision } = this.store;
    return new Promise((resolve) => {
      this.#afterCommit((kept) => {
        if (!kept) return resolve({ status: 'unknown', detail: this.#describeFailure() });
        if (result.type === 'refusal') return resolve({ status: 'failed', cause: result.cause, detail: result.detail });
        return resolve({
          status: 'done',
          header: { cluster: this.#options.opened.clusterId, revision, term: 1n },
          result,
        });
      });
    });
  }

  /** Renews a lease and calls `reply` with its TTL (0 if it does not exist). A failed commit leaves no reply. */
  keepAlive(lease: LeaseId, reply: (ttlMs: number) => void): void {
    if (this.#closed) return;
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
    this.#catchUp();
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
    const kept = this.#commit();
    this.#visibleRevision = this.store.revision;
    for (const reply of this.#replies.splice(0)) reply(kept);
    for (const read of [...this.#readers]) read();
    this.#arm();
  }

  /** Returns false if the pending changes were undone. */
  #commit(): boolean {
    const [changes, undos] = [this.#changes.splice(0), this.#undos.splice(0)];
    if (this.#unsaved !== undefined) for (const change of changes) this.#unsaved.add(change);
    else if (changes.length > 0 && !this.#write(changes)) {
      for (const undo of undos.toReversed()) undo();
      this.#unsaved = new UnsavedChanges();
      return false;
    }
    return true;
  }

  #catchUp(): void {
    if (this.#unsaved !== undefined && this.#write(this.#unsaved.list(this.#visibleRevision)))
      this.#unsaved = undefined;
  }

  #write(changes: readonly MvccChange[]): boolean {
    try {
      this.#options.opened.file.commit(changes);
      return true;
    } catch (error) {
      this.#lastError = errorMessage(error);
      clearTimeout(this.#retry);
      this.#retry = setTimeout(() => this.#catchUp(), RETRY_MS);
      return false;
    }
  }

  #describeFailure(): string {
    return `the store file cannot be written: ${this.#lastError}; ${DISK_REMEDY}`;
  }

  /**
   * Sets the lease expiry timer. A running timer is only moved to an earlier time. If the next expiry is later, the
   * timer fires first and is then set again.
   */
  #arm(): void {
    const due = this.store.nextTimeout() ?? Infinity;
    if (due >= this.#timerAt || this.#closed) return;
    clearTimeout(this.#timer);
    const { clock } = this.#options;
    this.#timerAt = due;
    this.#timer = setTimeout(() => this.#onTimer(), Math.min(Math.max(0, Math.ceil(due - clock.now())), MAX_TIMER_MS));
    this.#timer.unref();
  }

  #onTimer(): void {
    this.#timerAt = Infinity;
    this.store.advance(this.#options.clock.now());
    this.#schedule();
  }
}

function writesRecords(operation: StoreOperation): boolean {
  const steps = operation.type === 'txn' ? [...operation.success, ...operation.failure] : [];
  return steps.some(({ type, key }) => type !== 'get' && !key.startsWith(SESSION_KEYS.start));
}
