import type { EventEmitter } from 'node:events';

/** Waits for a promise, and throws a descriptive error if it does not settle in time. */
export async function within<T>(promise: Promise<T>, what: string, limitMs = 5_000): Promise<T> {
  const late = Promise.withResolvers<never>();
  const timer = setTimeout(() => late.reject(new Error(`${what} did not happen within ${limitMs} ms`)), limitMs);
  try {
    return await Promise.race([promise, late.promise]);
  } finally {
    clearTimeout(timer);
  }
}

/**
 * Resolves with the first argument of an event. Unlike `once` from node:events, it does not reject on an 'error' event.
 */
export function waitForEvent(emitter: EventEmitter, event: string): Promise<unknown> {
  return new Promise((resolve) => {
    emitter.once(event, resolve);
  });
}
