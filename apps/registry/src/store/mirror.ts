import { backoffMs, errorMessage } from '@xylem/base';
import { withDeadline } from '@xylem/net';
import type { KeyValue, StoreEvent, StoreNotification } from '@xylem/store/types';
import { SortedRecords } from './sorted-records.ts';

export interface StoreMirrorDeps {
  /** Lists all records, together with the store revision of the listing. */
  readonly list: () => Promise<{ readonly kvs: readonly KeyValue[]; readonly revision: bigint }>;
  readonly openWatch: (watch: number, fromRevision: bigint) => void;
  /** Called whenever the watch is lost or a listing fails. */
  readonly onLost: (detail: string) => void;
}

/** Receives the changed keys, or undefined if all records were reloaded. */
type KeyListener = (keys: readonly string[] | undefined) => void;

interface Listing {
  readonly entries: readonly KeyValue[];
  readonly values: readonly string[];
}

interface DecodedRecord {
  readonly text: string;
  readonly decoder: unknown;
  readonly record: unknown;
}

const THROTTLE_MS = 500;
/** etcd serves a watch that has fallen behind every 100 ms. */
const CATCH_UP_MS = 2_000;
const RETRY = { minMs: 100, maxMs: 2_000 } as const;

/**
 * An in-memory copy of the registry's records, updated by a store watch. When the watch is lost, all records are
 * listed again. Resuming would be unsafe, because revisions go backwards when a store is restored.
 */
export class StoreMirror {
  readonly #deps: StoreMirrorDeps;
  readonly #listeners = new Set<() => void>();
  readonly #keyListeners = new Set<KeyListener>();
  readonly #bulkListeners = new Set<() => void>();
  #values = new SortedRecords();
  /**
   * Cached results of `under`, by prefix. Most changes are renewals, which do not invalidate the results for other
   * prefixes.
   */
  readonly #sorted = new Map<string, Listing>();
  /**
   * Cached results of `decode`, by key. A map by text would be slow, because V8 hashes a string of 16 KiB or more by its
   * length alone.
   */
  readonly #decoded = new Map<string, DecodedRecord>();
  #revision = 0n;
  /** The revision of this process's last write to the mirrored records. */
  #written = 0n;
  #watch = 0;
  #failures = 0;
  #retry: NodeJS.Timeout | undefined;
  #throttleKey: string | undefined;
  #throttle: NodeJS.Timeout | undefined;
  #closed = false;
  /** Monotonic time at which the watch was lost, or undefined while it is healthy. */
  #lostAt: number | undefined;

  constructor(deps: StoreMirrorDeps) {
    this.#deps = deps;
  }

  /** Loads the records and starts watching for changes. */
  start(): void {
    void this.#loadAndWatch();
  }

  /** Milliseconds since the watch was lost, which bounds how stale this copy is. It is 0 while the watch is healthy. */
  get behindMs(): number {
    return this.#lostAt === undefined ? 0 : performance.now() - this.#lostAt;
  }

  /** The store revision of this copy, or 0n before the initial load. */
  get revision(): bigint {
    return this.#revision;
  }

  /** Returns a function that tells whether this copy has caught up with the writes that this process has made so far. */
  trackOwnWrites(): () => boolean {
    const written = this.#written;
    return () => this.#lostAt === undefined && this.#revision >= written;
  }

  /** Resolves when this copy includes `revision`, or after `CATCH_UP_MS`. */
  async reach(revision: bigint): Promise<void> {
    if (this.#revision >= revision) return;
    const reached = Promise.withResolvers<void>();
    const stop = this.onKeysChanged(() => this.#revision >= revision && reached.resolve());
    await withDeadline(reached.promise, CATCH_UP_MS);
    stop();
  }

  wrote(revision: bigint): void {
    if (revision > this.#written) this.#written = revision;
  }

  get(key: string): string | undefined {
    return this.#values.get(key)?.value;
  }

  /** Like `get`, with the record's revisions. */
  entry(key: string): KeyValue | undefined {
    return this.#values.get(key);
  }

  /** Returns up to `limit` records under `prefix` whose keys sort after `prefix + after`, in key order. */
  range(prefix: string, after?: string, limit?: number): readonly KeyValue[] {
    return this.#values.range(prefix, after, limit);
  }

  count(prefix: string): number {
    return this.#values.count(prefix);
  }

  /**
   * Returns the values under `prefix` in key order. The same array is returned until one of them changes. Each prefix
   * stays cached, so use `range` for one that depends on a request.
   */
  under(prefix: string): readonly string[] {
    return this.#list(prefix).values;
  }

  /** Decodes a record. Until its value changes, all callers with this decoder get the same object, so none may modify it. */
  decode<Record>(key: string, decoder: (text: string) => Record): Record | undefined {
    const text = this.get(key);
    return text === undefined ? undefined : this.#decode(key, text, decoder);
  }

  #decode<Record>(key: string, text: string, decoder: (text: string) => Record): Record {
    const known = this.findDecoded(key, text, decoder);
    if (known !== undefined) return known;
    const record = decoder(text);
    this.#decoded.set(key, { text, decoder, record });
    return record;
  }

  /** Returns what `decode` has made of this very text, if anything. */
  findDecoded<Record>(key: string, text: string, decoder: (text: string) => Record): Record | undefined {
    const known = this.#decoded.get(key);
    return known?.decoder === decoder && known.text === text ? (known.record as Record) : undefined;
  }

  /** Applies `decode` to the records under `prefix`, in key order. */
  decodeUnder<Record>(prefix: string, decoder: (text: string) => Record): readonly (Record | undefined)[] {
    return this.#list(prefix).entries.map(({ key, value }) => this.#decode(key, value, decoder));
  }

  #list(prefix: string): Listing {
    const known = this.#sorted.get(prefix);
    if (known !== undefined) return known;
    const entries = this.#values.range(prefix);
    const sorted = { entries, values: entries.map(({ value }) => value) };
    this.#sorted.set(prefix, sorted);
    return sorted;
  }

  /** Every key, in order. */
  keys(): Iterable<string> {
    return this.range('').map(({ key }) => key);
  }

  /** Like `onChange`, but passes the changed keys to the listener and is never throttled. */
  onKeysChanged(listener: KeyListener): () => void {
    this.#keyListeners.add(listener);
    return () => void this.#keyListeners.delete(listener);
  }

  /** Registers a change listener and returns a function that removes it. */
  onChange(listener: () => void): () => void {
    const entry = (): void => listener();
    this.#listeners.add(entry);
    return () => void this.#listeners.delete(entry);
  }

  /**
   * While `key` exists, `onChange` listeners are called at most twice a second. They reread whole lists, so a bulk
   * change would otherwise take quadratic time. The values themselves are not delayed.
   */
  throttleWhile(key: string): void {
    this.#throttleKey = key;
  }

  /**
   * Calls the listener just before the key given to `throttleWhile` is created, while the mirror is still at the
   * previous revision.
   */
  onBeforeBulkChange(listener: () => void): () => void {
    this.#bulkListeners.add(listener);
    return () => void this.#bulkListeners.delete(listener);
  }

  /** Applies an event from the store watch. */
  handleWatchEvent(event: StoreNotification): void {
    if (this.#closed || !('watch' in event) || event.watch !== this.#watch) return;
    switch (event.type) {
      case 'watchOpened':
        return;
      case 'watchAdvanced':
        this.#failures = 0;
        return this.#advance(event.events, event.revision);
      case 'watchCompacted':
        return this.#scheduleReload('changes in the store were compacted before this registry had read them');
      case 'watchLost':
        return this.#scheduleReload(event.detail);
    }
  }

  close(): void {
    this.#closed = true;
    clearTimeout(this.#retry);
    clearTimeout(this.#throttle);
    this.#listeners.clear();
    this.#keyListeners.clear();
    this.#bulkListeners.clear();
  }

  async #loadAndWatch(): Promise<void> {
    try {
      const { kvs, revision } = await this.#deps.list();
      if (this.#closed) return;
      this.#values = new SortedRecords(kvs);
      this.#sorted.clear();
      for (const key of this.#decoded.keys()) if (this.entry(key) === undefined) this.#decoded.delete(key);
      this.#revision = revision;
      this.#lostAt = undefined;
      this.#watch += 1;
      this.#deps.openWatch(this.#watch, revision + 1n);
      this.#notifyOfKeys(undefined);
      this.#notify();
    } catch (error) {
      this.#scheduleReload(errorMessage(error));
    }
  }

  /** One watch event can hold several revisions, so it is split where a bulk change starts. */
  #advance(events: readonly StoreEvent[], revision: bigint): void {
    let [remaining, isBulk] = [events, this.#isThrottled];
    for (const event of events.filter((each) => entryOf(each).key === this.#throttleKey)) {
      if (event.type === 'put' && !isBulk) {
        const start = remaining.findIndex((each) => entryOf(each).modRevision === event.kv.modRevision);
        if (start > 0) this.#apply(remaining.slice(0, start), event.kv.modRevision - 1n);
        remaining = remaining.slice(start);
        for (const listener of this.#bulkListeners) listener();
      }
      isBulk = event.type === 'put';
    }
    this.#apply(remaining, revision);
  }

  #apply(events: readonly StoreEvent[], revision: bigint): void {
    for (const event of events) this.#change(entryOf(event).key, event.type === 'put' ? event.kv : undefined);
    this.#revision = revision;
    if (events.length === 0) return;
    this.#notifyOfKeys(events.map((event) => entryOf(event).key));
    if (this.#isThrottled) this.#throttle ??= setTimeout(() => this.#notify(), THROTTLE_MS);
    else this.#notify();
  }

  get #isThrottled(): boolean {
    return this.#throttleKey !== undefined && this.entry(this.#throttleKey) !== undefined;
  }

  #change(key: string, value: KeyValue | undefined): void {
    if (value?.value !== this.get(key)) this.#decoded.delete(key);
    this.#values.set(key, value);
    for (const prefix of this.#sorted.keys()) if (key.startsWith(prefix)) this.#sorted.delete(prefix);
  }

  #scheduleReload(detail: string): void {
    if (this.#closed) return;
    this.#lostAt ??= performance.now();
    this.#deps.onLost(detail);
    const pause = backoffMs(this.#failures, RETRY);
    this.#failures += 1;
    clearTimeout(this.#retry);
    this.#retry = setTimeout(() => void this.#loadAndWatch(), pause);
  }

  #notifyOfKeys(keys: readonly string[] | undefined): void {
    for (const listener of this.#keyListeners) listener(keys);
  }

  #notify(): void {
    clearTimeout(this.#throttle);
    this.#throttle = undefined;
    for (const listener of [...this.#listeners]) listener();
  }
}

function entryOf(event: StoreEvent): Pick<KeyValue, 'key' | 'modRevision'> {
  return event.type === 'put' ? event.kv : event;
}
