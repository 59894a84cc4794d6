import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { AUTHORITY_PREFIX, AUTHORITY_PREFIX_END, endOfPrefix } from '@xylem/pki';
import type { TransactionPlan, TransactionStep, VersionedRecord } from '@xylem/pki';
import type { KeyValue, StoreOperation, StoreResult, TxnStep } from '@xylem/store/types';
import { RangeCursor } from '@xylem/store';
import type { RecordStore, StoreClient } from '@xylem/store';
import { STAMPS_PREFIX } from './checkpoints.ts';
import { StoreMirror } from './mirror.ts';
import { waitFor } from './waits.ts';

/** The store is temporarily unable to complete an operation. The message is a single line. */
export class StoreDownError extends Error {
  /** Whether the store refuses writes, but still answers reads. */
  readonly isUnwritable: boolean;

  constructor(detail: string, isUnwritable = false) {
    super(`the store is unavailable: ${detail}`);
    this.isUnwritable = isUnwritable;
    this.name = 'StoreDownError';
  }
}

export function isStoreUnwritable(error: unknown): boolean {
  return error instanceof StoreDownError && error.isUnwritable;
}

/** A transaction was sent, and may have been applied or may still be. */
export class UnknownCommitError extends StoreDownError {}

/** A stored record is invalid. This is an error so that a corrupt record is never mistaken for a missing one. */
export class RecordError extends Error {
  constructor(key: string) {
    super(
      `invalid record in the store at ${key}; restore the store from a backup, or run the Xylem release that wrote it`,
    );
    this.name = 'RecordError';
  }
}

export type RecordDecoder<Record> = (text: string) => Record | undefined;

/**
 * Access to the records that all replicas share. Reads are linearizable, and writes are compare-and-swap transactions.
 * Each request to the store is retried for up to `BUDGET_MS`.
 */
export interface RegistryStore {
  /** Reads one record. Rejects with a StoreDownError, or with a RecordError if the value is invalid. */
  read<Record>(key: string, decode: RecordDecoder<Record>): Promise<VersionedRecord<Record>>;
  /** Returns the records under a prefix that ends in `/`, in key order. Those that `decode` rejects are skipped. */
  list<Record>(prefix: string, decode: RecordDecoder<Record>): Promise<readonly VersionedRecord<Record>[]>;
  /** Iterates over the keys under a prefix that sort after `prefix + after`, reading from the store on demand. */
  scan(prefix: string, after: string): AsyncIterable<KeyValue>;
  /**
   * Commits a transaction. Resolves with false if a compared key has changed, in which case the caller should read
   * again; the transaction has then not been applied, and never will be. Rejects with an UnknownCommitError if the
   * outcome cannot be determined, and with another StoreDownError if nothing was written.
   */
  commit(plan: TransactionPlan): Promise<boolean>;
  /** A watched copy that may lag slightly. Use it for data pushed to clients, never as the basis of a write. */
  readonly mirror: StoreMirror;
  /** The highest revision that a response or the mirror has shown, or 0n. */
  readonly revision: bigint;
  /** Cancels the watch and all operations. Safe to call more than once. */
  close(): void;
}

interface Range {
  readonly kvs: readonly KeyValue[];
  readonly revision: bigint;
}

const OPERATION_MS = 1_500;
/** Total time allowed for one read or write, including retries. */
const BUDGET_MS = 4_000;
const RETRY_MS = 100;
const PAGE_SIZE = 1_000;
/** A scan starts with a small batch, because it often ends early, as when it serves one page of a list. */
const FIRST_SCAN_SIZE = 50;
const MS_PER_SECOND = 1_000;

/**
 * @param registry The registry name to write in stamps (see checkpoints.ts). If omitted, transactions are not stamped.
 */
export function openRegistryStore(
  store: RecordStore,
  onWatchLost: (detail: string) => void,
  registry?: string,
): RegistryStore {
  return new Store(store, onWatchLost, registry);
}

class Store implements RegistryStore {
  readonly mirror: StoreMirror;
  readonly #store: StoreClient;
  readonly #registry: string | undefined;
  #stampKey: string | undefined;
  #revision = 0n;
  #closed = false;

  constructor(store: RecordStore, onWatchLost: (detail: string) => void, registry: string | undefined) {
    this.#registry = registry;
    this.#store = store.connect({
      watched: { start: AUTHORITY_PREFIX, end: AUTHORITY_PREFIX_END },
      now: () => performance.now(),
      onNotification: (notification) => this.mirror.handleWatchEvent(notification),
    });
    this.mirror = new StoreMirror({
      list: () => this.#listMirrored(),
      openWatch: (watch, revision) => this.#store.openWatch(watch, revision),
      onLost: (detail) => {
        this.#stampKey = undefined;
        onWatchLost(detail);
      },
    });
  }

  get revision(): bigint {
    return this.#revision > this.mirror.revision ? this.#revision : this.mirror.revision;
  }

  async read<Record>(key: string, decode: RecordDecoder<Record>): Promise<VersionedRecord<Record>> {
    const found = await this.#get(key);
    if (found === undefined) return { key, record: undefined, modRevision: 0n, lease: 0n };
    const record = decode(found.value);
    if (record === undefined) throw new RecordError(key);
    return { key, record, modRevision: found.modRevision, lease: found.lease };
  }

  async list<Record>(prefix: string, decode: RecordDecoder<Record>): Promise<readonly VersionedRecord<Record>[]> {
    const reads: VersionedRecord<Record>[] = [];
    for await (const { kvs } of this.#pages(prefix, endOfPrefix(prefix))) {
      for (const { key, value, modRevision, lease } of kvs) {
        const record = this.mirror.findDecoded(key, value, decode) ?? decode(value);
        if (record !== undefined) reads.push({ key, record, modRevision, lease });
      }
    }
    return reads;
  }

  async *scan(prefix: string, after: string): AsyncIterable<KeyValue> {
    for await (const { kvs } of this.#pages(`${prefix}${after}\0`, endOfPrefix(prefix), FIRST_SCAN_SIZE)) yield* kvs;
  }

  async commit(plan: TransactionPlan): Promise<boolean> {
    const success = await Promise.all(plan.steps.map((step) => this.#step(step)));
    const compares = plan.compares.map(({ key, modRevision }) => ({
      key,
      target: 'mod' as const,
      equals: modRevision,
    }));
    const deadline = performance.now() + BUDGET_MS;
    // Why an attempt has no known outcome. From then on, only finding its values or a successful attempt settles it.
    let doubt: string | undefined;
    for (;;) {
      const stamps = this.#stamp(success);
      const outcome = await this.#attempt({ type: 'txn', compares, success: [...success, ...stamps], failure: [] });
      if (outcome.status === 'done' && outcome.result.type === 'txn' && outcome.result.succeeded) {
        if (stamps.length > 0) this.mirror.wrote(outcome.header.revision);
        return true;
      }
      if (outcome.status === 'unknown') doubt = outcome.detail;
      if (doubt !== undefined && (await this.#wasApplied(success, stamps, doubt))) return true;
      // An expired lease has deleted its record, so the comparisons would have failed too.
      if (outcome.status === 'done' || (outcome.status === 'failed' && outcome.cause === 'lease-not-found')) {
        if (doubt === undefined) return false;
        // The doubtful attempt may itself have caused the conflict, and been overwritten since.
        throw new UnknownCommitError(doubt);
      }
      if ((outcome.status === 'failed' && outcome.cause !== 'unavailable') || !this.#mayRetry(deadline)) {
        const isUnwritable = outcome.status === 'failed' && outcome.cause === 'no-space';
        throw new (doubt === undefined ? StoreDownError : UnknownCommitError)(doubt ?? outcome.detail, isUnwritable);
      }
      await waitFor('the store', sleep(RETRY_MS));
    }
  }

  close(): void {
    this.#closed = true;
    this.mirror.close();
    this.#store.close();
  }

  /**
   * Checks whether a transaction with an unknown outcome was applied. The values that it writes are unique, so finding
   * them in the store proves that it was. If they are absent, the transaction may still be in flight. Retrying is safe
   * in that case, because the retry compares revisions and so at most one of the two transactions can succeed.
   */
  async #wasApplied(steps: readonly TxnStep[], stamps: readonly TxnStep[], doubt: string): Promise<boolean> {
    try {
      for (const step of steps) {
        if (step.type === 'get') continue;
        const found = await this.#get(step.key);
        if (found?.value !== (step.type === 'put' ? step.value : undefined)) return false;
      }
      for (const { key } of stamps) this.mirror.wrote((await this.#get(key))?.modRevision ?? 0n);
      return true;
    } catch (error) {
      throw error instanceof StoreDownError ? new UnknownCommitError(doubt) : error;
    }
  }

  /** Returns the step that stamps a transaction, if it changes mirrored records. See checkpoints.ts. */
  #stamp(steps: readonly TxnStep[]): readonly TxnStep[] {
    const registry = this.#registry;
    if (registry === undefined || !steps.some(({ key }) => key.startsWith(AUTHORITY_PREFIX))) return [];
    this.#stampKey ??= `${STAMPS_PREFIX}${randomUUID()}`;
    return [{ type: 'put', key: this.#stampKey, value: JSON.stringify({ registry, atMs: Date.now() }), lease: 0n }];
  }

  async #step(step: TransactionStep): Promise<TxnStep> {
    switch (step.type) {
      case 'delete':
      case 'put':
        return step;
      case 'putFor': {
        const ttlMs = Math.max(MS_PER_SECOND, step.ttlMs);
        const granted = await this.#run({ type: 'leaseGrant', ttlMs });
        if (granted.type !== 'leaseGrant') throw new StoreDownError('the store did not grant a lease');
        return { type: 'put', key: step.key, value: step.value, lease: granted.lease };
      }
    }
  }

  async #get(key: string): Promise<KeyValue | undefined> {
    const result = await this.#run({ type: 'txn', compares: [], success: [{ type: 'get', key }], failure: [] });
    return result.type === 'txn' ? result.steps[0] : undefined;
  }

  /** Reuses the mirror's unchanged records, so that a reload does not hold two copies of the store. */
  async #listMirrored(): Promise<Range> {
    const reuse = (kv: KeyValue): KeyValue => {
      const known = this.mirror.entry(kv.key);
      return known?.modRevision === kv.modRevision && known.value === kv.value ? known : kv;
    };
    const pages: Range[] = [];
    for await (const { kvs, revision } of this.#pages(AUTHORITY_PREFIX, AUTHORITY_PREFIX_END))
      pages.push({ kvs: kvs.map(reuse), revision });
    return { kvs: pages.flatMap(({ kvs }) => kvs), revision: pages[0]?.revision ?? 0n };
  }

  async *#pages(start: string, end: string, firstSize = PAGE_SIZE): AsyncIterable<Range> {
    let revision = 0n;
    const cursor = new RangeCursor({ start, end });
    for (let limit = firstSize; ; limit = Math.min(2 * limit, PAGE_SIZE)) {
      const page = await this.#runWithRetry({ type: 'range', ...cursor.range, revision, limit });
      if (page.result.type !== 'range') throw new StoreDownError('unexpected response to a range request');
      // Read all pages at the revision of the first one.
      if (revision === 0n) revision = page.header.revision;
      yield { kvs: page.result.kvs, revision };
      if (!cursor.advance(page.result)) return;
    }
  }

  async #run(operation: StoreOperation): Promise<StoreResult> {
    return (await this.#runWithRetry(operation)).result;
  }

  /** Retries an idempotent operation until it succeeds or the time budget runs out. */
  async #runWithRetry(
    operation: StoreOperation,
  ): Promise<Extract<Awaited<ReturnType<StoreClient['run']>>, { status: 'done' }>> {
    const deadline = performance.now() + BUDGET_MS;
    for (;;) {
      const outcome = await this.#attempt(operation);
      if (outcome.status === 'done') return outcome;
      const final = outcome.status === 'failed' && outcome.cause !== 'unavailable';
      if (final || !this.#mayRetry(deadline)) throw new StoreDownError(outcome.detail);
      await waitFor('the store', sleep(RETRY_MS));
    }
  }

  async #attempt(operation: StoreOperation): ReturnType<StoreClient['run']> {
    const outcome = await waitFor('the store', this.#store.run(operation, OPERATION_MS));
    if (outcome.status === 'done' && outcome.header.revision > this.#revision) this.#revision = outcome.header.revision;
    return outcome;
  }

  #mayRetry(deadline: number): boolean {
    return !this.#closed && performance.now() + RETRY_MS <= deadline;
  }
}
