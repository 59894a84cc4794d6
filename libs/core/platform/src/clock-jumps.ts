const CHECK_INTERVAL_MS = 1_000;
/** Smaller clock changes are ignored. They are ordinary corrections, which every lifetime in the protocol tolerates. */
const MIN_JUMP_MS = 5_000;

const listeners = new Set<(forwardMs: number) => void>();
let timer: NodeJS.Timeout | undefined;

/**
 * Calls the listener when the wall clock jumps relative to the monotonic clock that timers use. That happens when the
 * clock is set, and when Linux wakes from sleep. On macOS both clocks run during sleep, so timers are not delayed.
 * `forwardMs` is negative if the clock was set back. Returns a function that removes the listener.
 */
export function onClockJump(listener: (forwardMs: number) => void): () => void {
  const entry = (forwardMs: number): void => listener(forwardMs);
  listeners.add(entry);
  timer ??= startChecking();
  return () => {
    listeners.delete(entry);
    if (listeners.size > 0) return;
    clearInterval(timer);
    timer = undefined;
  };
}

function startChecking(): NodeJS.Timeout {
  let offsetMs = Date.now() - performance.now();
  return setInterval(() => {
    const forwardMs = Date.now() - performance.now() - offsetMs;
    offsetMs += forwardMs;
    if (Math.abs(forwardMs) >= MIN_JUMP_MS) for (const listener of [...listeners]) listener(Math.round(forwardMs));
  }, CHECK_INTERVAL_MS).unref();
}
