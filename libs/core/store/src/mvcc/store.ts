import type { Instant } from '@xylem/base';
import type {
  Compare,
  KeyValue,
  LeaseId,
  StoreEvent,
  StoreFailure,
  StoreOperation,
  StoreResult,
  TxnOperation,
  TxnStep,
} from '../types.ts';
import { Leases } from './leases.ts';
import type { LeaseGrant, LeaseIdSource } from './leases.ts';

export interface MvccConfig {
  /** Total size of keys and values at which writes are rejected. Unlimited by default. */
  readonly quotaBytes?: number;
  /**
   * Number of revisions of history to retain. Fewer are kept if they take over a quarter of the quota. Default 10,000.
   */
  readonly keepRevisions?: number;
  /** Called with each change, which must be persisted before the operation's result is delivered. */
  readonly onChange?: (change: MvccChange) => void;
  /**
   * Called with a function that takes back a step of a change. Undo the newest step first, and only while nobody has
   * seen it. Its revision stays used, and has no events.
   */
  readonly onUndoable?: (undo: () => void) => void;
}

/** The durable state of a store. It is immutable, so stores created from the same state are independent. */
export interface MvccState {
  readonly revision: bigint;
  readonly keys: readonly KeyValue[];
  readonly leases: readonly LeaseGrant[];
}

/** A change that must be persisted to rebuild the store. Changes are reported in order. */
export type MvccChange =
  | { readonly type: 'committed'; readonly revision: bigint; readonly events: readonly StoreEvent[] }
  | { readonly type: 'leaseGranted'; readonly lease: LeaseGrant }
  | { readonly type: 'leaseEnded'; readonly lease: LeaseId };

/** An operation that was definitely not executed. */
export interface MvccRejection {
  readonly type: 'refusal';
  readonly cause: StoreFailure;
  readonly detail: string;
}

/** The result of reading history: the events up to `revision`, or `compacted` if they have been discarded. */
export type MvccHistoryResult =
  | { readonly type: 'changes'; readonly events: readonly StoreEvent[]; readonly revision: bigint }
  | { readonly type: 'compacted' };

const MIN_LEASE_SECONDS = 2;
/** Transaction limits, matching etcd's defaults. */
const MAX_TXN_STEPS = 128;
const MAX_REQUEST_BYTES = 1.5 * 1024 * 1024;
/** Estimated overhead per key, in memory and in the file. */
const KEY_OVERHEAD_BYTES = 256;

const LEASE_NOT_FOUND = refusal('lease-not-found', 'lease not found');

/**
 * An in-memory key-value store with revisions, transactions, leases and recent event history. It behaves like etcd,
 * except that it cannot read keys at past revisions. It performs no I/O and reads no clock. `now` must never decrease,
 * and every method that takes it first expires any leases that are due.
 */
export class MvccStore {
  readonly #config: MvccConfig;
  readonly #random: LeaseIdSource;
  readonly #keys: Map<string, KeyValue>;
  readonly #leases: Leases;
  #revision: bigint;
  /** Events of recent revisions, oldest first. */
  #history: (readonly StoreEvent[])[] = [[]];
  #keyBytes = 0;
  #historyBytes = 0;

  /** Creates an empty store, or restores one from `state`. Restored leases get their full TTL again. */
  constructor(config: MvccConfig, random: LeaseIdSource, now: Instant, state?: MvccState) {
    this.#config = config;
    this.#random = random;
    this.#revision = state?.revision ?? 1n;
    this.#keys = new Map(state?.keys.map((kv) => [kv.key, kv]));
    this.#leases = new Leases(state?.leases ?? [], now);
    for (const kv of this.#keys.values()) this.#keyBytes += bytesOf(kv);
  }

  /** Returns the durable state. Restoring an older snapshot simulates restoring a backup. */
  snapshot(): MvccState {
    const leases = this.#leases.list().map(({ id, ttlSeconds }) => ({ id, ttlSeconds }));
    return { revision: this.#revision, keys: [...this.#keys.values()], leases };
  }

  /** Newest revision; 1n before the first write. */
  get revision(): bigint {
    return this.#revision;
  }

  execute(operation: StoreOperation, now: Instant): StoreResult | MvccRejection {
    this.advance(now);
    switch (operation.type) {
      case 'txn':
        return this.#txn(operation);
      case 'range':
        return this.#range(operation);
      case 'leaseGrant': {
        if (this.isFull) return noSpace();
        const seconds = Math.max(MIN_LEASE_SECONDS, Math.ceil(operation.ttlMs / 1_000));
        const lease = this.#leases.grant(seconds, this.#random, now);
        this.#config.onChange?.({ type: 'leaseGranted', lease });
        this.#config.onUndoable?.(() => this.#leases.end(lease.id));
        return { type: 'leaseGrant', lease: lease.id, ttlMs: lease.ttlSeconds * 1_000 };
      }
      case 'leaseRevoke':
        return this.#endLease(operation.lease) ? { type: 'leaseRevoke' } : LEASE_NOT_FOUND;
    }
  }

  /** Renews a lease and returns its TTL in milliseconds, or 0 if it does not exist. */
  keepAlive(lease: LeaseId, now: Instant): number {
    this.advance(now);
    return (this.#leases.keepAlive(lease, now)?.ttlSeconds ?? 0) * 1_000;
  }

  /** Returns the current keys in [from, to), in order. */
  list(from: string, to: string): readonly KeyValue[] {
    return [...this.#keys.values()]
      .filter(({ key }) => key >= from && key < to)
      .sort((a, b) => (a.key < b.key ? -1 : 1));
  }

  /** Returns the expiry time of a lease, or undefined if it does not exist. */
  leaseExpiry(lease: LeaseId): Instant | undefined {
    return this.#leases.expiry(lease);
  }

  /** Returns all lease IDs in order of expiry. */
  leases(): readonly LeaseId[] {
    return this.#leases.list().map(({ id }) => id);
  }

  /** Returns the events for keys in [start, end) from revision `from` through `upTo` or the latest revision. */
  changesSince(
    from: bigint,
    upTo: bigint,
    { start, end }: { readonly start: string; readonly end: string },
  ): MvccHistoryResult {
    const oldest = this.#revision + 1n - BigInt(this.#history.length);
    if (from < oldest) return { type: 'compacted' };
    const last = upTo < this.#revision ? upTo : this.#revision;
    const revisions = this.#history.slice(Number(from - oldest), Number(last - oldest) + 1);
    return {
      type: 'changes',
      events: revisions.flat().filter((event) => isWithin(keyOf(event), start, end)),
      revision: last,
    };
  }

  /** Discards the history of all revisions except the latest. */
  compact(): void {
    this.#keepHistory(1);
  }

  /**
   * Advances to a later revision and discards all history, like an etcd restore with `--bump-revision
   * --mark-compacted`. Clients that saw the previous store therefore never see the revision decrease.
   */
  jump(revision: bigint): void {
    this.#revision = revision;
    this.#history = [[]];
    this.#historyBytes = 0;
    this.#config.onChange?.({ type: 'committed', revision, events: [] });
  }

  /** Expires the leases that are due. */
  advance(now: Instant): void {
    for (const { id } of this.#leases.due(now)) this.#endLease(id);
  }

  /** Returns when to call `advance` next, or undefined if there are no leases. */
  nextTimeout(): Instant | undefined {
    return this.#leases.nextDue();
  }

  /** Returns all matching keys regardless of the limit, because a later page could not be read at the same revision. */
  #range({ key, end, revision }: Extract<StoreOperation, { type: 'range' }>): StoreResult | MvccRejection {
    if (revision > this.#revision) return refusal('refused', `revision ${revision} is in the future`);
    if (revision !== 0n && revision < this.#revision) return refusal('compacted', `revision ${revision} was compacted`);
    return { type: 'range', kvs: this.list(key, end), more: false };
  }

  #txn(operation: TxnOperation): StoreResult | MvccRejection {
    const { compares, success, failure } = operation;
    const refused = checkTxn(operation);
    if (refused !== undefined) return refused;
    if (this.isFull && [...success, ...failure].some(({ type }) => type === 'put')) return noSpace();
    const succeeded = compares.every((compare) => this.#holds(compare));
    const steps = succeeded ? success : failure;
    if (steps.some((step) => step.type === 'put' && step.lease !== 0n && !this.#leases.has(step.lease)))
      return LEASE_NOT_FOUND;
    const events: StoreEvent[] = [];
    const found = steps.map((step) => this.#perform(step, events));
    this.#commit(events);
    return { type: 'txn', succeeded, steps: found };
  }

  #holds(compare: Compare): boolean {
    const kv = this.#keys.get(compare.key);
    switch (compare.target) {
      case 'create':
        return (kv?.createRevision ?? 0n) === compare.equals;
      case 'mod':
        return (kv?.modRevision ?? 0n) === compare.equals;
      case 'value':
        return kv?.value === compare.equals;
    }
  }

  /** Executes one transaction step. Writes are assigned the next revision. */
  #perform(step: TxnStep, events: StoreEvent[]): KeyValue | undefined {
    const { key } = step;
    const before = this.#keys.get(key);
    if (step.type === 'get') return before;
    const modRevision = this.#revision + 1n;
    if (step.type === 'put') {
      const createRevision = before?.createRevision ?? modRevision;
      const kv = { key, value: step.value, createRevision, modRevision, lease: step.lease };
      this.#set(key, kv);
      events.push({ type: 'put', kv });
    } else if (before !== undefined) {
      this.#set(key, undefined);
      events.push({ type: 'delete', key, modRevision });
    }
    this.#config.onUndoable?.(() => this.#set(key, before));
    return undefined;
  }

  #set(key: string, kv: KeyValue | undefined): void {
    const before = this.#keys.get(key);
    this.#keyBytes += (kv ? bytesOf(kv) : 0) - (before ? bytesOf(before) : 0);
    if (kv === undefined) this.#keys.delete(key);
    else this.#keys.set(key, kv);
  }

  #commit(events: StoreEvent[]): void {
    if (events.length === 0) return;
    this.#revision += 1n;
    this.#history.push(events);
    this.#historyBytes += sizeOf(events);
    const { keepRevisions = 10_000, quotaBytes = Infinity } = this.#config;
    // Let the history exceed its limit by an eighth before trimming, because each trim copies the array.
    if (this.#history.length > keepRevisions * 1.125) this.#keepHistory(keepRevisions);
    if (this.#historyBytes > quotaBytes / 4) this.#keepHistory(Math.ceil(this.#history.length / 2));
    this.#config.onChange?.({ type: 'committed', revision: this.#revision, events });
    this.#config.onUndoable?.(() => {
      if (this.#history.includes(events)) this.#historyBytes -= sizeOf(events.splice(0));
    });
  }

  #keepHistory(revisions: number): void {
    for (const events of this.#history.splice(0, this.#history.length - revisions))
      this.#historyBytes -= sizeOf(events);
  }

  #endLease(lease: LeaseId): boolean {
    const undo = this.#leases.end(lease);
    if (undo === undefined) return false;
    this.#config.onUndoable?.(undo);
    const events: StoreEvent[] = [];
    const keys = [...this.#keys.values()].filter((kv) => kv.lease === lease).map(({ key }) => key);
    for (const key of keys.sort()) this.#perform({ type: 'delete', key }, events);
    this.#commit(events);
    this.#config.onChange?.({ type: 'leaseEnded', lease });
    return true;
  }

  /** Whether the quota is used up, so that writes are refused. */
  get isFull(): boolean {
    return this.#keyBytes >= (this.#config.quotaBytes ?? Infinity);
  }
}

export function keyOf(event: StoreEvent): string {
  return event.type === 'put' ? event.kv.key : event.key;
}

function isWithin(key: string, start: string, end: string): boolean {
  return key >= start && key < end;
}

function bytesOf({ key, value }: KeyValue): number {
  return KEY_OVERHEAD_BYTES + key.length + value.length;
}

function sizeOf(events: readonly StoreEvent[]): number {
  return events.reduce((sum, event) => sum + (event.type === 'put' ? bytesOf(event.kv) : KEY_OVERHEAD_BYTES), 0);
}

/** Applies the validation that etcd performs before it reads any keys. */
function checkTxn({ compares, success, failure }: TxnOperation): MvccRejection | undefined {
  if (Math.max(compares.length, success.length, failure.length) > MAX_TXN_STEPS)
    return refusal(
      'refused',
      `a transaction may have at most ${MAX_TXN_STEPS} comparisons, and ${MAX_TXN_STEPS} operations in each branch`,
    );
  if ([...compares, ...success, ...failure].some(({ key }) => key === ''))
    return refusal('refused', 'a key must not be empty');
  for (const steps of [success, failure]) {
    const puts = steps.filter(({ type }) => type === 'put').map(({ key }) => key);
    const deletes = new Set(steps.filter(({ type }) => type === 'delete').map(({ key }) => key));
    if (new Set(puts).size < puts.length || puts.some((key) => deletes.has(key)))
      return refusal('refused', 'a transaction must not write the same key twice');
  }
  const bytes = [...success, ...failure].reduce(
    (total, step) => total + step.key.length + (step.type === 'put' ? step.value.length : 0),
    0,
  );
  return bytes > MAX_REQUEST_BYTES ? refusal('refused', 'the transaction is too large') : undefined;
}

function noSpace(): MvccRejection {
  return refusal('no-space', 'the store is full');
}

function refusal(cause: StoreFailure, detail: string): MvccRejection {
  return { type: 'refusal', cause, detail };
}
