/**
 * A deployment that several test files use in turn. The runner gives all files that import one `shared/<name>` module
 * the same process, and holds that module's fixture until the last has finished. A file must leave the deployment working.
 */
export class SharedFixture<Value> {
  readonly #start: () => Promise<Value>;
  readonly #stop: (value: Value) => Promise<void>;
  #started: Promise<Value> | undefined;
  #holders = 0;

  constructor(start: () => Promise<Value>, stop: (value: Value) => Promise<void>) {
    this.#start = start;
    this.#stop = stop;
  }

  /** Starts the deployment unless it is running. */
  acquire(): Promise<Value> {
    this.#holders += 1;
    return (this.#started ??= this.#start());
  }

  /** Stops the deployment unless it has another holder. */
  async release(): Promise<void> {
    this.#holders -= 1;
    if (this.#holders > 0) return;
    const stopped = this.#started?.then(this.#stop);
    this.#started = undefined;
    await stopped;
  }
}
