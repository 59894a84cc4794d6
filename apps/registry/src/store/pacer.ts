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
