import { MEMORY_BYTES } from '../stalled.ts';

/** Memory overhead of each buffered chunk. */
const PIECE_BYTES = 256;
/** Maximum unacknowledged bytes per direction, sized for the bandwidth-delay product of a fast, long link. */
const MOST_KEPT_BYTES = 8 * 1_048_576;
/** The reduced limit that applies once all connections together exceed PROCESS_BUFFER_BYTES. */
const LEAST_KEPT_BYTES = 524_288;
const PLENTY_BYTES = Math.min(256 * 1_048_576, MEMORY_BYTES / 8);
/** Received bytes that trigger an early acknowledgement: half the smallest buffer, allowing for chunk overhead. */
const MUCH_BYTES = LEAST_KEPT_BYTES / 2;

/** Total bytes buffered by all connections in this process. */
let keptByAll = 0;

/**
 * Tracks the sent, acknowledged and received bytes at one end of a resumable connection, and buffers unacknowledged
 * data for retransmission. Offsets count from the start of the connection.
 */
export class Ledger {
  /** Data that was sent but not yet acknowledged. */
  #kept: Buffer[] = [];
  /** Offset of the first buffered byte. */
  #keptFrom = 0;
  #sentBytes = 0;
  #hasSentEnd = false;
  #receivedBytes = 0;
  #hasReceivedEnd = false;
  #confirmedBytes = 0;
  /** Number of the latest resume attempt. */
  #attempt = 0;

  get receivedBytes(): number {
    return this.#receivedBytes;
  }

  get hasSentEnd(): boolean {
    return this.#hasSentEnd;
  }

  /** Whether sending must wait for an acknowledgement. */
  get isFull(): boolean {
    return this.keptBytes > (keptByAll > PLENTY_BYTES ? LEAST_KEPT_BYTES : MOST_KEPT_BYTES);
  }

  /** Size of the unacknowledged data, including per-chunk overhead. */
  get keptBytes(): number {
    return this.#sentBytes - this.#keptFrom + this.#kept.length * PIECE_BYTES;
  }

  send(pieces: readonly Buffer[], bytes: number): void {
    this.#kept.push(...pieces);
    this.#sentBytes += bytes;
    keptByAll += bytes + pieces.length * PIECE_BYTES;
  }

  sendEnd(): void {
    this.#hasSentEnd = true;
  }

  /** Applies an acknowledgement from the peer. Returns false if it is inconsistent with what was sent. */
  confirm(bytes: number, hasEnd: boolean): boolean {
    if (bytes > this.#sentBytes || (hasEnd && (!this.#hasSentEnd || bytes < this.#sentBytes))) return false;
    this.#forgetUntil(bytes);
    return true;
  }

  /** Discards all but the newest data. Resuming is impossible until the peer has received the discarded part. */
  forgetOldest(): void {
    this.#forgetUntil(this.#sentBytes - LEAST_KEPT_BYTES);
  }

  /** Whether any received data has not been acknowledged yet. */
  get owes(): boolean {
    return this.#receivedBytes > this.#confirmedBytes;
  }

  /** Records received bytes. Returns true if they cross the threshold for an early acknowledgement. */
  receive(bytes: number): boolean {
    const before = this.#receivedBytes - this.#confirmedBytes;
    this.#receivedBytes += bytes;
    return before < MUCH_BYTES && before + bytes >= MUCH_BYTES;
  }

  /** Records the peer's end of stream. Returns false if it was already received on an earlier lane. */
  receiveEnd(): boolean {
    const isNew = !this.#hasReceivedEnd;
    this.#hasReceivedEnd = true;
    return isNew;
  }

  /** Marks all received data as acknowledged and returns the byte count to send. */
  confirmed(): number {
    return (this.#confirmedBytes = this.#receivedBytes);
  }

  /** Returns the number of the client's next resume attempt. */
  nextAttempt(): number {
    return (this.#attempt += 1);
  }

  /** Records a resume attempt at the agent. Returns false unless it is newer than the previous one. */
  takeAttempt(attempt: number): boolean {
    if (attempt <= this.#attempt) return false;
    this.#attempt = attempt;
    return true;
  }

  /** Returns the data after `receivedBytes`, or undefined if that offset is invalid or was already discarded. */
  missing(receivedBytes: number): Buffer[] | undefined {
    if (receivedBytes < this.#keptFrom || receivedBytes > this.#sentBytes) return undefined;
    this.#forgetUntil(receivedBytes);
    return [...this.#kept];
  }

  /** Discards all buffered data. */
  close(): void {
    this.#forgetUntil(this.#sentBytes);
  }

  #forgetUntil(bytes: number): void {
    const before = this.keptBytes;
    let gone = 0;
    for (const piece of this.#kept) {
      if (this.#keptFrom + piece.length > bytes) break;
      this.#keptFrom += piece.length;
      gone += 1;
    }
    this.#kept.splice(0, gone);
    const [first] = this.#kept;
    if (first !== undefined && this.#keptFrom < bytes) {
      this.#kept[0] = first.subarray(bytes - this.#keptFrom);
      this.#keptFrom = bytes;
    }
    keptByAll += this.keptBytes - before;
  }
}
