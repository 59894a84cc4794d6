import { setImmediate as yieldToEventLoop } from 'node:timers/promises';

const SLICE_MS = 20;

/** Returns a function to await in a long loop, so that the registry keeps answering root proxies meanwhile. */
export function createPacer(): () => Promise<void> {
  let pauseAt = performance.now() + SLICE_MS;
  return async () => {
    if (performance.now() < pauseAt) return;
    await yieldToEventLoop();
    pauseAt = performance.now() + SLICE_MS;
  };
}

/** Runs a computation that yields between its steps, and lets other requests run in between. */
export async function runPaced<Result>(steps: Iterator<void, Result>): Promise<Result> {
  const pace = createPacer();
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
    await pace();
  }
}

/** Like `Array.from` with a function, but lets other work run meanwhile. */
export async function mapPaced<Item, Result>(items: Iterable<Item>, map: (item: Item) => Result): Promise<Result[]> {
  const pace = createPacer();
  const results: Result[] = [];
  for (const item of items) {
    results.push(map(item));
    await pace();
  }
  return results;
}
