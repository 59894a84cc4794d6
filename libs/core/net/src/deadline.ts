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
