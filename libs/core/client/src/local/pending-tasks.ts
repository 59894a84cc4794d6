/** Tracks tasks that must finish before a command exits. */
export class PendingTasks {
  readonly #tasks = new Set<Promise<unknown>>();

  /** @param task Must not reject, and must have its own deadline. */
  add(task: Promise<unknown>): void {
    this.#tasks.add(task);
    void task.then(() => this.#tasks.delete(task));
  }

  /** Resolves when the tasks added so far have finished. */
  async settled(): Promise<void> {
    await Promise.all(this.#tasks);
  }
}
