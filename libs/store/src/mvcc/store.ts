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
import type { LeaseGrant, Random } from './leases.ts';

export interface MvccConfig {
  /** Writes are refused once the keys take this much. Default: no bound. */
  readonly quotaBytes?: number;
  /** The events of so many revisions are kept, and of fewer where they take more than a quarter of the quota. Default 10,000. */
  readonly keepRevisions?: number;
  /** Told what has to be written down before the call that caused it is answered. */
  readonly onChange?: (change: MvccChange) => void;
}

/** All that outlives a restart. A value: restoring it twice gives two stores that know nothing of each other. */
export interface MvccState {
  readonly revision: bigint;
  readonly keys: readonly KeyValue[];
  readonly leases: readonly LeaseGrant[];
}

/** What has to be written down so that a store can be made again; in the order in which it happened. */
export type MvccChange =
  | { readonly type: 'committed'; readonly revision: bigint; readonly events: readonly StoreEvent[] }
  | { readonly type: 'leaseGranted'; readonly lease: LeaseGrant }
  | { readonly type: 'leaseEnded'; readonly lease: LeaseId };

/** An operation that was certainly not executed. */
export interface Refusal {
  readonly type: 'refusal';
  readonly cause: StoreFailure;
  readonly detail: string;
}

/** What a watch has to tell: whole revisions up to `revision`, or that the revisions it wanted are gone. */
export type Changes =
  | { readonly type: 'changes'; readonly events: readonly StoreEvent[]; readonly revision: bigint }
  | { readonly type: 'compacted' };

const MIN_LEASE_SECONDS = 2;
/** etcd's default bounds of one transaction. */
const MAX_TXN_STEPS = 128;
const MAX_REQUEST_BYTES = 1.5 * 1024 * 1024;
/** What a key costs beside its name and value: a rough figure for the record, its place in the map and in the file. */
const KEY_OVERHEAD_BYTES = 256;

const LEASE_NOT_FOUND = refusal('lease-not-found', 'there is no such lease');

/**
 * A store of keys with revisions, transactions, leases and the events of recent revisions. Does what etcd does for the same operation,
 * but for reading the past: of that it has events only. Performs no I/O and reads no clock. `now` never goes backwards; a method that
 * takes it first ends the leases due.
 */
export class MvccStore {
  readonly #config: MvccConfig;
  readonly #random: Random;
  readonly #keys: Map<string, KeyValue>;
  readonly #leases: Leases;
  #revision: bigint;
  /** Events of the last revisions, the newest last. */
  #history: (readonly StoreEvent[])[] = [[]];
  #keyBytes = 0;
  #historyBytes = 0;

  /** Without `state` the store is new. Its leases get their whole time again: how much was left is not written down. */
  constructor(config: MvccConfig, random: Random, now: Instant, state?: MvccState) {
    this.#config = config;
    this.#random = random;
    this.#revision = state?.revision ?? 1n;
    this.#keys = new Map(state?.keys.map((kv) => [kv.key, kv]));
    this.#leases = new Leases(state?.leases ?? [], now);
    for (const kv of this.#keys.values()) this.#keyBytes += bytesOf(kv);
  }

  /** What a restart would keep; restore an older one to play a backup. */
  snapshot(): MvccState {
    const leases = this.#leases.list().map(({ id, ttlSeconds }) => ({ id, ttlSeconds }));
    return { revision: this.#revision, keys: [...this.#keys.values()], leases };
  }

  /** Newest revision; 1n before the first write. */
  get revision(): bigint {
    return this.#revision;
  }

  execute(operation: StoreOperation, now: Instant): StoreResult | Refusal {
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
        return { type: 'leaseGrant', lease: lease.id, ttlMs: lease.ttlSeconds * 1_000 };
      }
      case 'leaseRevoke':
        return this.#endLease(operation.lease) ? { type: 'leaseRevoke' } : LEASE_NOT_FOUND;
    }
  }

  /** Gives a lease its whole time again; answers how long that is, 0 when there is no such lease. */
  keepAlive(lease: LeaseId, now: Instant): number {
    this.advance(now);
    return (this.#leases.keepAlive(lease, now)?.ttlSeconds ?? 0) * 1_000;
  }

  /** Keys in [from, to) as they are now, in order. */
  list(from: string, to: string): readonly KeyValue[] {
    return [...this.#keys.values()]
      .filter(({ key }) => key >= from && key < to)
      .sort((a, b) => (a.key < b.key ? -1 : 1));
  }

  /** When a lease expires; undefined when there is no such lease. */
  leaseExpiry(lease: LeaseId): Instant | undefined {
    return this.#leases.expiry(lease);
  }

  /** Those that end first before the others. */
  leases(): readonly LeaseId[] {
    return this.#leases.list().map(({ id }) => id);
  }

  /** What happened to keys in [start, end) from revision `from` to `upTo`, or to the newest. */
  changesSince(from: bigint, upTo: bigint, { start, end }: { readonly start: string; readonly end: string }): Changes {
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

  /** Forgets the events of all revisions but the newest. */
  compact(): void {
    this.#keepHistory(1);
  }

  /**
   * Goes on from a later revision, without history: what etcd does for a backup that is restored with
   * `--bump-revision --mark-compacted`. So revisions never go back for those who saw the store before.
   */
  jump(revision: bigint): void {
    this.#revision = revision;
    this.#history = [[]];
    this.#historyBytes = 0;
    this.#config.onChange?.({ type: 'committed', revision, events: [] });
  }

  /** Ends leases that are due. */
  advance(now: Instant): void {
    for (const { id } of this.#leases.due(now)) this.#endLease(id);
  }

  /** When to call `advance` next; undefined: never. */
  nextTimeout(): Instant | undefined {
    return this.#leases.nextDue();
  }

  /** All keys in one answer, whatever the limit: who reads on as of that revision finds that there is no more. */
  #range({ key, end, revision }: Extract<StoreOperation, { type: 'range' }>): StoreResult | Refusal {
    if (revision > this.#revision) return refusal('refused', `revision ${revision} has not happened yet`);
    if (revision !== 0n && revision < this.#revision) return refusal('compacted', `revision ${revision} was compacted`);
    return { type: 'range', kvs: this.list(key, end), more: false };
  }

  #txn(operation: TxnOperation): StoreResult | Refusal {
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

  /** Writes are of the next revision. */
  #perform(step: TxnStep, events: StoreEvent[]): KeyValue | undefined {
    const { key } = step;
    const before = this.#keys.get(key);
    if (step.type === 'get') return before;
    if (before !== undefined) this.#keyBytes -= bytesOf(before);
    const modRevision = this.#revision + 1n;
    if (step.type === 'put') {
      const createRevision = before?.createRevision ?? modRevision;
      const kv = { key, value: step.value, createRevision, modRevision, lease: step.lease };
      this.#keys.set(key, kv);
      this.#keyBytes += bytesOf(kv);
      events.push({ type: 'put', kv });
    } else if (this.#keys.delete(key)) events.push({ type: 'delete', key, modRevision });
    return undefined;
  }

  #commit(events: readonly StoreEvent[]): void {
    if (events.length === 0) return;
    this.#revision += 1n;
    this.#history.push(events);
    this.#historyBytes += sizeOf(events);
    const { keepRevisions = 10_000, quotaBytes = Infinity } = this.#config;
    // An eighth more at a time: each cut copies the list.
    if (this.#history.length > keepRevisions * 1.125) this.#keepHistory(keepRevisions);
    if (this.#historyBytes > quotaBytes / 4) this.#keepHistory(Math.ceil(this.#history.length / 2));
    this.#config.onChange?.({ type: 'committed', revision: this.#revision, events });
  }

  #keepHistory(revisions: number): void {
    for (const events of this.#history.splice(0, this.#history.length - revisions))
      this.#historyBytes -= sizeOf(events);
  }

  #endLease(lease: LeaseId): boolean {
    if (!this.#leases.end(lease)) return false;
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

function keyOf(event: StoreEvent): string {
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

/** What etcd refuses without a look at the keys. */
function checkTxn({ compares, success, failure }: TxnOperation): Refusal | undefined {
  if (Math.max(compares.length, success.length, failure.length) > MAX_TXN_STEPS)
    return refusal('refused', `a transaction has at most ${MAX_TXN_STEPS} steps`);
  if ([...compares, ...success, ...failure].some(({ key }) => key === '')) return refusal('refused', 'a key is empty');
  for (const steps of [success, failure]) {
    const puts = steps.filter(({ type }) => type === 'put').map(({ key }) => key);
    const deletes = new Set(steps.filter(({ type }) => type === 'delete').map(({ key }) => key));
    if (new Set(puts).size < puts.length || puts.some((key) => deletes.has(key)))
      return refusal('refused', 'a transaction writes one key twice');
  }
  const bytes = [...success, ...failure].reduce(
    (total, step) => total + step.key.length + (step.type === 'put' ? step.value.length : 0),
    0,
  );
  return bytes > MAX_REQUEST_BYTES ? refusal('refused', 'the transaction is too large') : undefined;
}

function noSpace(): Refusal {
  return refusal('no-space', 'the store is full');
}

function refusal(cause: StoreFailure, detail: string): Refusal {
  return { type: 'refusal', cause, detail };
}
