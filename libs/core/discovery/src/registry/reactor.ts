import { backoffMs, Deadlines, Queue } from '@xylem/base';
import type { Instant } from '@xylem/base';
import type { KeyValue, StoreOperation, StoreOutcome, StoreResult, TxnOperation, TxnStep } from '@xylem/store/types';
import type { RegistryConfig, RegistryEffect, RegistryReport } from './types.ts';

const OPERATION_TIMEOUT_MS = 2_000;
/** Initial and maximum delays of the exponential backoff for failed store operations. */
const RETRY = { minMs: 50, maxMs: 1_000 } as const;

interface PendingOperation {
  readonly request: StoreOperation;
  readonly done: (outcome: StoreOutcome) => void;
  /** Highest store revision seen when the request was sent. */
  sentAt: bigint;
}

/**
 * Provides the registry core's components with an effect queue, named timers and store requests with callbacks. Store
 * operations above the concurrency limit are queued.
 */
export class Reactor {
  readonly config: RegistryConfig;
  /** Called the first time that a response shows that the store was rolled back. Assigned once. */
  onRollback: () => void = () => undefined;
  now: Instant;
  readonly #effects = new Queue<RegistryEffect>();
  readonly #deadlines = new Deadlines<string>();
  readonly #runs = new Map<string, (lateMs: number) => void>();
  readonly #pending = new Map<number, PendingOperation>();
  readonly #queue = new Queue<number>();
  #operation = 0;
  #inFlight = 0;
  #failuresInRow = 0;
  #lastFailure = '';
  /** Highest store revision seen. */
  #newest = 0n;
  #wentBack = '';

  constructor(config: RegistryConfig, now: Instant) {
    this.config = config;
    this.now = now;
  }

  emit(effect: RegistryEffect): void {
    this.#effects.push(effect);
  }

  report(report: RegistryReport): void {
    this.#effects.push({ type: 'report', report });
  }

  pollEffect(): RegistryEffect | undefined {
    return this.#effects.shift();
  }

  // ---- time --------------------------------------------------------------------------------------------------------

  /** Calls `run` after `delayMs`, replacing any timer with the same name. `lateMs` is how late the timer fired. */
  after(name: string, delayMs: number, run: (lateMs: number) => void): void {
    this.#deadlines.set(name, this.now + delayMs);
    this.#runs.set(name, run);
  }

  cancel(name: string): void {
    this.#deadlines.set(name, undefined);
    this.#runs.delete(name);
  }

  nextTimeout(): Instant | undefined {
    return this.#deadlines.next();
  }

  timeout(): void {
    for (;;) {
      const at = this.#deadlines.next();
      const name = this.#deadlines.takeDue(this.now);
      if (at === undefined || name === undefined) return;
      const run = this.#runs.get(name);
      this.#runs.delete(name);
      run?.(this.now - at);
    }
  }

  /** Returns the delay before retry number `attempt` (starting at 1) of a store operation. */
  retryDelay(attempt: number): number {
    return backoffMs(attempt - 1, RETRY);
  }

  // ---- store -------------------------------------------------------------------------------------------------------

  request(request: StoreOperation, done: (outcome: StoreOutcome) => void): void {
    this.#operation += 1;
    this.#pending.set(this.#operation, { request, done, sentAt: 0n });
    this.#queue.push(this.#operation);
    this.#sendWaiting();
  }

  replied(operation: number, outcome: StoreOutcome): void {
    const pending = this.#pending.get(operation);
    if (pending === undefined)
      throw new Error(`bug in membership: operation ${operation} has a response but was never requested`);
    this.#pending.delete(operation);
    this.#inFlight -= 1;
    if (outcome.status === 'unknown' || (outcome.status === 'failed' && outcome.cause === 'unavailable'))
      this.failed(outcome.detail);
    else this.storeResponded();
    pending.done(this.#checkHistory(outcome, pending));
    this.#sendWaiting();
  }

  #sendWaiting(): void {
    while (this.#inFlight < this.config.maxOperations) {
      const operation = this.#queue.shift();
      const pending = operation === undefined ? undefined : this.#pending.get(operation);
      if (operation === undefined || pending === undefined) return;
      pending.sentAt = this.#newest;
      this.#inFlight += 1;
      this.emit({ type: 'request', operation, request: pending.request, timeoutMs: OPERATION_TIMEOUT_MS });
    }
  }

  storeResponded(): void {
    this.#failuresInRow = 0;
  }

  /** Records that the store did not respond or closed a watch. */
  failed(detail: string): void {
    this.#failuresInRow += 1;
    this.#lastFailure = detail;
  }

  get failuresInRow(): number {
    return this.#failuresInRow;
  }

  get lastFailure(): string {
    return this.#lastFailure;
  }

  /** Records a revision that the store is known to have reached. */
  saw(revision: bigint): void {
    if (revision > this.#newest) this.#newest = revision;
  }

  /** Error message if the store was restored from an older backup and cannot be trusted. Empty otherwise. */
  get rollbackError(): string {
    return this.#wentBack;
  }

  /** Detects a rollback. A linearizable response cannot be older than a revision seen before the request was sent. */
  #checkHistory(outcome: StoreOutcome, { request, sentAt }: PendingOperation): StoreOutcome {
    // Skip lease operations, because etcd answers them from one member's local state, whose revision may lag.
    if (outcome.status !== 'done' || outcome.result.type.startsWith('lease')) return outcome;
    const { revision } = outcome.header;
    if (revision < (wrote(request, outcome.result) ? sentAt + 1n : sentAt))
      this.rolledBack(formatRollbackError(this.config.storeName, sentAt, revision));
    this.saw(revision);
    return this.#wentBack === '' ? outcome : { status: 'unknown', detail: this.#wentBack };
  }

  /** Stops trusting the store. Only the first call has an effect. */
  rolledBack(detail: string): void {
    if (this.#wentBack !== '') return;
    this.#wentBack = detail;
    this.onRollback();
  }
}

export const ROLLBACK_REMEDY =
  'stop xylem server or all registries, and run xylem restore --accept-rollback with the same --dir or --config';

/** Formats the error message, with its remedy, for a store that was restored from an older backup. */
export function formatRollbackError(storeName: string, seen: bigint, present: bigint): string {
  return `the store at ${storeName} was restored from an older backup: its revision dropped from ${seen} to ${present}; ${ROLLBACK_REMEDY}`;
}

/** Builds a transaction that runs `success` if `compares` hold, and otherwise reads the keys in `failure`. */
export function buildTxn(
  compares: TxnOperation['compares'],
  success: TxnStep,
  failure: readonly string[] = [],
): TxnOperation {
  return { type: 'txn', compares, success: [success], failure: failure.map((key) => ({ type: 'get', key })) };
}

/** Returns whether a transaction's comparisons held, or undefined if it failed or its outcome is unknown. */
export function txnSucceeded(outcome: StoreOutcome): boolean | undefined {
  return outcome.status === 'done' && outcome.result.type === 'txn' ? outcome.result.succeeded : undefined;
}

/** Returns the result of a `get` step. Steps are numbered from 0 within the branch that ran. */
export function getTxnResult(outcome: StoreOutcome, step: number): KeyValue | undefined {
  return outcome.status === 'done' && outcome.result.type === 'txn' ? outcome.result.steps[step] : undefined;
}

export function isLeaseExpired(outcome: StoreOutcome): boolean {
  return outcome.status === 'failed' && outcome.cause === 'lease-not-found';
}

/** Reports whether the operation is certain to have created a new revision. */
function wrote(request: StoreOperation, result: StoreResult): boolean {
  if (request.type !== 'txn' || result.type !== 'txn') return false;
  return (result.succeeded ? request.success : request.failure).some((step) => step.type === 'put');
}
