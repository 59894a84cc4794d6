/**
 * Waits for `work` for at most `timeoutMs`. The work is not cancelled, and a rejection after the deadline is ignored.
 *
 * @param onTimeout Called at the deadline. It returns the result, or throws the error to reject with. Without it, the
 *   result is undefined.
 */
export function withDeadline<Result>(work: Result, timeoutMs: number): Promise<Awaited<Result> | undefined>;
export function withDeadline<Result, Late>(
  work: Result,
  timeoutMs: number,
  onTimeout: () => Late,
): Promise<Awaited<Result> | Late>;
export async function withDeadline(work: unknown, timeoutMs: number, onTimeout?: () => unknown): Promise<unknown> {
  const { promise: expired, resolve } = Promise.withResolvers<typeof EXPIRED>();
  const timer = setTimeout(resolve, timeoutMs, EXPIRED);
  const result = await Promise.race([work, expired]).finally(() => clearTimeout(timer));
  return result === EXPIRED ? onTimeout?.() : result;
}

const EXPIRED = Symbol('expired');

/** A timer that fires later than this shows that the process did not run. */
const STALL_MS = 250;

/**
 * Calls `onSilence` once the other side has had `timeoutMs` to respond. If this process was stalled when the time ran
 * out, the other side gets the time once more. Returns a function that cancels the timer.
 */
export function setSilenceTimer(onSilence: () => void, timeoutMs: number): () => void {
  const dueAt = performance.now() + timeoutMs;
  let timer = setTimeout(() => {
    if (performance.now() - dueAt > STALL_MS) timer = setTimeout(onSilence, timeoutMs);
    else onSilence();
  }, timeoutMs);
  return () => clearTimeout(timer);
}
