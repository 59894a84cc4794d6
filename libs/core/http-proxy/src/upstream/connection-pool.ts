/**
 * Gives each HTTP/1.1 request whichever of its client's connections is free first.
 *
 * Over HTTP/2 a browser sends a hundred requests at once, but the server may be a small device that was built for the
 * six connections of HTTP/1.1. A browser therefore starts with six, and gains one for each prompt response until the
 * server fails to serve one. Other clients choose their own concurrency.
 */
import { ForwardingError } from '../forwarding-error.ts';
import type { UpstreamRequest, UpstreamRoute } from '../types.ts';
import { connectUpstream } from './connect.ts';
import type { UpstreamConnection } from './connect.ts';
import { PooledConnection, SHORT_IDLE_MS } from './pooled-connection.ts';
import type { ConnectionNeed } from './pooled-connection.ts';

/** Maximum concurrent HTTP/1.1 requests per pool key. */
const MAX_ACTIVE = 128;
const MAX_WAITING = 1_024;
/** How long a request waits while no other request of its pool starts. */
const WAIT_MS = 60_000;
const BROWSER_CONNECTIONS = 6;
const MAX_BROWSER_CONNECTIONS = 48;
/** A response that is this much slower than the fastest one has queued at the server or on the link. */
const QUEUEING_MS = 250;
/** Requests count as long-running if none of them has finished for this long. */
const STALLED_MS = 1_000;
/** The same where a wrong guess could lose a request: the server is small, or a queued request cannot be repeated. */
const CAUTIOUS_STALLED_MS = 10_000;
/** How long browsers are held to their usual number of connections after the server has failed to serve more. */
const SMALL_SERVER_MS = 3_600_000;
/** The same for one client, after a failure on the way to the server. */
const HELD_CLIENT_MS = 60_000;

type ConnectionHistory = Pick<PooledConnection, 'isExtra' | 'isAnswered'>;

/** What the pools of all clients know about one server. */
export interface ServerState {
  readonly pools: Map<string, Http1ConnectionPool>;
  /** The idle connections of all pools, oldest first. */
  readonly idle: Map<PooledConnection, Http1ConnectionPool>;
  smallUntil: number;
}

interface Waiter {
  readonly route: UpstreamRoute;
  readonly need: ConnectionNeed;
  readonly isPaced: boolean;
  readonly since: number;
  /** Set once the dial of an extra connection has failed for this request. */
  wasRefused: boolean;
  readonly resolve: (connection: PooledConnection) => void;
  readonly reject: (error: unknown) => void;
}

/** The connections of one pool key. Its owner must call `sweep` several times a second. */
export class Http1ConnectionPool {
  readonly #server: ServerState;
  /** The most recently used connection is last. */
  #idle: PooledConnection[] = [];
  readonly #busy = new Set<PooledConnection>();
  #opening = 0;
  /** In order of arrival, except that paced requests follow all others. */
  readonly #waiting: Waiter[] = [];
  /** The number of connections that paced requests may use, besides the long-running ones. */
  #allowance = BROWSER_CONNECTIONS;
  /** Until this time the allowance does not grow, because an extra connection of this client has failed. */
  #heldUntil = 0;
  #fastestMs = Infinity;
  /** When a request last got a connection, or the error of its dial. */
  #servedAt = performance.now();
  /** When an idle connection was last closed for the sake of a blocked one. */
  #gaveWayAt = -Infinity;

  constructor(server: ServerState) {
    this.#server = server;
  }

  get isEmpty(): boolean {
    return this.#idle.length + this.#busy.size + this.#opening + this.#waiting.length === 0;
  }

  /** Whether the server has yet to answer on a new connection, perhaps because idle ones occupy all its workers. */
  get isBlocked(): boolean {
    const now = performance.now();
    return [...this.#busy].some(({ isAnswered, usedAt }) => !isAnswered && now - usedAt >= STALLED_MS);
  }

  /** Waits for a connection, which the caller must `release`. */
  async acquire(
    route: UpstreamRoute,
    { signal, isMultiplexingBrowser: isPaced }: Pick<UpstreamRequest, 'signal' | 'isMultiplexingBrowser'>,
    need: ConnectionNeed,
  ): Promise<PooledConnection> {
    signal.throwIfAborted();
    if (this.#waiting.length >= MAX_WAITING) throw this.#tooManyRequests();
    const { promise, resolve, reject } = Promise.withResolvers<PooledConnection>();
    const waiter = { route, need, isPaced, since: performance.now(), wasRefused: false, resolve, reject };
    this.#waiting.splice(this.#waiting.findLastIndex((other) => isPaced || !other.isPaced) + 1, 0, waiter);
    const cancel = (): void => this.#dequeue(waiter)?.reject(signal.reason);
    signal.addEventListener('abort', cancel);
    this.#dispatch();
    return promise.finally(() => signal.removeEventListener('abort', cancel));
  }

  /** Records the head of a response. */
  answered(connection: PooledConnection, status: number, isEventStream: boolean): void {
    const now = performance.now();
    const tookMs = now - connection.usedAt;
    // A server with few workers accepts a connection, but serves it only when another has closed.
    const wasInBacklog = tookMs >= STALLED_MS && now - this.#gaveWayAt <= this.#fastestMs + QUEUEING_MS;
    if (wasInBacklog || status === 429 || status === 503) this.#holdBack(connection, true);
    connection.isAnswered = true;
    connection.isEventStream = isEventStream;
    connection.isLongRunning ||= isEventStream;
    this.#fastestMs = Math.min(this.#fastestMs, tookMs);
    if (this.#waiting.length > 0 && tookMs <= this.#fastestMs + QUEUEING_MS)
      this.#allowance = Math.min(this.#allowance + 1, MAX_BROWSER_CONNECTIONS);
    this.#dispatch();
  }

  /** Records that a connection failed. A denial, a limit or a lost tunnel says nothing about the server's size. */
  failed(connection: ConnectionHistory, error: unknown): void {
    this.#holdBack(connection, error instanceof ForwardingError && error.failure !== 'tunnel-lost');
  }

  #holdBack({ isExtra, isAnswered }: ConnectionHistory, isServerFault: boolean): void {
    if (!isExtra || isAnswered) return;
    for (const busy of this.#busy) busy.isLongRunning = busy.isEventStream;
    if (isServerFault) this.#server.smallUntil = performance.now() + SMALL_SERVER_MS;
    else this.#heldUntil = performance.now() + HELD_CLIENT_MS;
  }

  /** Ends a request. Unless the connection is reusable, the caller closes it. */
  release(connection: PooledConnection, isReusable: boolean): void {
    this.#busy.delete(connection);
    const isSurplus =
      connection.isExtra && this.#isHeldBack() && this.#countBrief() - this.#opening >= BROWSER_CONNECTIONS;
    if (isReusable && !isSurplus && !connection.isBroken) return this.#offer(connection);
    if (isReusable) connection.close();
    this.#dispatch();
  }

  /** Applies the timeouts, and closes every connection that has been idle for `maxIdleMs`. */
  sweep(maxIdleMs: number): void {
    const now = performance.now();
    // Extra connections could occupy the last sockets of a device, unless it has shown that it has many.
    const isLarge = this.#allowance === MAX_BROWSER_CONNECTIONS && this.#idle.length > 3 * BROWSER_CONNECTIONS;
    const maxIdle = isLarge ? MAX_BROWSER_CONNECTIONS : BROWSER_CONNECTIONS;
    for (const connection of this.#idle) {
      const isSurplus = this.#idle.length > maxIdle && connection.idleMs >= SHORT_IDLE_MS;
      if (connection.idleMs >= maxIdleMs) this.#gaveWayAt = now;
      if (isSurplus || connection.isExpired || connection.idleMs >= maxIdleMs) this.#closeIdle(connection);
    }
    for (const waiter of this.#waiting.filter(({ since }) => now - Math.max(since, this.#servedAt) >= WAIT_MS))
      this.#dequeue(waiter)?.reject(this.#tooManyRequests());
    // Each further group of long-running requests takes longer to recognize, because a slow server looks the same.
    const groups = Math.ceil(this.#busy.size / BROWSER_CONNECTIONS);
    const isCautious = this.#isHeldBack() || this.#waiting.some(({ need }) => need !== 'any');
    const stalledMs = Math.max(groups * STALLED_MS, isCautious ? CAUTIOUS_STALLED_MS : 0);
    if (now - this.#servedAt >= stalledMs) for (const busy of this.#busy) busy.isLongRunning = true;
    this.#dispatch();
  }

  #offer(connection: PooledConnection): void {
    this.#idle.push(connection);
    this.#dispatch();
    if (!this.#idle.includes(connection)) return;
    this.#server.idle.set(connection, this);
    connection.startIdling(() => this.#closeIdle(connection));
  }

  #dispatch(): void {
    let unclaimed = this.#opening;
    for (const waiter of [...this.#waiting]) {
      const free = this.#idle.findLast((connection) => connection.meets(waiter.need));
      if (free !== undefined) this.#assign(free, waiter);
      else if (unclaimed > 0) unclaimed -= 1;
      else if (this.#mayOpen(waiter)) void this.#open(waiter);
      else return;
    }
  }

  #assign(connection: PooledConnection, waiter: Waiter): void {
    this.#removeIdle(connection);
    this.#busy.add(connection);
    connection.isLongRunning = connection.isEventStream = false;
    connection.usedAt = this.#servedAt = performance.now();
    this.#dequeue(waiter)?.resolve(connection);
  }

  #mayOpen({ isPaced, need }: Waiter): boolean {
    if (this.#isHeldBack()) this.#allowance = BROWSER_CONNECTIONS;
    const allowance = need === 'any' ? this.#allowance : BROWSER_CONNECTIONS;
    const open = this.#busy.size + this.#opening;
    if (!isPaced || open < allowance) return open < MAX_ACTIVE;
    // Requests also look long-running on a slow link, which concurrent handshakes would congest further.
    return open < MAX_ACTIVE && this.#countBrief() < allowance && this.#opening <= allowance - BROWSER_CONNECTIONS;
  }

  #countBrief(): number {
    return this.#opening + [...this.#busy].filter(({ isLongRunning }) => !isLongRunning).length;
  }

  #isHeldBack(): boolean {
    return performance.now() < Math.max(this.#server.smallUntil, this.#heldUntil);
  }

  async #open(waiter: Waiter): Promise<void> {
    const isExtra = waiter.isPaced && this.#busy.size + this.#opening >= BROWSER_CONNECTIONS;
    const isTrial = waiter.isPaced && this.#countBrief() >= BROWSER_CONNECTIONS;
    this.#makeRoom();
    this.#opening += 1;
    // The allowance doubles with each round trip, and preparing a dial takes several.
    const growth = Math.min(6 * (this.#allowance - BROWSER_CONNECTIONS), MAX_BROWSER_CONNECTIONS - this.#allowance);
    const expectedDials = Math.min(growth, Math.floor(this.#waiting.length / 3));
    let opened: UpstreamConnection;
    try {
      opened = await connectUpstream(waiter.route, 'http/1.1', expectedDials);
    } catch (error) {
      this.#opening -= 1;
      this.failed({ isExtra, isAnswered: false }, error);
      this.#servedAt = performance.now();
      if (isExtra && !waiter.wasRefused) waiter.wasRefused = true;
      else this.#dequeue(waiter)?.reject(error);
      return this.#dispatch();
    }
    this.#opening -= 1;
    this.#offer(new PooledConnection(opened, { isExtra, isTrial }));
  }

  /** Closes an idle connection in exchange for a new one, so that keeping connections does not add to their number. */
  #makeRoom(): void {
    const [[own], [oldest]] = [this.#idle, this.#server.idle];
    if (own !== undefined) this.#closeIdle(own);
    else if (oldest !== undefined && oldest[0].idleMs >= SHORT_IDLE_MS) oldest[1].#closeIdle(oldest[0]);
  }

  #closeIdle(connection: PooledConnection): void {
    this.#removeIdle(connection);
    connection.close();
  }

  #removeIdle(connection: PooledConnection): void {
    this.#idle = this.#idle.filter((other) => other !== connection);
    this.#server.idle.delete(connection);
    connection.stopIdling();
  }

  #dequeue(waiter: Waiter): Waiter | undefined {
    const index = this.#waiting.indexOf(waiter);
    return index === -1 ? undefined : this.#waiting.splice(index, 1)[0];
  }

  #tooManyRequests(): ForwardingError {
    const open = this.#busy.size + this.#opening;
    return new ForwardingError('too-many-requests', `you already have ${open} open requests to this server`);
  }
}
