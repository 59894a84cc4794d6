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
/** Datagrams that wait for the answer to the dial, or for the flow's turn. */
const MOST_KEPT_BYTES = 65_536;
/** Each takes so much memory beside its bytes. */
const KEPT_EXTRA_BYTES = 100;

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
  /** Came before `start`, or during a pause. */
  #kept: Buffer[] = [];
  #keptBytes = 0;
  /** From the connection, until a whole datagram is there. */
  #parts: Buffer[] = [];
  #partBytes = 0;
  #neededBytes = LENGTH_BYTES;
  #isPaused = false;
  /** The far end has one mark under way at a time, so one answer serves all that have come. */
  #owesAnswer = false;
  #over = false;

  constructor(peer: DatagramPeer) {
    this.#peer = peer;
  }

  /** Takes a datagram from the program. Drops it when the way is slow. */
  receive(datagram: Buffer): void {
    if (this.#over) return;
    const listener = this.#listener;
    if (listener === undefined || this.#isPaused) return this.#keep(datagram);
    const pace = this.#pace.next(LENGTH_BYTES + datagram.length, performance.now());
    if (pace === 'drop') return;
    if (pace === 'ask') listener.read(lengthOf(ASK));
    listener.read(lengthOf(datagram.length));
    if (datagram.length > 0) listener.read(datagram);
  }

  /** The program has nothing more to say. */
  finish(): void {
    if (this.#over) return;
    this.#close();
    this.#listener?.ended();
  }

  /** The program cannot be reached any more. */
  fail(detail: string): void {
    const listener = this.#listener;
    this.#close();
    listener?.lost('peer-reset', detail);
  }

  start(listener: SideListener): void {
    this.#listener = listener;
    if (this.#over) return queueMicrotask(() => listener.ended());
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

  #sendKept(): void {
    this.#keptBytes = 0;
    for (const datagram of this.#kept.splice(0)) this.receive(datagram);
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

function lengthOf(length: number): Buffer {
  const header = Buffer.allocUnsafe(LENGTH_BYTES);
  header.writeUInt16BE(length);
  return header;
}
