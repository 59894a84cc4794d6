/** V8 hashes a longer string by its length alone, so many such keys would make a map slow. */
const MAX_KEY_LENGTH = 16_000;

/**
 * The results of a pure function for the parts of the latest policies. Successive versions of a policy share most of
 * their parts. A result is dropped after two rounds without use, so memory follows the size of a policy.
 */
export class RecentResults<Result> {
  #current = new Map<string, Result>();
  #previous = new Map<string, Result>();

  /** Call this before the parts of another policy. */
  startRound(): void {
    this.#previous = this.#current;
    this.#current = new Map();
  }

  get(key: string, compute: () => Result): Result {
    if (key.length > MAX_KEY_LENGTH) return compute();
    const result = this.#current.get(key) ?? this.#previous.get(key) ?? compute();
    this.#current.set(key, result);
    return result;
  }
}
