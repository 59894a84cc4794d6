/** Runs tasks in the order of their arrival, and as many at once as their costs allow. */
export class Budget {
  readonly #waiting: { readonly cost: number; readonly start: () => void }[] = [];
  #free: number;

  constructor(total: number) {
    this.#free = total;
  }

  /** @param cost At most the total. */
  async spend<Result>(cost: number, task: () => Promise<Result>): Promise<Result> {
    await new Promise<void>((start) => {
      this.#waiting.push({ cost, start });
      this.#admit();
    });
    try {
      return await task();
    } finally {
      this.#free += cost;
      this.#admit();
    }
  }

  #admit(): void {
    for (let next = this.#waiting[0]; next !== undefined && next.cost <= this.#free; next = this.#waiting[0]) {
      this.#waiting.shift();
      this.#free -= next.cost;
      next.start();
    }
  }
}
