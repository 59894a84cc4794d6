/** Returns a function that resolves with a run of `task` that started after the call. One run is active at a time. */
export function coalesce<Result>(task: () => Promise<Result>): () => Promise<Result> {
  let running: Promise<unknown> = Promise.resolve();
  let queued: Promise<Result> | undefined;
  return () => {
    if (queued !== undefined) return queued;
    queued = running.then(() => {
      queued = undefined;
      return task();
    });
    running = queued.catch(() => undefined);
    return queued;
  };
}
