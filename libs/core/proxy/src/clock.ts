/** Returns the monotonic time in milliseconds. All state machines in this process use this clock. */
export function now(): number {
  return performance.now();
}
