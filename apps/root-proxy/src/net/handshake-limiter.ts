import type { Duplex } from 'node:stream';
import { HandshakeAdmission } from '@xylem/control';
import { now } from '../clock.ts';
import { clientNetworkKey } from './listen.ts';

/** Handshakes a second that leave the delay of open connections unchanged on one core. */
export const DEFAULT_HANDSHAKES_PER_SECOND = 50;
/** While less of the event loop's time is taken, handshakes begin before their time: one at each look, at most 330 a second. */
const SPARE_BELOW = 0.9;
const LOOK_MS = 3;
/** Weight of the last look in the average. */
const LAST_LOOK = 0.1;
/** Half of an agent's patience with a dial. */
const MAX_WAIT_MS = 5_000;
/** Beyond the wait that was told at arrival: other networks may have come in between. */
const PATIENCE_MS = MAX_WAIT_MS + 1_000;
/** A shed client has this long to read why and to close. */
const LINGER_MS = 1_000;

/**
 * A fatal TLS alert in the clear, internal_error: "an internal error unrelated to the peer or the correctness of the protocol"
 * (RFC 8446, 6.2). Every TLS client takes it in place of a ServerHello. Agents know it to mean *busy*: it proves
 * nothing about who is reached, and asks for nothing but patience.
 */
const BUSY_ALERT: Buffer = Buffer.from([0x15, 0x03, 0x03, 0x00, 0x02, 0x02, 0x50]);

interface Waiting {
  readonly stream: Duplex;
  readonly answer: (turn: 'go' | 'gone' | 'busy') => void;
}

/**
 * The line in which connections wait for their TLS handshake, so that a herd of agents does not take the whole process.
 * Networks take turns in it: one that sends recorded hellos as fast as it can delays itself alone.
 */
export class HandshakeLimiter {
  readonly #admission: HandshakeAdmission;
  /** By network, the next one first; in each the oldest first. */
  readonly #waiting = new Map<string, Waiting[]>();
  readonly #load: (() => number) | undefined;
  /** Turns that were given before their time. */
  #early = 0;
  #looks: NodeJS.Timeout | undefined;

  /** @param load The share of its time that this process was busy since the last call. Where it is given, more begin while time is left. */
  constructor(handshakesPerSecond: number, load?: () => number) {
    this.#admission = new HandshakeAdmission({ handshakesPerSecond, maxWaitMs: MAX_WAIT_MS }, now());
    this.#load = load;
  }

  /**
   * Resolves with `go` when the handshake may begin, and with `gone` when the connection ended meanwhile. `busy`: the line is
   * too long, or others had their turn for too long; the client was told and is closed.
   *
   * @param source host:port of the client.
   */
  async turn(stream: Duplex, source: string): Promise<'go' | 'gone' | 'busy'> {
    const waitMs = this.#admission.arrive(now());
    if (waitMs === 0 && this.#waiting.size === 0) return stream.destroyed ? 'gone' : 'go';
    const network = clientNetworkKey(source);
    // A full line has room for a network that holds less of it than another one.
    if (waitMs === undefined && !this.#makeRoom(network)) {
      rejectWithTlsAlert(stream);
      return 'busy';
    }
    if (waitMs !== undefined) setTimeout(() => this.#due(), waitMs);
    if (this.#load !== undefined) this.#hurry(this.#load);
    const turn = await this.#wait(stream, network);
    if (turn === 'busy') rejectWithTlsAlert(stream);
    return turn;
  }

  async #wait(stream: Duplex, network: string): Promise<'go' | 'gone' | 'busy'> {
    const { promise, resolve } = Promise.withResolvers<'go' | 'gone' | 'busy'>();
    const waiting: Waiting = { stream, answer: resolve };
    const line = this.#waiting.get(network) ?? [];
    line.push(waiting);
    this.#waiting.set(network, line);
    const gone = (): void => resolve('gone');
    const overtaken = setTimeout(() => resolve('busy'), PATIENCE_MS);
    stream.once('close', gone);
    if (stream.destroyed) gone();
    const turn = await promise;
    clearTimeout(overtaken);
    stream.off('close', gone);
    this.#remove(waiting, network);
    return turn;
  }

  #due(): void {
    if (this.#early > 0) this.#early -= 1;
    else this.#next();
  }

  /** Looks for time to spare until the line is empty. */
  #hurry(load: () => number): void {
    let average = 1;
    this.#looks ??= setInterval(() => {
      average += (load() - average) * LAST_LOOK;
      if (this.#waiting.size === 0) {
        clearInterval(this.#looks);
        this.#looks = undefined;
      } else if (average < SPARE_BELOW) {
        this.#early += 1;
        this.#admission.hurried();
        this.#next();
      }
    }, LOOK_MS);
  }

  /** A handshake may begin: that of the network whose turn it is, which then goes to the end. */
  #next(): void {
    const [first] = this.#waiting;
    if (first === undefined) return;
    const [network, line] = first;
    const waiting = line.shift();
    this.#waiting.delete(network);
    if (line.length > 0) this.#waiting.set(network, line);
    waiting?.answer('go');
  }

  /** Sends away the newest of the network that holds the most, unless that is this one. */
  #makeRoom(network: string): boolean {
    let largest: Waiting[] = this.#waiting.get(network) ?? [];
    const own = largest.length;
    for (const line of this.#waiting.values()) if (line.length > largest.length) largest = line;
    if (largest.length <= own + 1) return false;
    largest.pop()?.answer('busy');
    return true;
  }

  #remove(waiting: Waiting, network: string): void {
    const line = this.#waiting.get(network);
    const index = line?.indexOf(waiting) ?? -1;
    if (line === undefined || index === -1) return;
    line.splice(index, 1);
    if (line.length === 0) this.#waiting.delete(network);
  }
}

/** Measures the event loop: see the constructor of Handshakes. */
export function createLoopLoadMeter(): () => number {
  let before = performance.eventLoopUtilization();
  return () => {
    const current = performance.eventLoopUtilization();
    const { utilization } = performance.eventLoopUtilization(current, before);
    before = current;
    return utilization;
  };
}

/** Answers with the alert, and closes once the client has, or soon. Nothing more is read of it but its end. */
export function rejectWithTlsAlert(stream: Duplex): void {
  const linger = setTimeout(() => stream.destroy(), LINGER_MS);
  stream.once('close', () => clearTimeout(linger));
  stream.resume();
  stream.once('end', () => stream.destroy());
  stream.end(BUSY_ALERT);
}
