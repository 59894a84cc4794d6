import { MEMBERSHIP_PREFIX, MEMBERSHIP_PREFIX_END } from '@xylem/discovery';
import type { RegistryEvent } from '@xylem/discovery';
import type { MvccStore } from '@xylem/store/mvcc';
import { KeyedRandom } from './random.ts';
import type { Scheduler } from './scheduler.ts';

/** Currently active store faults. Each has been observed in real etcd clusters. */
export interface StoreFaults {
  /** Whether quorum is lost, so that no request is answered. */
  down: boolean;
  /** Probability that a request or its response is lost. The client cannot tell which. */
  unknownOutcome: number;
  /** Probability that a keepalive for an expired lease is wrongly acknowledged. */
  lyingKeepalive: number;
  /** Maximum extra delay of each watch event. */
  watchLagMs: number;
}

/** An event delivered on a watch. */
export type WatchUpdate = Extract<RegistryEvent, { readonly watch: number }>;

interface Watcher {
  readonly watch: number;
  /** First revision not yet delivered. */
  next: bigint;
  readonly notify: (event: WatchUpdate) => void;
  lastDelivery: number;
  /** Events held back while the store is down, oldest first. */
  readonly held: WatchUpdate[];
}

const MIN_DELAY_MS = 0.3;
const MAX_DELAY_MS = 4;
/** Retry interval for delivering held events. */
const HELD_MS = 20;

/** All open watches on the store. Each receives its events in order, with its own random delays. */
export class StoreWatches {
  readonly #scheduler: Scheduler;
  readonly #random: KeyedRandom;
  readonly #faults: StoreFaults;
  readonly #watchers = new Set<Watcher>();

  constructor(seed: number, scheduler: Scheduler, faults: StoreFaults) {
    this.#scheduler = scheduler;
    this.#random = new KeyedRandom(seed, 'watches');
    this.#faults = faults;
  }

  /** Opens a watch from revision `next`, or from now if it is zero. Returns a function that closes the watch. */
  open(store: MvccStore, watch: number, next: bigint, notify: (event: WatchUpdate) => void): () => void {
    const first = next === 0n ? store.revision + 1n : next;
    const watcher: Watcher = { watch, next: first, notify, lastDelivery: this.#scheduler.now, held: [] };
    this.#watchers.add(watcher);
    this.#deliver(watcher, { type: 'watchOpened', watch });
    this.pump(store);
    return () => void this.#watchers.delete(watcher);
  }

  /** Breaks every watch, as a restart of the store does. */
  breakAll(detail: string): void {
    for (const watcher of this.#watchers) this.#end(watcher, { type: 'watchLost', watch: watcher.watch, detail });
  }

  /** Delivers new store events to every watch. */
  pump(store: MvccStore): void {
    const { revision } = store;
    for (const watcher of this.#watchers) {
      const { watch, next } = watcher;
      if (next > revision) continue;
      const changes = store.changesSince(next, revision, { start: MEMBERSHIP_PREFIX, end: MEMBERSHIP_PREFIX_END });
      watcher.next = revision + 1n;
      if (changes.type === 'compacted') this.#end(watcher, { type: 'watchCompacted', watch });
      else if (changes.events.length > 0)
        this.#deliver(watcher, { type: 'watchAdvanced', watch, revision, events: changes.events });
    }
  }

  #end(watcher: Watcher, event: WatchUpdate): void {
    this.#watchers.delete(watcher);
    this.#deliver(watcher, event);
  }

  #deliver(watcher: Watcher, event: WatchUpdate): void {
    const lag = this.#random.between('lag', MIN_DELAY_MS, MAX_DELAY_MS + this.#faults.watchLagMs);
    watcher.lastDelivery = Math.max(this.#scheduler.now + lag, watcher.lastDelivery + 1e-6);
    this.#scheduler.at(watcher.lastDelivery, () => {
      watcher.held.push(event);
      if (watcher.held.length === 1) this.#release(watcher);
    });
  }

  /** Delivers held events in order, retrying until the store is up. */
  #release(watcher: Watcher): void {
    if (this.#faults.down) return void this.#scheduler.after(HELD_MS, () => this.#release(watcher));
    for (const event of watcher.held.splice(0)) watcher.notify(event);
  }
}
