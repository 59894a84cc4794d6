import { join } from 'node:path';
import type { LeaseId, StoreOperation, StoreOutcome } from '../types.ts';
import type { RecordStore, StoreClient, StoreClientOptions } from '../record-store.ts';
import { PauseAwareClock } from './clock.ts';
import { EmbeddedEngine } from './engine.ts';
import { embeddedMaintenance } from './maintenance.ts';
import { openStoreFileOnAnyDisk } from './read-only-file.ts';

export interface EmbeddedOptions {
  /** Directory of the store file. It is created if it does not exist. */
  readonly dataDir: string;
  /** Number of revisions of history to retain. Default 10,000. */
  readonly keepRevisions?: number;
}

/** Size at which writes are rejected. The whole store is held in memory. */
const QUOTA_BYTES = 256 * 1024 * 1024;
/** Approximate maximum number of revisions per watch notification. */
const BATCH_REVISIONS = 1_000n;

/**
 * Opens an in-process store that is backed by one file and is inaccessible to other processes. Throws an error that
 * names the file and the remedy if it cannot be opened.
 */
export function openEmbeddedStore(options: EmbeddedOptions): RecordStore {
  const { dataDir, keepRevisions = 10_000 } = options;
  const opened = openStoreFileOnAnyDisk(dataDir);
  const engine = new EmbeddedEngine({
    config: { keepRevisions, quotaBytes: QUOTA_BYTES },
    opened,
    clock: new PauseAwareClock(),
  });
  // The file may be an old backup, so advance the revision to the current Unix time in milliseconds. That number grows
  // faster than revisions do, so it is above every revision issued before.
  const advanceRevision = (): void => engine.advanceTo(BigInt(Date.now()));
  advanceRevision();
  return {
    name: join(dataDir, 'store.db'),
    connect: (client) => new EmbeddedClient(engine, client),
    copyFile: (path) => opened.file.copyTo(path),
    advanceRevision,
    maintain: () => embeddedMaintenance(engine, dataDir),
    close: () => engine.close(),
  };
}

class EmbeddedClient implements StoreClient {
  readonly #engine: EmbeddedEngine;
  readonly #options: StoreClientOptions;
  #watch: { readonly id: number; readonly stop: () => void } | undefined;
  #closed = false;

  constructor(engine: EmbeddedEngine, options: StoreClientOptions) {
    this.#engine = engine;
    this.#options = options;
  }

  run(operation: StoreOperation): Promise<StoreOutcome> {
    if (!this.#closed) return this.#engine.run(operation);
    return Promise.resolve({ status: 'failed', cause: 'unavailable', detail: 'the store client is closed' });
  }

  keepAlive(lease: LeaseId): void {
    const sentAt = this.#options.now();
    this.#engine.keepAlive(lease, (ttlMs) => {
      if (!this.#closed) this.#options.onNotification({ type: 'leaseKeptAlive', lease, sentAt, ttlMs });
    });
  }

  openWatch(watch: number, fromRevision: bigint): void {
    this.#watch?.stop();
    let next: bigint | undefined;
    const stop = this.#engine.follow(() => {
      if (next === undefined) this.#options.onNotification({ type: 'watchOpened', watch });
      next = this.#deliverEvents(watch, next ?? fromRevision);
    });
    this.#watch = { id: watch, stop };
  }

  closeWatch(watch: number): void {
    if (this.#watch?.id !== watch) return;
    this.#watch.stop();
    this.#watch = undefined;
  }

  close(): void {
    this.#closed = true;
    this.#watch?.stop();
    this.#watch = undefined;
  }

  /** Delivers all committed events from revision `from` onwards, and returns the next revision to deliver. */
  #deliverEvents(watch: number, from: bigint): bigint {
    const { onNotification, watched } = this.#options;
    const { store, visibleRevision: kept } = this.#engine;
    let next = from;
    while (this.#watch?.id === watch && next <= kept) {
      const upTo = kept - next < BATCH_REVISIONS ? kept : next + BATCH_REVISIONS;
      const changes = store.changesSince(next, upTo, watched);
      if (changes.type === 'compacted') {
        this.closeWatch(watch);
        onNotification({ type: 'watchCompacted', watch });
        break;
      }
      const { events, revision } = changes;
      next = revision + 1n;
      if (events.length > 0) onNotification({ type: 'watchAdvanced', watch, events, revision });
    }
    return next;
  }
}
