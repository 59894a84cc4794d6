/** Gives each HTTP/1.1 request a connection of its client. docs/internals/decisions/app-pool.md explains the limits. */
import { ForwardingError } from '../forwarding-error.ts';
import type { UpstreamRequest, UpstreamRoute } from '../types.ts';
import { connectUpstream } from './connect.ts';
import { PooledConnection, SHORT_IDLE_MS } from './pooled-connection.ts';
import type { ConnectionNeed } from './pooled-connection.ts';
import { isUpload } from './uploads.ts';

/** Maximum concurrent requests per pool key, without and with event streams. */
const MAX_ACTIVE = 128;
const MAX_OPEN = 1_024;
const MAX_WAITING = 1_024;
/** How long a request waits while no other request of its pool starts. */
const WAIT_MS = 60_000;
/** The connections that a browser opens over HTTP/1.1, which even a small device is built for. */
const BROWSER_CONNECTIONS = 6;
const MAX_BROWSER_CONNECTIONS = 48;
/** A request that takes this long no longer counts towards those two limits. */
const LONG_RUNNING_MS = 10_000;
/** After this long without a first response on a new connection, those that have been idle as long are closed. */
export const BLOCKED_MS = 1_000;
/** How long browsers are held to their usual number of connections after the server has failed to serve more. */
const SMALL_SERVER_MS = 3_600_000;
/** An extra connection that takes this long to open counts as such a failure: the device or its link is too slow. */
const SLOW_DIAL_MS = 3_000;
/** That fallback is short, because the dial may only have waited for an agent that was restarting or stalled. */
const SLOW_SERVER_MS = 60_000;

type ConnectionHistory = Pick<PooledConnection, 'isExtra' | 'isAnswered'>;

/** What the pools of all clients know about one server. */
export interface ServerState {
  readonly pools: Map<string, Http1ConnectionPool>;
  /** The idle connections of all pools, oldest first. */
  readonly idle: Map<PooledConnection, Http1ConnectionPool>;
  smallUntil: number;
}

interface Waiter extends PromiseWithResolvers<PooledConnection> {
  readonly route: UpstreamRoute;
  readonly request: UpstreamRequest;
  need: ConnectionNeed;
  readonly since: number;
}

/** The connections of one pool key. Its owner must call `sweep` several times a second. */
export class Http1ConnectionPool {
  readonly #server: ServerState;
  /** The most recently used connection is last. */
  #idle: PooledConnection[] = [];
  readonly #busy = new Set<PooledConnection>();
  readonly #opening = new Set<ConnectionHistory>();
  /** By rank, and then in order of arrival. */
  readonly #waiting: Waiter[] = [];
  /** When a request last got a connection, or the error of its dial. */
  #servedAt = 0;

  constructor(server: ServerState) {
    this.#server = server;
  }

  get isEmpty(): boolean {
    return this.#idle.length + this.#busy.size + this.#opening.size + this.#waiting.length === 0;
  }

  /** Whether the server has yet to answer on a new connection, perhaps because idle ones occupy all its workers. */
  get isBlocked(): boolean {
    return [...this.#busy].some(({ isAnswered, usedAt }) => !isAnswered && performance.now() - usedAt >= BLOCKED_MS);
  }

  /** Waits for a connection, which the caller must `release`. */
  async acquire(route: UpstreamRoute, request: UpstreamRequest, need: ConnectionNeed): Promise<PooledConnection> {
    const { signal } = request;
    signal.throwIfAborted();
    if (this.#waiting.length >= MAX_WAITING) throw this.#tooManyRequests();
    const waiter = { ...Promise.withResolvers<PooledConnection>(), route, request, need, since: performance.now() };
    const cancel = (): void => this.#dequeue(waiter)?.reject(signal.reason);
    signal.addEventListener('abort', cancel);
    this.#enqueue(waiter);
    return waiter.promise.finally(() => signal.removeEventListener('abort', cancel));
  }

  /** Records the head of a response. */
  answered(connection: PooledConnection, status: number, isEventStream: boolean): void {
    if (status === 429 || status === 503) this.#fallBack(connection);
    connection.isAnswered = true;
    connection.isEventStream = isEventStream;
    this.#dispatch();
  }

  /** Records that a connection failed. A denial, a limit or a lost tunnel says nothing about the server's size. */
  failed(connection: ConnectionHistory, error: unknown): void {
    if (error instanceof ForwardingError && error.failure !== 'tunnel-lost') this.#fallBack(connection);
  }

  /** Ends a request. Unless the connection is reusable, the caller closes it. */
  release(connection: PooledConnection, isReusable: boolean): void {
    this.#busy.delete(connection);
    const isSurplus = connection.isExtra && this.#isSmallServer() && this.#listRecent().length >= BROWSER_CONNECTIONS;
    if (isReusable && !isSurplus && !connection.isBroken) return this.#offer(connection);
    if (isReusable) connection.close();
    this.#dispatch();
  }

  /** Applies the timeouts, and closes every connection that has been idle for `maxIdleMs`. */
  sweep(maxIdleMs: number): void {
    const maxIdle = this.#isSmallServer() ? BROWSER_CONNECTIONS : MAX_BROWSER_CONNECTIONS;
    for (const connection of this.#idle) {
      const isSurplus = this.#idle.length > maxIdle && connection.idleMs >= SHORT_IDLE_MS;
      if (isSurplus || connection.isExpired || connection.idleMs >= maxIdleMs || this.#mustGiveWay(connection))
        this.#closeIdle(connection);
    }
    const now = performance.now();
    for (const waiter of this.#waiting.filter(({ since }) => now - Math.max(since, this.#servedAt) >= WAIT_MS))
      this.#dequeue(waiter)?.reject(this.#tooManyRequests());
    this.#dispatch();
  }

  #fallBack({ isExtra, isAnswered }: ConnectionHistory, forMs = SMALL_SERVER_MS): void {
    if (isExtra && !isAnswered) this.#server.smallUntil = Math.max(this.#server.smallUntil, performance.now() + forMs);
  }

  #isSmallServer(): boolean {
    return performance.now() < this.#server.smallUntil;
  }

  /** Whether an idle connection closes at once, because the next one may wait in the server's backlog for its place. */
  #mustGiveWay({ isExtra }: PooledConnection): boolean {
    return isExtra && this.isBlocked;
  }

  #offer(connection: PooledConnection): void {
    this.#idle.push(connection);
    this.#dispatch();
    if (!this.#idle.includes(connection)) return;
    if (this.#mustGiveWay(connection)) return this.#closeIdle(connection);
    this.#server.idle.set(connection, this);
    connection.startIdling(() => this.#closeIdle(connection));
  }

  #dispatch(): void {
    let unclaimed = this.#opening.size;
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
    connection.isEventStream = false;
    connection.usedAt = this.#servedAt = performance.now();
    this.#dequeue(waiter)?.resolve(connection);
  }

  #mayOpen({ request, need }: Waiter): boolean {
    const open = this.#busy.size + this.#opening.size;
    const streams = [...this.#busy].filter(({ isEventStream }) => isEventStream).length;
    if (open >= MAX_OPEN || open - streams >= MAX_ACTIVE) return false;
    const recent = [...this.#opening, ...this.#listRecent()];
    if (!request.isMultiplexingBrowser || recent.length < BROWSER_CONNECTIONS) return true;
    if (this.#isSmallServer()) return false;
    // A request that must not be lost only takes the place of an idle connection that the server has served.
    if (need !== 'any') return this.#idle[0]?.isAnswered === true;
    // Long polls must not hold up a click, so a queue that stands still gains one connection each second.
    if (this.#opening.size === 0 && performance.now() - this.#servedAt >= BLOCKED_MS) return true;
    const proven = recent.filter(({ isAnswered }) => isAnswered).length;
    return recent.length < Math.min(2 * Math.max(proven, BROWSER_CONNECTIONS), MAX_BROWSER_CONNECTIONS);
  }

  #listRecent(): PooledConnection[] {
    const now = performance.now();
    return [...this.#busy].filter(({ isEventStream, usedAt }) => !isEventStream && now - usedAt < LONG_RUNNING_MS);
  }

  async #open(waiter: Waiter): Promise<void> {
    const [open, startedAt] = [this.#busy.size + this.#opening.size, performance.now()];
    const isExtra = waiter.request.isMultiplexingBrowser && waiter.need === 'any' && open >= BROWSER_CONNECTIONS;
    const dial = { isExtra, isAnswered: false };
    const expectedDials = isExtra ? Math.min(MAX_BROWSER_CONNECTIONS - open, Math.floor(this.#waiting.length / 3)) : 0;
    this.#makeRoom();
    this.#opening.add(dial);
    try {
      const opened = await connectUpstream(waiter.route, 'http/1.1', Math.max(expectedDials, 0));
      this.#opening.delete(dial);
      if (performance.now() - startedAt >= SLOW_DIAL_MS) this.#fallBack(dial, SLOW_SERVER_MS);
      this.#offer(new PooledConnection(opened, isExtra));
    } catch (error) {
      this.#opening.delete(dial);
      this.failed(dial, error);
      this.#servedAt = performance.now();
      waiter.need = 'fresh';
      if (this.#dequeue(waiter) !== undefined && isExtra) return this.#enqueue(waiter);
      waiter.reject(error);
      this.#dispatch();
    }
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

  #enqueue(waiter: Waiter): void {
    const rank = rankOf(waiter);
    this.#waiting.splice(this.#waiting.findLastIndex((other) => rankOf(other) <= rank) + 1, 0, waiter);
    this.#dispatch();
  }

  #dequeue(waiter: Waiter): Waiter | undefined {
    const index = this.#waiting.indexOf(waiter);
    return index === -1 ? undefined : this.#waiting.splice(index, 1)[0];
  }

  #tooManyRequests(): ForwardingError {
    const open = this.#busy.size + this.#opening.size;
    return new ForwardingError('too-many-requests', `you already have ${open} open requests to this server`);
  }
}

/** Orders requests so that none waits behind one with a lower limit, or behind an upload. */
function rankOf({ request, need }: Waiter): number {
  if (!request.isMultiplexingBrowser) return 0;
  if (need === 'any') return 1;
  return isUpload(request) ? 3 : 2;
}
