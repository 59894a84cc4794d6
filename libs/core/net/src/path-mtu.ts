/**
 * Detects a path that drops large packets without telling the sender (RFC 2923, 2.1). TCP connects over such a path, but
 * a TLS handshake stalls as if the server had stopped. Handshakes of different sizes tell the two apart.
 */
import type { Socket } from 'node:net';
import { connect } from 'node:tls';
import type { ConnectionOptions } from 'node:tls';
import { BoundedMap } from '@xylem/base/bounded-map';
import { ConnectError } from './connect-error.ts';
import { withDeadline } from './deadline.ts';

/** Whether large packets are lost on the way to or from the server. Loss in both directions is reported as `to`. */
export type LossDirection = 'to' | 'from';

/** Connects over the path and performs the handshake that `startTls` begins. Rejects with a ConnectError. */
export type PathDial = (startTls: (tcp: Socket) => Socket, signal: AbortSignal) => Promise<Socket>;

/** A ClientHello of about 300 bytes. No server has a key for its signature algorithm, so the answer is an alert. */
const SMALL: ConnectionOptions = { minVersion: 'TLSv1.3', sigalgs: 'ed448', ecdhCurve: 'X25519' };
/** The `SMALL` ClientHello, padded beyond the 1,500 bytes of an Ethernet packet. */
const LARGE_REQUEST: ConnectionOptions = {
  ...SMALL,
  ALPNProtocols: ['http/1.1', ...Array.from({ length: 8 }, (_, index) => String(index).repeat(200))],
};
/** An ordinary handshake, in which the server's key share and certificates fill a packet. */
const LARGE_ANSWER: ConnectionOptions = {};

const SMALL_TIMEOUT_MS = 2_000;
/** How much longer than a small exchange a large one may take. It covers two retransmissions on a fast link. */
const LARGE_MARGIN_MS = 1_000;
const REORDERING_MS = 200;
const REPEAT_MS = 60_000;
const MAX_PATHS = 256;

/** Returns the direction in which large packets are lost, or undefined if the probes show no loss. Never rejects. */
export async function probePacketLoss(
  dial: PathDial,
  identity: ConnectionOptions,
  cancel?: AbortSignal,
): Promise<LossDirection | undefined> {
  const done = new AbortController();
  const signal = cancel === undefined ? done.signal : AbortSignal.any([done.signal, cancel]);
  /** Resolves with true if the server completed the handshake or sent a TLS alert, and with false otherwise. */
  const exchange = (options: ConnectionOptions): Promise<boolean> =>
    // Nothing is sent after the handshake, so the server need not be verified.
    dial((socket) => connect({ ...identity, ...options, socket, rejectUnauthorized: false }), signal).then(
      (socket) => (socket.destroy(), true),
      isAlert,
    );
  try {
    const started = performance.now();
    if ((await withDeadline(exchange(SMALL), SMALL_TIMEOUT_MS)) !== true) return undefined;
    const timeoutMs = LARGE_MARGIN_MS + 2 * (performance.now() - started);
    const [request, answer] = [exchange(LARGE_REQUEST), exchange(LARGE_ANSWER)];
    if ((await withDeadline(Promise.all([request, answer]), timeoutMs)) !== undefined) return undefined;
    // Send another small probe to rule out a slow server or link, which would answer the large probes first.
    if ((await withDeadline(exchange(SMALL), timeoutMs)) !== true) return undefined;
    const [to, from] = await Promise.all([request, answer].map((each) => withDeadline(each, REORDERING_MS)));
    if (to === undefined) return 'to';
    return to && from === undefined ? 'from' : undefined;
  } finally {
    done.abort();
  }
}

function isAlert(error: unknown): boolean {
  const cause = error instanceof ConnectError ? error.cause : undefined;
  return cause instanceof Error && 'code' in cause && /^ERR_SSL_.*ALERT/.test(String(cause.code));
}

/** Returns the error to report for a handshake that stalled because large packets are lost. */
export function packetLossError(stalled: ConnectError, direction: LossDirection): ConnectError {
  const problem = `the server answers small packets, but large packets ${direction} it are lost`;
  const hint = "is the path's MTU too small? Try an MTU of 1280 on this machine's network interface";
  return new ConnectError(stalled.stage, stalled.address, problem, { reason: 'packet-size', hint, cause: stalled });
}

interface PathState {
  /** Monotonic time before which the path is not probed. Infinity if its latest handshake succeeded. */
  readonly dueAt: number;
  loss?: LossDirection | undefined;
  probing?: Promise<unknown>;
}

/** Caches the results of path MTU probes and limits their rate, so that clients do not add to a slow server's load. */
export class PathProbes {
  readonly #paths = new BoundedMap<string, PathState>(MAX_PATHS);

  markWorking(path: string): void {
    this.#paths.set(path, { dueAt: Infinity });
  }

  /**
   * Probes the path of a stalled handshake if a probe is due, and returns the direction of any known packet loss. The
   * first stall on a working path is not probed, because every agent stalls when a root proxy restarts under load.
   *
   * @param waitMs Maximum wait for a running probe. A later result is kept for the next stall.
   */
  async explainStall(
    path: string,
    probe: () => Promise<LossDirection | undefined>,
    waitMs?: number,
  ): Promise<LossDirection | undefined> {
    const [known, now] = [this.#paths.get(path), performance.now()];
    if (known?.dueAt === Infinity) this.#paths.set(path, { dueAt: now });
    else if (known === undefined || known.dueAt <= now) {
      const state: PathState = { dueAt: now + REPEAT_MS, loss: known?.loss };
      state.probing = probe().then((loss) => (state.loss = loss));
      this.#paths.set(path, state);
    }
    const state = this.#paths.get(path);
    await (waitMs === undefined ? state?.probing : withDeadline(state?.probing, waitMs));
    return state?.loss;
  }
}
