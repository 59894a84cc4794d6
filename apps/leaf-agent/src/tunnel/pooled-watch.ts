/**
 * Watches the connections that root proxies keep in their pools, because only the agent can see that a server has moved
 * or vanished. See docs/internals/decisions/kept-connections.md.
 */
import { isIP } from 'node:net';
import type { Socket } from 'node:net';
import type { NodeAddress } from '@xylem/agent/nodes/list';
import { findSockets, formatSocketTableAddress } from '@xylem/connection';
import type { Connection, SocketRow } from '@xylem/connection';
import { systemResolver } from '@xylem/net/resolve';
import type { Resolver } from '@xylem/net/resolve';

const SWEEP_MS = 1_000;
const LOOKUP_INTERVAL_MS = 5_000;
/** A lookup may cross the metered link. */
const METERED_LOOKUP_INTERVAL_MS = 60_000;
const LOOKUP_TIMEOUT_MS = 4_000;
/** How long a server may acknowledge nothing. A dial waits as long. */
const SILENCE_MS = 10_000;
/** The same, once the server's name has moved away from it. */
const MOVED_SILENCE_MS = 2_000;
/** A single retransmission or window probe may just be on its way. */
const MIN_UNANSWERED = 2;

export interface PooledWatchOptions {
  readonly resolve?: Resolver | undefined;
  readonly isMetered?: boolean;
  readonly findRow?: typeof findSocketRow;
}

interface Watched {
  readonly carried: Connection;
  readonly socket: Socket;
  /** The server's IP address. */
  readonly remote: string;
  /** The name that led to `remote`, until it no longer does. */
  name: string | undefined;
  hasMoved: boolean;
  /** The socket's `bytesWritten` when the server was last found to have acknowledged everything. */
  acknowledgedBytes: number;
  /** Set while every sweep finds that the server has sent nothing, and may not have acknowledged its request. */
  silence?: { readonly since: number; readonly bytesRead: number; readonly unanswered: number } | undefined;
}

export class PooledConnectionWatch {
  readonly #options: PooledWatchOptions;
  readonly #watched = new Set<Watched>();
  #isSweeping = false;
  #lookedUpAt = 0;

  constructor(options: PooledWatchOptions = {}) {
    this.#options = options;
  }

  /** Watches a connection until it closes. `address` is the address from which its socket was opened. */
  add(carried: Connection, socket: Socket, address: NodeAddress): void {
    const remote = socket.remoteAddress;
    if ('path' in address || remote === undefined) return;
    const name = isIP(address.host) === 0 && address.host !== 'localhost' ? address.host : undefined;
    const watched: Watched = { carried, socket, remote, name, hasMoved: false, acknowledgedBytes: 0 };
    if (this.#watched.size === 0) this.#lookedUpAt = performance.now();
    this.#watched.add(watched);
    void carried.closed.then(() => this.#watched.delete(watched));
    if (!this.#isSweeping) this.#sweepLater();
  }

  #sweepLater(): void {
    this.#isSweeping = this.#watched.size > 0;
    if (this.#isSweeping) setTimeout(() => void this.#sweep(), SWEEP_MS).unref();
  }

  async #sweep(): Promise<void> {
    const intervalMs = this.#options.isMetered === true ? METERED_LOOKUP_INTERVAL_MS : LOOKUP_INTERVAL_MS;
    if (performance.now() - this.#lookedUpAt >= intervalMs) {
      this.#lookedUpAt = performance.now();
      for (const [name, group] of Map.groupBy(this.#watched, (each) => each.name))
        if (name !== undefined) void this.#retireMoved(name, group);
    }
    await Promise.all(this.#watched.values().map((watched) => this.#resetIfSilent(watched)));
    this.#sweepLater();
  }

  async #retireMoved(name: string, group: readonly Watched[]): Promise<void> {
    const { resolve = systemResolver } = this.#options;
    // Without an answer, the open connections are the only way to the server.
    const found = await resolve(name, AbortSignal.timeout(LOOKUP_TIMEOUT_MS)).catch(() => []);
    if (found.length === 0) return;
    const current = new Set(found.map((address) => formatSocketTableAddress(address, 0)));
    for (const watched of group) {
      if (current.has(formatSocketTableAddress(watched.remote, 0))) continue;
      watched.name = undefined;
      watched.hasMoved = true;
      watched.carried.retire();
      // An event stream or a long poll sends nothing, so only a probe shows whether its server is still there.
      watched.socket.setKeepAlive(true, MOVED_SILENCE_MS);
    }
  }

  async #resetIfSilent(watched: Watched): Promise<void> {
    const { carried, socket, silence } = watched;
    const { bytesRead, bytesWritten } = socket;
    const restart = (unanswered: number): void => {
      watched.silence = { since: performance.now(), bytesRead, unanswered };
    };
    watched.silence = undefined;
    if (!carried.awaitsAnswer || bytesWritten === watched.acknowledgedBytes) return;
    // Reading the kernel's table is slow, so it is left out for a server that answers between two sweeps.
    if (silence?.bytesRead !== bytesRead) return restart(0);
    const { queuedBytes = 0, unanswered = 0 } = (await (this.#options.findRow ?? findSocketRow)(socket)) ?? {};
    if (queuedBytes === 0) return void (watched.acknowledgedBytes = bytesWritten);
    // An acknowledgement resets the kernel's count. A server that is slow to read still sends acknowledgements.
    if (unanswered === 0 || unanswered < silence.unanswered) return restart(unanswered);
    watched.silence = { ...silence, unanswered };
    const limitMs = watched.hasMoved ? MOVED_SILENCE_MS : SILENCE_MS;
    if (unanswered < MIN_UNANSWERED || performance.now() - silence.since < limitMs) return;
    // Each of the server's other connections would make a request wait as long.
    for (const other of this.#watched) if (other.remote === watched.remote) other.carried.retire();
    carried.abort('timeout', `the node has acknowledged no data for ${limitMs / 1_000} s`);
  }
}

/** Returns undefined for a socket that has closed, and on systems other than Linux. */
async function findSocketRow(socket: Socket): Promise<SocketRow | undefined> {
  const { localAddress, localPort = 0, remoteAddress, remotePort = 0 } = socket;
  if (localAddress === undefined || remoteAddress === undefined) return undefined;
  const pair = `${formatSocketTableAddress(localAddress, localPort)} ${formatSocketTableAddress(remoteAddress, remotePort)}`;
  const [row] = await findSockets(isIP(remoteAddress) === 4 ? 'tcp' : 'tcp6', pair, 'first');
  return row;
}
