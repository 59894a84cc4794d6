import type { PooledBuffer } from '../buffer-pool.ts';
import { availableMemoryBytes, MemoryCharge, isMemoryLow, memoryBudgetUsed } from '../memory-budget.ts';
import { SendWindow } from './send-window.ts';

const CHUNK_OVERHEAD_BYTES = 256;
/** Maximum unacknowledged bytes per direction, sized for the bandwidth-delay product of a fast, long link. */
const MAX_UNACKED_BYTES = 8 * 1_048_576;
/** The reduced limit that applies once all connections together exceed `processBufferBytes`, or memory is low. */
const REDUCED_UNACKED_BYTES = 524_288;
/** The limit while the memory budget is used up and all connections together exceed half of `processBufferBytes`. */
const MIN_UNACKED_BYTES = 49_152;
const processBufferBytes = (): number => Math.min(256 * 1_048_576, availableMemoryBytes() / 8);
/** Once all connections together buffer more than this, each connection is limited to its send window. */
const SHARED_BUFFER_BYTES = 8 * 1_048_576;
/**
 * Number of received bytes that triggers an early acknowledgement. It is half of `REDUCED_UNACKED_BYTES`, which leaves
 * room for the per-chunk overhead.
 */
const EARLY_ACK_BYTES = REDUCED_UNACKED_BYTES / 2;

interface SentChunk {
  bytes: Buffer;
  readonly sentAt: number;
  /** The reference that keeps `bytes` valid, if they are to be returned to the pool once acknowledged. */
  pooled: PooledBuffer | undefined;
}

/** The state of a replay buffer, from which another process can continue. */
export interface ReplaySnapshot {
  /** The last bytes that were sent, which the peer has not acknowledged. They end at `sentBytes`. */
  readonly unacked: readonly Buffer[];
  readonly sentBytes: number;
  readonly hasSentEnd: boolean;
  readonly receivedBytes: number;
  readonly hasReceivedEnd: boolean;
  readonly attempt: number;
}

let totalBufferedBytes = 0;
const memory = new MemoryCharge();

/**
 * Tracks the sent, acknowledged and received bytes at one end of a resumable connection, and buffers unacknowledged
 * data for retransmission. Offsets count from the start of the connection.
 */
export class ReplayBuffer {
  /** Data that was sent but not yet acknowledged. */
  readonly #unacked: SentChunk[] = [];
  /** Offset of the first buffered byte. */
  #unackedFrom = 0;
  #sentBytes = 0;
  #hasSentEnd = false;
  #receivedBytes = 0;
  #hasReceivedEnd = false;
  #confirmedBytes = 0;
  /** Number of the latest resume attempt. */
  #attempt = 0;
  #window = new SendWindow();

  get receivedBytes(): number {
    return this.#receivedBytes;
  }

  get sentBytes(): number {
    return this.#sentBytes;
  }

  get hasSentEnd(): boolean {
    return this.#hasSentEnd;
  }

  get hasReceivedEnd(): boolean {
    return this.#hasReceivedEnd;
  }

  /** Returns the state without copying the data, which stays valid whatever happens to this buffer. */
  snapshot(): ReplaySnapshot {
    for (const chunk of this.#unacked) chunk.pooled = undefined;
    return {
      unacked: this.#unacked.map((chunk) => chunk.bytes),
      sentBytes: this.#sentBytes,
      hasSentEnd: this.#hasSentEnd,
      receivedBytes: this.#receivedBytes,
      hasReceivedEnd: this.#hasReceivedEnd,
      attempt: this.#attempt,
    };
  }

  /** Continues from a snapshot. The buffer must be unused. */
  restore({ unacked, sentBytes, hasSentEnd, receivedBytes, hasReceivedEnd, attempt }: ReplaySnapshot): void {
    const bytes = unacked.reduce((sum, piece) => sum + piece.length, 0);
    this.#unackedFrom = this.#sentBytes = sentBytes - bytes;
    this.send(unacked, bytes);
    this.#hasSentEnd = hasSentEnd;
    // The answer to a resume acknowledges everything that was received.
    this.#confirmedBytes = this.#receivedBytes = receivedBytes;
    this.#hasReceivedEnd = hasReceivedEnd;
    this.#attempt = attempt;
  }

  /** Whether sending must wait for an acknowledgement. */
  get isFull(): boolean {
    return this.bufferedBytes > (totalBufferedBytes > processBufferBytes() ? REDUCED_UNACKED_BYTES : MAX_UNACKED_BYTES);
  }

  /** Whether sending more would use memory that other connections need. */
  get exceedsWindow(): boolean {
    if (isMemoryLow()) return this.bufferedBytes > REDUCED_UNACKED_BYTES;
    return totalBufferedBytes > SHARED_BUFFER_BYTES && this.bufferedBytes > this.#window.bytes;
  }

  /** Whether sending more could exhaust the memory of the process. */
  get exceedsBudget(): boolean {
    return (
      totalBufferedBytes > processBufferBytes() / 2 && this.bufferedBytes > MIN_UNACKED_BYTES && memoryBudgetUsed() >= 1
    );
  }

  /** Whether the buffer is so small that only `exceedsBudget` can block sending. */
  get isSmall(): boolean {
    return this.bufferedBytes <= REDUCED_UNACKED_BYTES;
  }

  /** Size of the unacknowledged data, including per-chunk overhead. */
  get bufferedBytes(): number {
    return this.#sentBytes - this.#unackedFrom + this.#unacked.length * CHUNK_OVERHEAD_BYTES;
  }

  /** Retains sent data without copying it, and takes over one reference to `pooled`. */
  send(pieces: readonly Buffer[], bytes: number, pooled?: PooledBuffer): void {
    const sentAt = performance.now();
    for (const piece of pieces)
      this.#unacked.push({ bytes: piece, sentAt, pooled: pieces.length === 1 ? pooled : undefined });
    this.#sentBytes += bytes;
    totalBufferedBytes += bytes + pieces.length * CHUNK_OVERHEAD_BYTES;
    memory.set(totalBufferedBytes);
  }

  sendEnd(): void {
    this.#hasSentEnd = true;
  }

  /** Applies an acknowledgement from the peer. Returns false if it is inconsistent with what was sent. */
  confirm(bytes: number, hasEnd: boolean): boolean {
    if (bytes > this.#sentBytes || (hasEnd && (!this.#hasSentEnd || bytes < this.#sentBytes))) return false;
    const newBytes = bytes - this.#unackedFrom;
    const sentAt = this.#forgetUntil(bytes);
    if (sentAt !== undefined) this.#window.acknowledged(newBytes, sentAt, performance.now());
    return true;
  }

  /** Discards all but the newest data. Resuming is impossible until the peer has received the discarded part. */
  forgetOldest(): void {
    this.#forgetUntil(this.#sentBytes - REDUCED_UNACKED_BYTES);
  }

  /** Whether any received data has not been acknowledged yet. */
  get needsAck(): boolean {
    return this.#receivedBytes > this.#confirmedBytes;
  }

  /** Records received bytes. Returns true if they cross the threshold for an early acknowledgement. */
  receive(bytes: number): boolean {
    const before = this.#receivedBytes - this.#confirmedBytes;
    this.#receivedBytes += bytes;
    return before < EARLY_ACK_BYTES && before + bytes >= EARLY_ACK_BYTES;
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
    if (receivedBytes < this.#unackedFrom || receivedBytes > this.#sentBytes) return undefined;
    this.#forgetUntil(receivedBytes);
    // Reset the send window, because the new route may have a different round-trip time.
    this.#window = new SendWindow();
    // The caller may still be sending these bytes when they are discarded here, so they never return to the pool.
    for (const chunk of this.#unacked) chunk.pooled = undefined;
    return this.#unacked.map((chunk) => chunk.bytes);
  }

  /** Discards all buffered data. */
  close(): void {
    this.#forgetUntil(this.#sentBytes);
  }

  /**
   * Discards the data before offset `bytes`. Returns the time at which the last discarded byte was sent, or undefined
   * if nothing was discarded.
   */
  #forgetUntil(bytes: number): number | undefined {
    const before = this.bufferedBytes;
    let gone = 0;
    let sentAt: number | undefined;
    for (const chunk of this.#unacked) {
      if (this.#unackedFrom + chunk.bytes.length > bytes) break;
      this.#unackedFrom += chunk.bytes.length;
      chunk.pooled?.release();
      sentAt = chunk.sentAt;
      gone += 1;
    }
    this.#unacked.splice(0, gone);
    const [first] = this.#unacked;
    if (first !== undefined && this.#unackedFrom < bytes) {
      first.bytes = first.bytes.subarray(bytes - this.#unackedFrom);
      this.#unackedFrom = bytes;
      sentAt = first.sentAt;
    }
    totalBufferedBytes += this.bufferedBytes - before;
    memory.set(totalBufferedBytes);
    return sentAt;
  }
}
