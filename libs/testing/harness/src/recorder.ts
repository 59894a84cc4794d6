import type { LogLine } from './processes/service.ts';

/** A log line and the `performance.now()` time at which it was read. */
export interface RecordedLine extends LogLine {
  readonly at: number;
}

interface Waiter {
  readonly check: () => boolean;
}

/** Records a deployment's log lines in arrival order and lets callers wait for a line. */
export class LogRecorder {
  readonly lines: RecordedLine[] = [];
  /** Lines indexed by event. Waiters search after every new line, and a large fleet logs 100,000 lines. */
  readonly #byEvent = new Map<string, RecordedLine[]>();
  readonly #waiters = new Set<Waiter>();

  readonly record = (line: LogLine): void => {
    const recorded = { ...line, at: performance.now() };
    this.lines.push(recorded);
    const sameEvent = this.#byEvent.get(line.event);
    if (sameEvent === undefined) this.#byEvent.set(line.event, [recorded]);
    else sameEvent.push(recorded);
    for (const waiter of [...this.#waiters]) if (waiter.check()) this.#waiters.delete(waiter);
  };

  /** Returns the lines for an event, optionally filtered by service and start time. */
  events(event: string, service?: string, since = 0): readonly RecordedLine[] {
    const sameEvent = this.#byEvent.get(event) ?? [];
    return sameEvent.filter((line) => line.at >= since && (service === undefined || line.service === service));
  }

  /** Resolves with the first defined result of `find`, retrying after each line. Rejects after the deadline. */
  until<T>(what: string, find: () => T | undefined, deadlineMs: number): Promise<T> {
    return new Promise((resolve, reject) => {
      const check = (): boolean => {
        const found = find();
        if (found === undefined) return false;
        clearTimeout(timer);
        resolve(found);
        return true;
      };
      const waiter = { check };
      const timer = setTimeout(() => {
        this.#waiters.delete(waiter);
        reject(new Error(`timed out after ${deadlineMs} ms waiting for: ${what}\n${this.#tail()}`));
      }, deadlineMs);
      if (!check()) this.#waiters.add(waiter);
    });
  }

  /** Formats the recent lines, after the last line of each service that fell silent earlier and may have exited. */
  #tail(): string {
    const recent = this.lines.slice(-TAIL_LINES);
    const silent = new Map(this.lines.map((line) => [line.service, line]));
    for (const { service } of recent) silent.delete(service);
    const earlier = [...silent.values()].toSorted((a, b) => a.at - b.at).slice(-TAIL_LINES);
    return [...earlier, ...recent]
      .map(({ service, event, fields }) => `  ${service} ${event} ${JSON.stringify(fields)}`)
      .join('\n');
  }
}

const TAIL_LINES = 25;
