import type { KeyRange } from './record-store.ts';

/**
 * Chooses the range of each page of a listing. etcd visits every key of a range, whatever the limit, so requests that
 * all end at the end of the listing would take quadratic time. A request therefore covers only the prefix that the keys
 * of the last full page shared, and shorter prefixes once that is exhausted.
 */
export class RangeCursor {
  readonly #end: string;
  #start: string;
  #prefix = '';
  /** The number of characters by which the prefix is shortened next. */
  #step = 1;

  constructor({ start, end }: KeyRange) {
    [this.#start, this.#end] = [start, end];
  }

  /** The range of the next request. */
  get range(): { readonly key: string; readonly end: string } {
    const prefix = this.#prefix;
    const end = prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);
    return { key: this.#start, end: prefix !== '' && end < this.#end ? end : this.#end };
  }

  /** Moves past the response to `range`. Returns false if the listing is complete. */
  advance({ kvs, more }: { readonly kvs: readonly { readonly key: string }[]; readonly more: boolean }): boolean {
    const [first, last] = [kvs[0]?.key, kvs.at(-1)?.key];
    if (more && first !== undefined && last !== undefined) {
      let length = 0;
      // Stop at other characters than ASCII, because etcd orders keys by their UTF-8 bytes.
      while (first[length] === last[length] && last.charCodeAt(length) < 0x7f) length += 1;
      [this.#start, this.#prefix, this.#step] = [`${last}\0`, last.slice(0, length), 1];
      return true;
    }
    const { end } = this.range;
    if (end === this.#end) return false;
    [this.#start, this.#prefix] = [end, this.#prefix.slice(0, -this.#step)];
    if (kvs.length === 0) this.#step *= 2;
    return true;
  }
}
