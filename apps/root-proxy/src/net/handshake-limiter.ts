import type { Duplex } from 'node:stream';
import { HTTP1_PROTOCOL, HTTP2_PROTOCOL, LANE_PROTOCOL, USER_HINT } from '@xylem/connection';
import { HandshakeScheduler } from '@xylem/discovery';
import type { HandshakeClass } from '@xylem/discovery';
import { readBuffered } from '@xylem/net';
import { SYSTEM_CLOCK } from '@xylem/platform';
import { clientNetworkKey } from '@xylem/proxy/net/clients';

/** Time allowed for a rejected client to read the alert and close. */
const LINGER_MS = 1_000;

/**
 * A plaintext fatal `internal_error` alert (RFC 8446, 6.2), which every TLS client accepts in place of a ServerHello.
 * It is unauthenticated, so agents treat it only as a request to retry later.
 */
const BUSY_ALERT: Buffer = Buffer.from([0x15, 0x03, 0x03, 0x00, 0x02, 0x02, 0x50]);
/** The fatal `access_denied` alert, by which clients recognize a restored copy that is on hold. */
export const HOLD_ALERT: Buffer = Buffer.from([0x15, 0x03, 0x03, 0x00, 0x02, 0x02, 0x31]);

/**
 * Classifies a ClientHello by ALPN. Lane and gRPC clients offer only their own protocol, browsers offer HTTP/2 and
 * HTTP/1.1, the WebSocket transport offers only HTTP/1.1, and some proxy clients offer none.
 */
export function classifyHandshake(protocols: readonly string[], isForApp: boolean): HandshakeClass {
  if (protocols.includes(LANE_PROTOCOL)) return 'lane';
  if (isForApp || protocols.includes(HTTP2_PROTOCOL) === protocols.includes(HTTP1_PROTOCOL)) return 'http';
  if (protocols.includes(HTTP1_PROTOCOL)) return 'fallback';
  return protocols.includes(USER_HINT) ? 'user' : 'agent';
}

/** Makes connections wait for the HandshakeScheduler. */
export class HandshakeLimiter {
  readonly #scheduler: HandshakeScheduler;

  constructor(handshakesPerSecond: number | undefined) {
    this.#scheduler = new HandshakeScheduler(SYSTEM_CLOCK, { handshakesPerSecond, readUtilization: createLoopMeter() });
  }

  /**
   * Resolves to `go` when the handshake may start, or to `gone` if the client has given up. Resolves to `busy` after
   * rejecting the client.
   *
   * @param source Client address as host:port.
   */
  async turn(claimed: HandshakeClass, stream: Duplex, source: string): Promise<'go' | 'gone' | 'busy'> {
    if (stream.destroyed) return 'gone';
    const { promise, resolve } = Promise.withResolvers<'go' | 'gone' | 'busy'>();
    const gone = (): void => resolve('gone');
    // A stream reports the client's FIN only if all earlier bytes have been read.
    const hello = readBuffered(stream.once('end', gone).once('close', gone));
    const withdraw = this.#scheduler.request(claimed, clientNetworkKey(source), (isAdmitted) =>
      resolve(isAdmitted ? 'go' : 'busy'),
    );
    const turn = await promise;
    withdraw();
    stream.off('end', gone).off('close', gone);
    if (turn === 'gone' || stream.readableEnded) stream.destroy();
    else if (turn === 'busy') rejectWithTlsAlert(stream);
    else if (hello !== undefined) stream.unshift(hello);
    return stream.destroyed ? 'gone' : turn;
  }
}

/** Returns a function that measures the event loop's utilization since its last call. */
function createLoopMeter(): () => number {
  let before = performance.eventLoopUtilization();
  return () => {
    const current = performance.eventLoopUtilization();
    const { utilization } = performance.eventLoopUtilization(current, before);
    before = current;
    return Number.isFinite(utilization) ? utilization : 1;
  };
}

/** Sends an alert, discards further input, and closes when the client does or after a short delay. */
export function rejectWithTlsAlert(stream: Duplex, alert: Buffer = BUSY_ALERT): void {
  const linger = setTimeout(() => stream.destroy(), LINGER_MS);
  stream.once('close', () => clearTimeout(linger));
  stream.resume();
  stream.once('end', () => stream.destroy());
  stream.end(alert);
}
