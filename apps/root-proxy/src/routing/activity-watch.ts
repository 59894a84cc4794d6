import { setTimeout as delay } from 'node:timers/promises';
import { now } from '@xylem/proxy/clock';

/** The state of a connection that terminates on this root proxy, and so cannot outlast a restart. */
export interface Activity {
  readonly id: string;
  /** Payload in both directions so far. */
  readonly bytes: number;
  /** `waiting` is for the node's answer, `blocked` for a slow reader or a bandwidth limit. */
  readonly state: 'open' | 'waiting' | 'blocked';
  /** Set for a connection to a web app, whose WebSocket seems to await an answer after each pong. */
  readonly isApp?: boolean;
}

const SAMPLE_MS = 250;
/** A connection is idle once it has carried nothing for this long. */
const IDLE_MS = 1_000;
/** A transfer carries at least `bytes` in a sample, and may pause for `pauseMs`. */
const TRANSFER = { bytes: 1_024, pauseMs: 3_000 } as const;

/** Tells running transfers and requests from idle streams, so that a shutdown waits only for the former. */
export class ActivityWatch {
  readonly #list: () => readonly Activity[];
  /** The connections that may carry a transfer or a query that began before the watch did. */
  readonly #earlier: Set<string>;
  #bytes = new Map<string, number>();
  #activeUntil = 0;
  #transferUntil = 0;

  constructor(list: () => readonly Activity[]) {
    this.#list = list;
    this.#earlier = new Set(list().map(({ id }) => id));
  }

  /**
   * Resolves when all connections are idle, or on abort. After `patienceMs`, only the transfers and queries that began
   * before the watch count, because requests may never stop coming.
   */
  async quiet(patienceMs: number, signal: AbortSignal): Promise<void> {
    const patientUntil = now() + patienceMs;
    while (!signal.aborted && !this.isQuiet(now(), patientUntil))
      await delay(SAMPLE_MS, undefined, { signal }).catch(() => undefined);
  }

  /** Takes a sample. */
  isQuiet(at: number, patientUntil: number): boolean {
    const connections = this.#list();
    for (const { id, bytes, state, isApp = false } of connections) {
      const before = this.#bytes.get(id);
      const isBulk = state === 'blocked' || bytes - (before ?? bytes) >= TRANSFER.bytes;
      const isQuery = state === 'waiting' && !isApp;
      if (state !== 'open' || bytes !== before) this.#activeUntil = at + IDLE_MS;
      if ((isBulk || isQuery) && this.#earlier.has(id)) this.#transferUntil = at + TRANSFER.pauseMs;
    }
    this.#bytes = new Map(connections.map(({ id, bytes }) => [id, bytes]));
    // A connection that comes back from the pool carries a new request.
    for (const id of this.#earlier) if (!this.#bytes.has(id)) this.#earlier.delete(id);
    return at >= Math.max(this.#transferUntil, Math.min(this.#activeUntil, patientUntil));
  }
}
