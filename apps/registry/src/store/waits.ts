/** Measures the time that a request waits for each dependency, so that a timeout error can name the slow dependency. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { withDeadline } from '@xylem/net';

type Dependency = 'the store' | 'password hashing';

/** The total time that a request has waited for one dependency. Overlapping waits count once. */
interface WaitTime {
  open: number;
  /** When `open` last rose from 0. */
  since: number;
  finishedMs: number;
}

const currentRequest = new AsyncLocalStorage<{ readonly waits: Map<Dependency, WaitTime>; readonly dueAt: number }>();

/** Returns the time until the deadline of the current request, or undefined if it has none. */
export function remainingRequestMs(): number | undefined {
  const request = currentRequest.getStore();
  return request === undefined ? undefined : request.dueAt - performance.now();
}

/** Returns `work`. If a request is in progress, the time until `work` settles is added to that request's wait time. */
export function waitFor<Result>(dependency: Dependency, work: Promise<Result>): Promise<Result> {
  const waits = currentRequest.getStore()?.waits;
  if (waits === undefined) return work;
  const time = waits.getOrInsert(dependency, { open: 0, since: 0, finishedMs: 0 });
  if (time.open === 0) time.since = performance.now();
  time.open += 1;
  return work.finally(() => {
    time.open -= 1;
    if (time.open === 0) time.finishedMs += performance.now() - time.since;
  });
}

/** Like `withDeadline`. The text for `onTimeout` names a dependency only if it took more than half of the time. */
export function withExplainedDeadline<Result>(
  work: () => Promise<Result>,
  timeoutMs: number,
  onTimeout: (problem: string) => never,
): Promise<Result> {
  const waits = new Map<Dependency, WaitTime>();
  const started = performance.now();
  const request = { waits, dueAt: started + timeoutMs };
  return withDeadline(currentRequest.run(request, work), timeoutMs, () => {
    const now = performance.now();
    const [slow] =
      [...waits].find(([, time]) => time.finishedMs + (time.open > 0 ? now - time.since : 0) > (now - started) / 2) ??
      [];
    const late = `the registry did not finish the request within ${timeoutMs / 1_000} s`;
    return onTimeout(slow === undefined ? late : `${late}, and waited mostly for ${slow}`);
  });
}
