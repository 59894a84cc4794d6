import { Deadlines, Queue } from '@xylem/base';
import type { Instant } from '@xylem/base';
import type { KeyValue, StoreOperation, StoreOutcome, StoreResult, TxnOperation, TxnStep } from '@xylem/store/types';
import type { RegistryConfig, RegistryEffect, RegistryReport } from './types.ts';

/** Deadline of one store operation. */
const OPERATION_TIMEOUT_MS = 2_000;
/** First and greatest pause before a failed store operation is tried again; doubling. */
const RETRY_MIN_MS = 50;
const RETRY_MAX_MS = 1_000;

interface Asked {
  readonly request: StoreOperation;
  readonly done: (outcome: StoreOutcome) => void;
  /** Greatest revision that the store was seen at when the request was sent. */
  sentAt: bigint;
}

/**
 * Where the parts of the core meet their surroundings: effects go out here, deadlines and answers of the store come
 * back to whoever asked for them. Store operations beyond the bound wait in line.
 */
export class Reactor {
  readonly config: RegistryConfig;
  /** Set once: told when an answer shows for the first time that the store went back in time. */
  onWentBack: () => void = () => undefined;
  now: Instant;
  readonly #effects = new Queue<RegistryEffect>();
  readonly #deadlines = new Deadlines<string>();
  readonly #runs = new Map<string, (lateMs: number) => void>();
  readonly #asked = new Map<number, Asked>();
  readonly #line = new Queue<number>();
  #operation = 0;
  #inFlight = 0;
  #failuresInRow = 0;
  #lastFailure = '';
  /** Greatest revision that the store was seen at. */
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

  /** Runs `run` after `delayMs` unless the deadline of that name is set anew. `lateMs` tells how late. */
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

  /** Pause before attempt `attempt` (from 1) of a failed store operation. */
  retryDelay(attempt: number): number {
    return Math.min(RETRY_MAX_MS, RETRY_MIN_MS * 2 ** Math.min(attempt - 1, 16));
  }

  // ---- store -------------------------------------------------------------------------------------------------------

  request(request: StoreOperation, done: (outcome: StoreOutcome) => void): void {
    this.#operation += 1;
    this.#asked.set(this.#operation, { request, done, sentAt: 0n });
    this.#line.push(this.#operation);
    this.#sendWaiting();
  }

  replied(operation: number, outcome: StoreOutcome): void {
    const asked = this.#asked.get(operation);
    if (asked === undefined)
      throw new Error(`bug in membership: operation ${operation} was answered without being asked`);
    this.#asked.delete(operation);
    this.#inFlight -= 1;
    if (outcome.status === 'unknown' || (outcome.status === 'failed' && outcome.cause === 'unavailable'))
      this.failed(outcome.detail);
    else this.heardFromStore();
    asked.done(this.#checkHistory(outcome, asked));
    this.#sendWaiting();
  }

  #sendWaiting(): void {
    while (this.#inFlight < this.config.maxOperations) {
      const operation = this.#line.shift();
      const asked = operation === undefined ? undefined : this.#asked.get(operation);
      if (operation === undefined || asked === undefined) return;
      asked.sentAt = this.#newest;
      this.#inFlight += 1;
      this.emit({ type: 'request', operation, request: asked.request, timeoutMs: OPERATION_TIMEOUT_MS });
    }
  }

  heardFromStore(): void {
    this.#failuresInRow = 0;
  }

  /** The store did not answer, or ended a watch. */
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

  /** The store was certainly at this revision. */
  saw(revision: bigint): void {
    if (revision > this.#newest) this.#newest = revision;
  }

  /** Why nothing that the store says counts any more: it was put back to an older backup. Empty while it was not. */
  get wentBack(): string {
    return this.#wentBack;
  }

  /** A linearizable answer is never of an older revision than one that was seen before it was asked for. */
  #checkHistory(outcome: StoreOutcome, { request, sentAt }: Asked): StoreOutcome {
    // etcd answers lease requests from the member's own state, whose revision may lag.
    if (outcome.status !== 'done' || outcome.result.type.startsWith('lease')) return outcome;
    const { revision } = outcome.header;
    const isFirst = this.#wentBack === '';
    if (isFirst && revision < (wrote(request, outcome.result) ? sentAt + 1n : sentAt))
      this.#wentBack = restoredDetail(this.config.storeName, sentAt, revision);
    this.saw(revision);
    if (this.#wentBack === '') return outcome;
    if (isFirst) this.onWentBack();
    return { status: 'unknown', detail: this.#wentBack };
  }
}

/** For people: what happened, and what to do about it. */
export function restoredDetail(storeName: string, seen: bigint, present: bigint): string {
  return (
    `the store at ${storeName} was restored from an older backup: it was at revision ${seen} and is at ${present}; ` +
    'restore it again with --bump-revision 1000000000 --mark-compacted, then restart the registries'
  );
}

/** Keys are changed only as `compares` allows; else `failure`, a list of keys, is read in the same revision. */
export function txn(
  compares: TxnOperation['compares'],
  success: TxnStep,
  failure: readonly string[] = [],
): TxnOperation {
  return { type: 'txn', compares, success: [success], failure: failure.map((key) => ({ type: 'get', key })) };
}

/** Whether a transaction did what it was for; undefined when it is not known, or failed. */
export function succeeded(outcome: StoreOutcome): boolean | undefined {
  return outcome.status === 'done' && outcome.result.type === 'txn' ? outcome.result.succeeded : undefined;
}

/** What a `get` step found; steps are numbered from 0 in the branch that ran. */
export function found(outcome: StoreOutcome, step: number): KeyValue | undefined {
  return outcome.status === 'done' && outcome.result.type === 'txn' ? outcome.result.steps[step] : undefined;
}

/** Whether the operation failed because the lease it names is over. */
export function hasLapsed(outcome: StoreOutcome): boolean {
  return outcome.status === 'failed' && outcome.cause === 'lease-not-found';
}

/** Whether the operation certainly made a revision. */
function wrote(request: StoreOperation, result: StoreResult): boolean {
  if (request.type !== 'txn' || result.type !== 'txn') return false;
  return (result.succeeded ? request.success : request.failure).some((step) => step.type === 'put');
}
