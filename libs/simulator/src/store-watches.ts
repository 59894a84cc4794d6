import { PREFIX, PREFIX_END } from '@xylem/control';
import type { RegistryEvent } from '@xylem/control';
import type { MvccStore } from '@xylem/store/mvcc';
import { KeyedRandom } from './random.ts';
import type { Scheduler } from './scheduler.ts';

/** How the store misbehaves now. All of it has been seen of real etcd clusters. */
export interface StoreLies {
  /** No request is answered: quorum lost. */
  down: boolean;
  /** Chance that a request is executed and its answer lost, or lost before it was executed: both look alike. */
  unknownOutcome: number;
  /** Chance that a keepalive of a lease that is gone is acknowledged all the same. */
  lyingKeepalive: number;
  /** Added to each watch delivery, at most. */
  watchLagMs: number;
}

/** What a store tells of a watch. */
export type WatchNews = Extract<RegistryEvent, { readonly watch: number }>;

interface Watcher {
  readonly watch: number;
  /** The first revision that was not told yet. */
  next: bigint;
  readonly tell: (news: WatchNews) => void;
  lastDelivery: number;
  /** What came while the store answers nobody, oldest first. */
  readonly held: WatchNews[];
}

const MIN_DELAY_MS = 0.3;
const MAX_DELAY_MS = 4;
/** How often what is held back is tried again. */
const HELD_MS = 20;

/** Everybody's watches on one state of the store. Each watcher hears in order, each at its own delay. */
export class StoreWatches {
  readonly #scheduler: Scheduler;
  readonly #random: KeyedRandom;
  readonly #lies: StoreLies;
  readonly #watchers = new Set<Watcher>();

  constructor(seed: number, scheduler: Scheduler, lies: StoreLies) {
    this.#scheduler = scheduler;
    this.#random = new KeyedRandom(seed, 'watches');
    this.#lies = lies;
  }

  /** Returns the way to close it. `next` 0n: from now on. */
  open(store: MvccStore, watch: number, next: bigint, tell: (news: WatchNews) => void): () => void {
    const first = next === 0n ? store.revision + 1n : next;
    const watcher: Watcher = { watch, next: first, tell, lastDelivery: this.#scheduler.now, held: [] };
    this.#watchers.add(watcher);
    this.#deliver(watcher, { type: 'watchOpened', watch });
    this.pump(store);
    return () => void this.#watchers.delete(watcher);
  }

  /** Breaks every watch, as a restart of the store does. */
  breakAll(detail: string): void {
    for (const watcher of this.#watchers) this.#end(watcher, { type: 'watchLost', watch: watcher.watch, detail });
  }

  /** Delivers what the store has ready. */
  pump(store: MvccStore): void {
    const { revision } = store;
    for (const watcher of this.#watchers) {
      const { watch, next } = watcher;
      if (next > revision) continue;
      const changes = store.changesSince(next, revision, { start: PREFIX, end: PREFIX_END });
      watcher.next = revision + 1n;
      if (changes.type === 'compacted') this.#end(watcher, { type: 'watchCompacted', watch });
      else if (changes.events.length > 0)
        this.#deliver(watcher, { type: 'watchAdvanced', watch, revision, events: changes.events });
    }
  }

  #end(watcher: Watcher, news: WatchNews): void {
    this.#watchers.delete(watcher);
    this.#deliver(watcher, news);
  }

  #deliver(watcher: Watcher, news: WatchNews): void {
    const lag = this.#random.between('lag', MIN_DELAY_MS, MAX_DELAY_MS + this.#lies.watchLagMs);
    watcher.lastDelivery = Math.max(this.#scheduler.now + lag, watcher.lastDelivery + 1e-6);
    this.#scheduler.at(watcher.lastDelivery, () => {
      watcher.held.push(news);
      if (watcher.held.length === 1) this.#release(watcher);
    });
  }

  /** What is held back is tried again and again, in its order. */
  #release(watcher: Watcher): void {
    if (this.#lies.down) return void this.#scheduler.after(HELD_MS, () => this.#release(watcher));
    for (const news of watcher.held.splice(0)) watcher.tell(news);
  }
}
