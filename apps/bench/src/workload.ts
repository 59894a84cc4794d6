/** Long-running traffic whose pauses the failover benchmark measures. */
import type { ChildProcess, ChildProcessByStdio } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';

const LINE_PAUSE_MS = 100;

/** Tracks the longest interval in which a client received no data. */
export class Flow {
  #progressAt = performance.now();
  #longestMs = 0;
  hasProgressed = false;

  recordProgress(): void {
    this.hasProgressed = true;
    const now = performance.now();
    this.#longestMs = Math.max(this.#longestMs, now - this.#progressAt);
    this.#progressAt = now;
  }

  /** Returns the longest pause since the previous call. */
  take(): number {
    const longest = Math.max(this.#longestMs, performance.now() - this.#progressAt);
    this.#longestMs = 0;
    return longest;
  }

  get stalledMs(): number {
    return performance.now() - this.#progressAt;
  }
}

export interface Workload {
  readonly flows: readonly Flow[];
  /** Rejects when a byte is wrong or missing. */
  readonly done: Promise<void>;
  /** Tells the workload to finish. It is omitted for workloads that finish on their own. */
  readonly end?: () => void;
}

/** Child processes that are still running. */
const children = new Set<ChildProcess>();

export function killChildren(): void {
  for (const child of children) child.kill();
}

/** Rejects unless the process exits with 0. The result may be awaited late, or never once something else has failed. */
export function waitForSuccess(child: ChildProcess, name: string): Promise<void> {
  children.add(child);
  const exited = once(child, 'exit').then(([code, signal]) => {
    children.delete(child);
    if (code !== 0) throw new Error(`${name} exited with ${code ?? signal}`);
  });
  exited.catch(() => undefined);
  return exited;
}

/** Waits for `steps`. Rejects at once if a workload fails or finishes first, because it would no longer be measured. */
export async function runAlongside(workloads: Readonly<Record<string, Workload>>, steps: Promise<void>): Promise<void> {
  const early = Object.entries(workloads).map(async ([kind, { done }]) => {
    await done;
    throw new Error(`${kind} finished, with all its data intact, before the last failure; run this on an idle machine`);
  });
  await Promise.race([steps, ...early]);
}

/** Sends numbered lines to a process that echoes them, and checks each one, until `isStopped` returns true. */
export async function echoLines(
  child: ChildProcessByStdio<Writable, Readable, null>,
  name: string,
  isStopped: () => boolean,
  onEcho: () => void,
): Promise<void> {
  // A write fails only if the process has exited, and its exit status says more than EPIPE does.
  child.stdin.on('error', () => undefined);
  const exited = waitForSuccess(child, name);
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  for (let count = 0; !isStopped(); count += 1) {
    child.stdin.write(`line ${count}\n`);
    const { value, done } = await lines.next();
    if (done === true) await exited;
    if (value !== `line ${count}`) throw new Error(`${name}: ${value} was echoed for line ${count}`);
    onEcho();
    await delay(LINE_PAUSE_MS);
  }
  child.stdin.end();
  await exited;
}
