/** V8 hashes a longer string by its length alone, so many such keys would make a map slow. */
const MAX_KEY_LENGTH = 16_000;
/** Fits the largest policy in each of its forms. Only several policies that are read at once reach this in one round. */
const MAX_ROUND_LENGTH = 4_000_000;

/**
 * The results of a pure function for the parts of the latest policies. Successive versions of a policy share most of
 * their parts. A result is dropped after two rounds without use, so memory follows the size of a policy.
 */
export class RecentResults<Result> {
  #current = new Map<string, Result>();
  #previous = new Map<string, Result>();
  /** The total length of the keys of `#current`. */
  #length = 0;

  /** Call this before the parts of another policy. */
  startRound(): void {
    this.#previous = this.#current;
    this.#current = new Map();
    this.#length = 0;
  }

  get(key: string, compute: () => Result): Result {
    if (key.length > MAX_KEY_LENGTH) return compute();
    const result = this.#current.get(key) ?? this.#previous.get(key) ?? compute();
    if (this.#current.has(key) || this.#length + key.length > MAX_ROUND_LENGTH) return result;
    this.#current.set(key, result);
    this.#length += key.length;
    return result;
  }
}
