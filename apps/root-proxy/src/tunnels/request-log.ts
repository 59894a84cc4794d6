import type { tunnel as wire } from '@xylem/wire';
import type { Tunnel } from './tunnel.ts';

type LogTunnel = Pick<Tunnel, 'send' | 'isBacklogged'>;

const BATCH = { intervalMs: 100, requests: 50 } as const;
/** The limit for each share. A development server's first page can load several hundred modules at once. */
const MAX_QUEUED = 1_000;
/** A queue waits this long for a tunnel that can take it. */
const MAX_IDLE_MS = 10_000;

interface Queue {
  readonly requests: wire.LoggedRequest[];
  dropped: number;
  idleMs: number;
}

/** Sends the requests of each share to its agent, whose terminal shows them. */
export class RequestLogSender {
  readonly #tunnels: ReadonlyMap<string, Iterable<LogTunnel>>;
  readonly #queues = new Map<string, Queue>();
  #timer: NodeJS.Timeout | undefined;

  /** @param tunnels Open tunnels by site, oldest first. */
  constructor(tunnels: ReadonlyMap<string, Iterable<LogTunnel>>) {
    this.#tunnels = tunnels;
  }

  add(site: string, request: wire.LoggedRequest): void {
    const queue = this.#queues.getOrInsertComputed(site, () => ({ requests: [], dropped: 0, idleMs: 0 }));
    if (queue.requests.length < MAX_QUEUED) queue.requests.push(request);
    else queue.dropped += 1;
    this.#timer ??= setInterval(() => this.#flush(), BATCH.intervalMs).unref();
  }

  #flush(): void {
    for (const [site, queue] of this.#queues) {
      const tunnel = [...(this.#tunnels.get(site) ?? [])].at(-1);
      // The log shares the control stream with keepalives, so it gives way on a slow link.
      if (tunnel === undefined || tunnel.isBacklogged) queue.idleMs += BATCH.intervalMs;
      else {
        const requests = queue.requests.splice(0, BATCH.requests);
        tunnel.send({ $case: 'requestLog', value: { requests, dropped: queue.dropped } });
        Object.assign(queue, { dropped: 0, idleMs: 0 });
      }
      if (queue.requests.length === 0 || (tunnel === undefined && queue.idleMs >= MAX_IDLE_MS))
        this.#queues.delete(site);
    }
    if (this.#queues.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }
}
