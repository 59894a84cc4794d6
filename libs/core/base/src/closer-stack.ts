type Closer = () => Promise<void> | void;

/** Collects cleanup functions and runs them in reverse order of registration, like `defer` in Go. */
export class CloserStack {
  readonly #closers: Closer[] = [];
  #closing: Promise<void> | undefined;

  push(closer: Closer): void {
    this.#closers.push(closer);
  }

  /**
   * Runs every closer once, even if some fail, and then rejects with the first error. Synchronous closers at the top of
   * the stack run before this method returns. Later calls return the same promise.
   */
  close(): Promise<void> {
    this.#closing ??= this.#closeAll();
    return this.#closing;
  }

  async #closeAll(): Promise<void> {
    const errors: unknown[] = [];
    for (let closer = this.#closers.pop(); closer !== undefined; closer = this.#closers.pop()) {
      try {
        const result = closer();
        if (result !== undefined) await result;
      } catch (error) {
        errors.push(error);
      }
    }
    if (errors.length > 0) throw errors[0];
  }
}
