import type { Duplex } from 'node:stream';
import type { UpstreamTransport } from '../types.ts';
import { closeGracefully } from './connect.ts';
import type { UpstreamConnection } from './connect.ts';

/** Any connection may be idle for this long, which is below the 5 s after which Node and other servers close it. */
export const SHORT_IDLE_MS = 4_000;
/** The idle timeout if the transport allows it. It is below the 75 s of nginx. */
const LONG_IDLE_MS = 70_000;
/** No server is expected to close a connection this soon after the previous request. */
const FRESH_MS = 900;

/** The connections on which a request may be sent: any, one that cannot have timed out, or one that was never used. */
export type ConnectionNeed = 'any' | 'fresh' | 'unused';

/** An HTTP/1.1 connection, with what the pool knows about it. */
export class PooledConnection implements UpstreamConnection {
  readonly stream: Duplex;
  readonly transport: UpstreamTransport;
  /** Whether it is beyond those that the browser itself would have opened. Its first request must be repeatable. */
  readonly isExtra: boolean;
  /** Whether the server has ever answered on it. */
  isAnswered = false;
  isEventStream = false;
  /** Whether it was ever idle, so that the server may have closed it. */
  wasIdle = false;
  /**
   * When its latest request was sent. Freshness is measured from this time, because the server's idle timer starts at
   * least a round trip before the next request can arrive.
   */
  usedAt = performance.now();
  #idleSince = 0;
  #stopWatching: (() => void) | undefined;

  constructor({ stream, transport }: UpstreamConnection, isExtra: boolean) {
    this.stream = stream;
    this.transport = transport;
    this.isExtra = isExtra;
  }

  get idleMs(): number {
    return this.#stopWatching === undefined ? 0 : performance.now() - this.#idleSince;
  }

  get isExpired(): boolean {
    if (this.transport.isRetired?.() === true) return true;
    const { idleMs } = this;
    return idleMs >= SHORT_IDLE_MS && (idleMs >= LONG_IDLE_MS || this.transport.mayStayIdle?.() !== true);
  }

  /** Whether the server has closed the connection, or has sent data that answers no request. */
  get isBroken(): boolean {
    return this.stream.destroyed || this.stream.readableEnded || this.stream.read() !== null;
  }

  meets(need: ConnectionNeed): boolean {
    // An idle connection that was evicted in this tick stays in the pool until its `close` event. A new connection is
    // used even if it has failed, so that the request gets the dial's error.
    if (this.wasIdle && this.transport.stream.destroyed) return false;
    if (this.isExpired) return false;
    if (need === 'any') return true;
    return performance.now() - this.usedAt < FRESH_MS && (this.isAnswered ? need === 'fresh' : !this.isExtra);
  }

  /** Calls `onBroken` if the connection breaks before `stopIdling` is called. */
  startIdling(onBroken: () => void): void {
    const check = (): void => (this.isBroken ? onBroken() : undefined);
    this.wasIdle = true;
    this.#idleSince = performance.now();
    this.stream.on('readable', check).on('end', check).on('close', check);
    this.#stopWatching = () => this.stream.off('readable', check).off('end', check).off('close', check);
    this.transport.setIdle?.(true);
  }

  stopIdling(): void {
    this.#stopWatching?.();
    this.#stopWatching = undefined;
    this.transport.setIdle?.(false);
  }

  close(): void {
    this.stopIdling();
    // A connection that is closing can give way to a new one, like an idle one.
    this.transport.setIdle?.(true);
    closeGracefully(this);
  }
}
