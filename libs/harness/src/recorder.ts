import type { LogLine } from './processes/service.ts';

/** A log line with the moment at which it was read, of `performance.now()`. */
export interface RecordedLine extends LogLine {
  readonly at: number;
}

interface Waiter {
  readonly look: () => boolean;
}

/** Every log line of a deployment, in the order of arrival, and a way to wait for one. */
export class Recorder {
  readonly lines: RecordedLine[] = [];
  /** The same lines. Waiters look at one event after every line, and a herd of agents leaves 100,000 lines. */
  readonly #byEvent = new Map<string, RecordedLine[]>();
  readonly #waiters = new Set<Waiter>();

  readonly take = (line: LogLine): void => {
    const recorded = { ...line, at: performance.now() };
    this.lines.push(recorded);
    const alike = this.#byEvent.get(line.event);
    if (alike === undefined) this.#byEvent.set(line.event, [recorded]);
    else alike.push(recorded);
    for (const waiter of [...this.#waiters]) if (waiter.look()) this.#waiters.delete(waiter);
  };

  /** Lines of one event, of one service where it is given, since a moment. */
  events(event: string, service?: string, since = 0): readonly RecordedLine[] {
    const alike = this.#byEvent.get(event) ?? [];
    return alike.filter((line) => line.at >= since && (service === undefined || line.service === service));
  }

  /** Resolves with what `find` finds, now or after a later line. Rejects after the deadline, naming what was waited for. */
  until<T>(what: string, find: () => T | undefined, deadlineMs: number): Promise<T> {
    return new Promise((resolve, reject) => {
      const look = (): boolean => {
        const found = find();
        if (found === undefined) return false;
        clearTimeout(timer);
        resolve(found);
        return true;
      };
      const waiter = { look };
      const timer = setTimeout(() => {
        this.#waiters.delete(waiter);
        reject(new Error(`not within ${deadlineMs} ms: ${what}\n${this.#tail()}`));
      }, deadlineMs);
      if (!look()) this.#waiters.add(waiter);
    });
  }

  #tail(): string {
    const shown = this.lines.slice(-TAIL_LINES);
    return shown.map(({ service, event, fields }) => `  ${service} ${event} ${JSON.stringify(fields)}`).join('\n');
  }
}

const TAIL_LINES = 25;
