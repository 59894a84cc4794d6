import { TLS_RECORD_BYTES } from '@xylem/net';
import { maxPooledBytes, PooledBuffer } from './buffer-pool.ts';
import type { ReadThrottle, ReadThrottleFactory } from './read-throttle.ts';
import { tuneHeap } from './heap.ts';
import { MEMORY_COST, MemoryCharge, QUIET_VISITOR_BYTES, isMemoryExhausted, isMemoryLow } from './memory-budget.ts';
import { takeReadTurn } from './read-turns.ts';
import { countOpen } from './reclaim.ts';
import type { ResetReason } from './outcome.ts';
import type { Endpoint, EndpointListener } from './endpoint.ts';
import { stalledConnections } from './stalled.ts';
import { isFullRead } from './stream-reader.ts';
import type { Principal, Share } from './fair-shares.ts';

/** Time allowed for a slow reader to consume buffered data after both directions have ended. */
const FLUSH_TIMEOUT_MS = 300_000;
/**
 * Batch size while memory is low. It is small because TLS keeps an output buffer as large as a lane's largest write.
 */
const LOW_MEMORY_BATCH_BYTES = 30_000;
const QUIET_WRITE_BYTES = 4_096;

export interface ConnectionResult {
  /** `clean` means that both directions ended normally and all data was forwarded. */
  readonly kind: 'clean' | 'reset';
  /** Reset reason, or undefined for a clean close. */
  readonly reason: ResetReason | undefined;
  /** Human-readable explanation, or an empty string for a clean close. */
  readonly detail: string;
  /** The endpoint that failed or reset the connection, if either did. */
  readonly lostSide: 'user' | 'node' | undefined;
  /** Payload bytes from the user to the node (up) and from the node to the user (down). */
  readonly upBytes: number;
  readonly downBytes: number;
}

/**
 * Forwards bytes between the user's endpoint and the node's endpoint until both directions have ended. It preserves
 * half-close, applies backpressure when a reader is slow, and propagates any failure as a reset to both peers.
 */
export class Connection {
  /** Resolves exactly once and never rejects. */
  readonly closed: Promise<ConnectionResult>;
  /** The user that this connection belongs to, in processes that serve several users. */
  owner = '';
  readonly #user: Direction;
  readonly #node: Direction;
  readonly #close: (end: ConnectionResult) => void;
  readonly #memory = new MemoryCharge();
  #visitor: Share | undefined;
  #flushing: NodeJS.Timeout | undefined;
  #finished = false;
  #awaitsAnswer = false;
  #isRetired = false;

  /** @param createThrottle Throttles reads in both directions. By default, only backpressure limits them. */
  constructor(user: Endpoint, node: Endpoint, createThrottle?: ReadThrottleFactory) {
    tuneHeap();
    countOpen(1);
    const { promise, resolve } = Promise.withResolvers<ConnectionResult>();
    this.closed = promise;
    this.#memory.set(MEMORY_COST.connection);
    this.#close = resolve;
    this.#user = new Direction(this, user, node, createThrottle);
    this.#node = new Direction(this, node, user, createThrottle);
    user.start(createListener(this.#user, this.#node));
    if (!this.#finished) node.start({ ...createListener(this.#node, this.#user), retired: () => this.retire() });
    this.#user.started();
    this.#node.started();
  }

  get upBytes(): number {
    return this.#user.bytes;
  }

  get downBytes(): number {
    return this.#node.bytes;
  }

  /** Whether the user has sent data since the node last did. */
  get awaitsAnswer(): boolean {
    return this.#awaitsAnswer;
  }

  /** Whether data waits for a slow reader or a throttle. */
  get isBlocked(): boolean {
    return this.#user.isBlocked || this.#node.isBlocked;
  }

  /** Whether the agent has asked that this connection get no new requests. */
  get isRetired(): boolean {
    return this.#isRetired;
  }

  /** Asks the user's end to send no new requests. Forwarding continues. */
  retire(): void {
    if (this.#isRetired || this.#finished || this.#node.ended) return;
    this.#isRetired = true;
    this.#user.endpoint.retire?.();
  }

  get isVisitor(): boolean {
    return this.#visitor !== undefined;
  }

  /**
   * Sets the owner. An anonymous visitor's connection counts for less in the memory budget until its first large write.
   */
  assignTo({ name, isAnonymous }: Principal, share: Share): void {
    this.owner = name;
    if (!isAnonymous || this.#finished) return;
    this.#visitor = share;
    this.#memory.set(QUIET_VISITOR_BYTES);
  }

  /** Called before a direction counts a write. */
  forwarding(from: Direction): void {
    // The user's first bytes may have travelled with the dial, so their answer can pass here ahead of them.
    this.#awaitsAnswer = from === this.#user && (from.bytes > 0 || this.#node.bytes === 0);
  }

  /** Called for a write that is large enough to make TLS buffers grow. */
  transferred(): void {
    if (this.#finished) return;
    this.#memory.set(MEMORY_COST.connection);
    // Visitors are admitted at a reduced cost, so memory can run out if many of them start to transfer data.
    if (isMemoryExhausted()) this.#visitor?.shedLoad();
  }

  /** Immediately forwards the data that was read in this tick, so that the connection itself holds none. */
  flush(): void {
    this.#user.forward();
    this.#node.forward();
  }

  /** Stops forwarding, and leaves both endpoints open for another connection. */
  release(): void {
    this.#finish('reset', 'shutdown', 'the connection was handed over');
  }

  /** Aborts the connection, sending a reset to both peers. */
  abort(reason: ResetReason, detail: string): void {
    if (this.#finished) return;
    this.#reset(this.#user, reason, detail);
    this.#reset(this.#node, reason, detail);
    this.#finish('reset', reason, detail);
  }

  /** Forwards a failed endpoint's remaining data to the opposite endpoint, and then resets the opposite endpoint. */
  lost(end: Direction, reason: ResetReason, detail: string): void {
    if (this.#finished) return;
    end.forward();
    this.#reset(end === this.#user ? this.#node : this.#user, reason, detail);
    this.#finish('reset', reason, detail, end === this.#user ? 'user' : 'node');
  }

  /** Checks for a clean close. Called whenever a direction ends or an endpoint has flushed its writes. */
  progressed(): void {
    if (this.#finished || !this.#user.ended || !this.#node.ended) return;
    if (this.#user.flushed && this.#node.flushed) return this.#finish('clean', undefined, '');
    const late = (): void =>
      this.abort('timeout', `the peer did not read the buffered data within ${FLUSH_TIMEOUT_MS} ms`);
    this.#flushing ??= setTimeout(late, FLUSH_TIMEOUT_MS);
  }

  /** Resets an endpoint unless it has already finished. A finished lane may be serving the next connection by now. */
  #reset(end: Direction, reason: ResetReason, detail: string): void {
    const isDone = this.#user.ended && this.#node.ended && end.flushed;
    if (!isDone) end.endpoint.reset(reason, detail);
  }

  #finish(
    kind: ConnectionResult['kind'],
    reason: ResetReason | undefined,
    detail: string,
    lostSide?: ConnectionResult['lostSide'],
  ): void {
    if (!this.#finished) countOpen(-1);
    this.#finished = true;
    this.#memory.set(0);
    clearTimeout(this.#flushing);
    this.#user.close();
    this.#node.close();
    this.#close({ kind, reason, detail, lostSide, upBytes: this.upBytes, downBytes: this.downBytes });
  }
}

/** One direction of a connection: reads from an endpoint and writes to the opposite one. */
class Direction {
  readonly endpoint: Endpoint;
  /** The endpoint that receives this direction's data. */
  readonly opposite: Endpoint;
  readonly #connection: Connection;
  readonly #throttle: ReadThrottle | undefined;
  bytes = 0;
  /** Whether the source endpoint has reached end of stream. */
  ended = false;
  /** Whether all writes to the source endpoint, including end of stream, have been flushed. */
  flushed = false;
  /** The reads of the current event loop tick, which are combined into a single write. */
  #batch: PooledBuffer | undefined;
  #lastBatchBytes = 0;
  #scheduled = false;
  #full = false;
  #throttled = false;
  #awaitsTurn = false;
  #closed = false;
  #grace: NodeJS.Timeout | undefined;
  /** Releases this direction's slot in `stalledConnections`. */
  #releaseStall: (() => void) | undefined;

  constructor(
    connection: Connection,
    endpoint: Endpoint,
    opposite: Endpoint,
    createThrottle: ReadThrottleFactory | undefined,
  ) {
    this.#connection = connection;
    this.endpoint = endpoint;
    this.opposite = opposite;
    this.#throttle = createThrottle?.(() => {
      this.#throttled = false;
      this.#resumeIfReady();
    });
  }

  get isBlocked(): boolean {
    return this.#full || this.#throttled;
  }

  /** Pauses the endpoint if its throttle blocks the first read. */
  started(): void {
    if (this.#closed || this.ended || this.#throttle?.opens?.() !== false) return;
    this.#throttled = true;
    this.endpoint.pause();
  }

  read(piece: Buffer): void {
    if (this.#closed || piece.length === 0) return;
    const open = this.#batch;
    const fits = open !== undefined && open.length + piece.length <= maxPooledBytes();
    const batch = fits ? open : new PooledBuffer(this.#expectedBytes(piece));
    // `piece` is valid only until the next use of any socket, so copy it before writing anything.
    batch.append(piece);
    this.#batch = batch;
    if (piece.length > TLS_RECORD_BYTES && this.#connection.isVisitor) this.#takeTurn();
    if (!fits && open !== undefined) this.#write(open);
    const limit = isMemoryLow() ? LOW_MEMORY_BATCH_BYTES : maxPooledBytes();
    if (batch.length >= Math.min(limit, this.#throttle?.batchBytes ?? limit)) return this.forward();
    if (this.#scheduled) return;
    this.#scheduled = true;
    setImmediate(this.#onTickEnd);
  }

  #takeTurn(): void {
    // Lanes, which have `confirm`, do not take turns, because pausing a lane would also delay its acknowledgements.
    if (this.endpoint.confirm !== undefined || takeReadTurn(this.#onTurn)) return;
    this.#awaitsTurn = true;
    this.endpoint.pause();
  }

  readonly #onTurn = (): void => {
    this.#awaitsTurn = false;
    this.#resumeIfReady();
  };

  /**
   * Estimates the size of the batch that starts with `piece`. If `piece` fits in one TLS record or filled the read
   * buffer, more data probably follows in this tick.
   */
  #expectedBytes(piece: Buffer): number {
    const isWhole = piece.length > TLS_RECORD_BYTES && !isFullRead(piece.length);
    return isWhole ? piece.length : Math.max(piece.length, this.#lastBatchBytes);
  }

  readonly #onTickEnd = (): void => {
    this.#scheduled = false;
    if (!this.#closed) this.forward();
  };

  forward(): void {
    const batch = this.#batch;
    this.#batch = undefined;
    if (batch !== undefined) this.#write(batch);
  }

  #write(batch: PooledBuffer): void {
    const bytes = batch.length;
    this.#lastBatchBytes = Math.min(bytes, maxPooledBytes());
    this.#connection.forwarding(this);
    this.bytes += bytes;
    // Shrink the buffer, because limits count only payload bytes and would miss a large buffer that holds little data.
    batch.shrink();
    if (!this.opposite.write([batch.contents()], bytes, batch)) this.#stall();
    if (this.#throttle?.passed(bytes) === false) this.#throttled = true;
    if ((this.#full || this.#throttled) && !this.ended) this.endpoint.pause();
    if (bytes > QUIET_WRITE_BYTES) this.#connection.transferred();
  }

  /** Resumes reading once the opposite endpoint accepts writes again. */
  drained(): void {
    this.#full = false;
    this.#clearStall();
    this.#resumeIfReady();
  }

  end(): void {
    this.ended = true;
    this.forward();
    // Keep reading, to receive a reset or the next connection on a lane.
    this.endpoint.resume();
    this.opposite.end();
    this.#connection.progressed();
  }

  hasFlushed(): void {
    this.flushed = true;
    this.#connection.progressed();
  }

  lost(reason: ResetReason, detail: string): void {
    this.#connection.lost(this, reason, detail);
  }

  close(): void {
    this.#closed = true;
    this.#batch?.release();
    this.#batch = undefined;
    this.#clearStall();
    this.#throttle?.close();
  }

  #stall(): void {
    this.#full = true;
    const graceMs = this.opposite.stallGraceMs ?? 0;
    if (graceMs === 0) this.#countAsStalled();
    else if (graceMs < Infinity && !this.#closed) this.#grace ??= setTimeout(() => this.#countAsStalled(), graceMs);
  }

  #countAsStalled(): void {
    const connection = this.#connection;
    this.#releaseStall ??= stalledConnections().acquire(connection.owner, () =>
      connection.abort('overloaded', 'not enough memory: too many connections are stalled on slow peers'),
    );
    // Acquiring the slot may have evicted this connection itself.
    if (this.#closed) this.#clearStall();
  }

  #clearStall(): void {
    clearTimeout(this.#grace);
    this.#grace = undefined;
    this.#releaseStall?.();
    this.#releaseStall = undefined;
  }

  #resumeIfReady(): void {
    if (!this.#full && !this.#throttled && !this.#awaitsTurn && !this.#closed && !this.ended) this.endpoint.resume();
  }
}

function createListener(own: Direction, other: Direction): EndpointListener {
  return {
    read: (piece) => own.read(piece),
    ended: () => own.end(),
    drained: () => other.drained(),
    flushed: () => own.hasFlushed(),
    confirmed: (bytes, hasEnd) => other.endpoint.confirm?.(bytes, hasEnd),
    lost: (reason, detail) => own.lost(reason, detail),
  };
}
