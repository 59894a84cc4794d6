/**
 * One flow of datagrams as a side of a connection, like a TCP connection's.
 *
 *   datagram   its length in two bytes, big-endian, up to 65,507; then the datagram
 *   mark       0xffff asks the other end to answer 0xfffe at once: Pace measures the way by it
 */
import type { ResetReason } from '../outcome.ts';
import type { Side, SideListener } from '../side.ts';
import { Pace } from './pace.ts';

const LENGTH_BYTES = 2;
/** What IPv4 has room for. */
const MOST_BYTES = 65_507;
const ASK = 0xffff;
const ANSWER = 0xfffe;
/** Each takes so much memory beside its bytes. */
const KEPT_EXTRA_BYTES = 100;
/** Queue for datagrams that wait for the dial, the flow's turn or the pacing window. It holds two of the largest. */
const MOST_KEPT_BYTES = 2 * (MOST_BYTES + KEPT_EXTRA_BYTES);
/** Queueing for longer than this would only add delay to every datagram. */
const BURST_MS = 1_000;

export interface DatagramPeer {
  /** Sends a datagram to the program that the flow is for. */
  readonly send: (datagram: Buffer) => void;
  /** The flow is over. Called once. */
  readonly closed: () => void;
}

export class DatagramSide implements Side {
  readonly #peer: DatagramPeer;
  readonly #pace = new Pace();
  #listener: SideListener | undefined;
  /** Came before `start`, during a pause, or beyond the pacing window. */
  #kept: Buffer[] = [];
  #keptBytes = 0;
  /** From the connection, until a whole datagram is there. */
  #parts: Buffer[] = [];
  #partBytes = 0;
  #neededBytes = LENGTH_BYTES;
  #isPaused = false;
  #isSending = false;
  #excessSince = 0;
  #lastExcessAt = -Infinity;
  /** The far end has one mark under way at a time, so one answer serves all that have come. */
  #owesAnswer = false;
  #over = false;

  constructor(peer: DatagramPeer) {
    this.#peer = peer;
  }

  /** Takes a datagram from the program. A burst is queued; under sustained overload the excess is dropped. */
  receive(datagram: Buffer): void {
    if (this.#over) return;
    if (this.#listener === undefined || this.#isPaused) return this.#keep(datagram);
    if (this.#kept.length === 0 && this.#send(datagram)) return;
    if (this.#isBurst(performance.now())) this.#keep(datagram);
  }

  /** Ends the flow after its queued datagrams, also when it has not started yet. */
  finish(): void {
    if (this.#over) return;
    const queued = this.#kept;
    this.#close();
    this.#kept = queued;
    if (this.#listener !== undefined) this.#endAfterKept(this.#listener);
  }

  /** The program cannot be reached any more. */
  fail(detail: string): void {
    const listener = this.#listener;
    this.#close();
    listener?.lost('peer-reset', detail);
  }

  start(listener: SideListener): void {
    this.#listener = listener;
    if (this.#over) return queueMicrotask(() => this.#endAfterKept(listener));
    this.#sendKept();
  }

  write(pieces: readonly Buffer[]): boolean {
    for (const piece of pieces) {
      if (this.#over) break;
      this.#parts.push(piece);
      this.#partBytes += piece.length;
      if (this.#partBytes >= this.#neededBytes) this.#take();
    }
    this.#answer();
    this.#sendKept();
    return true;
  }

  end(): void {
    this.finish();
    this.#listener?.flushed();
  }

  reset(_reason: ResetReason, _detail: string): void {
    this.#listener = undefined;
    this.#close();
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#answer();
    this.#sendKept();
  }

  #answer(): void {
    if (!this.#owesAnswer || this.#isPaused || this.#over) return;
    this.#owesAnswer = false;
    this.#listener?.read(lengthOf(ANSWER));
  }

  #keep(datagram: Buffer): void {
    this.#kept.push(datagram);
    this.#keptBytes += KEPT_EXTRA_BYTES + datagram.length;
    while (this.#keptBytes > MOST_KEPT_BYTES) this.#keptBytes -= KEPT_EXTRA_BYTES + (this.#kept.shift()?.length ?? 0);
  }

  /** Records that a datagram exceeded the pacing window. False once that has gone on for longer than a burst. */
  #isBurst(now: number): boolean {
    if (now - this.#lastExcessAt > BURST_MS) this.#excessSince = now;
    this.#lastExcessAt = now;
    return now - this.#excessSince <= BURST_MS;
  }

  /** False: the datagram has to wait. */
  #send(datagram: Buffer): boolean {
    const listener = this.#listener;
    if (listener === undefined || this.#isPaused) return false;
    const pace = this.#pace.next(LENGTH_BYTES + datagram.length, performance.now());
    if (pace === 'drop') return false;
    if (pace === 'ask') listener.read(lengthOf(ASK));
    frame(datagram, listener);
    return true;
  }

  #sendKept(): void {
    // Sending can call back into this method.
    if (this.#isSending || this.#over) return;
    this.#isSending = true;
    for (let next = this.#kept[0]; next !== undefined && this.#send(next); next = this.#kept[0]) {
      this.#kept.shift();
      this.#keptBytes -= KEPT_EXTRA_BYTES + next.length;
    }
    this.#isSending = false;
  }

  #endAfterKept(listener: SideListener): void {
    for (const datagram of this.#kept.splice(0)) frame(datagram, listener);
    listener.ended();
  }

  /** Hands on every datagram that is complete. */
  #take(): void {
    const bytes = this.#parts.length === 1 && this.#parts[0] ? this.#parts[0] : Buffer.concat(this.#parts);
    let at = 0;
    this.#neededBytes = LENGTH_BYTES;
    while (bytes.length - at >= LENGTH_BYTES) {
      const length = bytes.readUInt16BE(at);
      const size = length > MOST_BYTES ? 0 : length;
      this.#neededBytes = LENGTH_BYTES + size;
      if (bytes.length - at < this.#neededBytes) break;
      at += LENGTH_BYTES;
      if (length === ASK) this.#owesAnswer = true;
      else if (length === ANSWER) this.#pace.answered(performance.now());
      else if (size < length) return this.fail(`a datagram of ${length} bytes cannot be`);
      else this.#peer.send(bytes.subarray(at, at + size));
      at += size;
      this.#neededBytes = LENGTH_BYTES;
    }
    this.#parts = at === bytes.length ? [] : [bytes.subarray(at)];
    this.#partBytes = bytes.length - at;
  }

  #close(): void {
    if (this.#over) return;
    this.#over = true;
    this.#kept = [];
    this.#parts = [];
    this.#peer.closed();
  }
}

function frame(datagram: Buffer, listener: SideListener): void {
  listener.read(lengthOf(datagram.length));
  if (datagram.length > 0) listener.read(datagram);
}

function lengthOf(length: number): Buffer {
  const header = Buffer.allocUnsafe(LENGTH_BYTES);
  header.writeUInt16BE(length);
  return header;
}
