/** Wakes all current waiters when raised. Raising it without waiters has no effect. */
export class Signal {
  #waiting: PromiseWithResolvers<void> | undefined;

  raised(): Promise<void> {
    this.#waiting ??= Promise.withResolvers<void>();
    return this.#waiting.promise;
  }

  raise(): void {
    this.#waiting?.resolve();
    this.#waiting = undefined;
  }
}
