import type { KeyValue } from '@xylem/store/types';

/** Records in key order, so that reading a prefix takes no longer if there are many other records. */
export class SortedRecords {
  readonly #entries: KeyValue[];

  constructor(entries: readonly KeyValue[] = []) {
    this.#entries = entries.toSorted((a, b) => (a.key < b.key ? -1 : 1));
  }

  get(key: string): KeyValue | undefined {
    const found = this.#entries[this.#seek(key)];
    return found?.key === key ? found : undefined;
  }

  /** Adds or replaces a record, or deletes it if `entry` is undefined. */
  set(key: string, entry: KeyValue | undefined): void {
    const at = this.#seek(key);
    const exists = this.#entries[at]?.key === key;
    if (entry === undefined) this.#entries.splice(at, Number(exists));
    else if (exists) this.#entries[at] = entry;
    else this.#entries.splice(at, 0, entry);
  }

  /** Returns up to `limit` records under `prefix` whose keys sort after `prefix + after`. */
  range(prefix: string, after = '', limit = Infinity): KeyValue[] {
    const start = this.#seek(after === '' ? prefix : `${prefix}${after}\0`);
    return this.#entries.slice(start, Math.min(this.#seekEnd(prefix), start + limit));
  }

  count(prefix: string): number {
    return this.#seekEnd(prefix) - this.#seek(prefix);
  }

  #seekEnd(prefix: string): number {
    return this.#search((key) => key < prefix || key.startsWith(prefix));
  }

  #seek(wanted: string): number {
    return this.#search((key) => key < wanted);
  }

  /** Returns the index of the first record for which `isBefore` is false. */
  #search(isBefore: (key: string) => boolean): number {
    let [low, high] = [0, this.#entries.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (isBefore(this.#entries[middle]?.key ?? '')) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
