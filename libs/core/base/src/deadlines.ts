import { Heap } from './heap.ts';
import type { Instant } from './time.ts';

interface Node<Key> {
  readonly at: Instant;
  readonly key: Key;
}

function before<Key extends string>(a: Node<Key>, b: Node<Key>): boolean {
  return a.at < b.at || (a.at === b.at && a.key < b.key);
}

/**
 * The named deadlines of a state machine; the earliest is its `nextTimeout`. Updates cost O(log n). Stale entries stay
 * in the heap until they reach the top or outnumber the live ones.
 */
export class Deadlines<Key extends string> {
  readonly #live = new Map<Key, Instant>();
  #heap = new Heap<Node<Key>>(before);

  /** Sets or replaces the deadline named `key`; `undefined` clears it. */
  set(key: Key, at: Instant | undefined): void {
    if (at === undefined) {
      this.#live.delete(key);
      return;
    }
    if (this.#live.get(key) === at) return;
    this.#live.set(key, at);
    this.#heap.push({ at, key });
    if (this.#heap.size > 64 && this.#heap.size > 4 * this.#live.size) this.#rebuild();
  }

  get(key: Key): Instant | undefined {
    return this.#live.get(key);
  }

  next(): Instant | undefined {
    return this.#top()?.at;
  }

  /** Removes the earliest deadline that is due and returns its key, if any. Ties are broken by key. */
  takeDue(now: Instant): Key | undefined {
    const top = this.#top();
    if (top === undefined || top.at > now) return undefined;
    this.#heap.pop();
    this.#live.delete(top.key);
    return top.key;
  }

  get size(): number {
    return this.#live.size;
  }

  #top(): Node<Key> | undefined {
    for (;;) {
      const top = this.#heap.first;
      if (top === undefined || this.#live.get(top.key) === top.at) return top;
      this.#heap.pop();
    }
  }

  #rebuild(): void {
    this.#heap = new Heap<Node<Key>>(before);
    for (const [key, at] of this.#live) this.#heap.push({ at, key });
  }
}
