import type { PooledBuffer } from '../buffer-pool.ts';
import type { ResetReason } from '../outcome.ts';
import type { Endpoint, EndpointListener } from '../endpoint.ts';
import { MEMORY_COST, MemoryCharge } from '../memory-budget.ts';
import { ReplayBuffer } from './replay-buffer.ts';
import type { ReplaySnapshot } from './replay-buffer.ts';

/** Maximum delay before received bytes are acknowledged. */
const CONFIRM_MS = 1_000;
/**
 * Acknowledgement delay for bulk data. An acknowledgement costs as much CPU time as forwarding 30 KB, but delaying it
 * costs the sender memory.
 */
const BULK_CONFIRM_MS = 5;
/** If an acknowledgement takes longer than this, the peer is assumed to have stopped reading. */
const ACK_GRACE_MS = 10_000;

/** Endpoints that have received data since their last acknowledgement. */
const pendingAcks = new Set<ResumableEndpoint>();
let timer: NodeJS.Timeout | undefined;

/** A client's request to resume a connection on a new lane. */
export interface ResumeRequest {
  /** Increases with each attempt, so that the agent can reject a stale or replayed request. */
  readonly attempt: number;
  /** Number of bytes that the client has received. The agent retransmits from this offset. */
  readonly receivedBytes: number;
}

export interface ResetCause {
  readonly reason: ResetReason;
  readonly detail: string;
}

/** The state of an endpoint apart from its lane. */
export interface EndpointSnapshot extends ReplaySnapshot {
  /** Whether the peer has acknowledged the end of the stream. */
  readonly isFlushed: boolean;
  readonly reset?: ResetCause | undefined;
}

/** Receives the events of an endpoint that has no lane. */
export interface DetachListener {
  /** Called when the lane is lost but the connection can still be resumed. */
  detached(detail: string): void;
  /** Called when there is new data, the end of the stream or a reset to deliver. */
  active(): void;
}

/**
 * An endpoint whose connection survives the loss of its lane. The client and the agent each buffer sent data until the
 * other acknowledges it. When the lane is lost, they reconnect over a new lane and retransmit what is missing.
 *
 * The client initiates this by calling `detach` and then `attach`. The agent responds with `takeOver` and then
 * `attach`.
 */
export class ResumableEndpoint implements Endpoint, EndpointListener {
  readonly #events: DetachListener | undefined;
  readonly #buffer: ReplayBuffer;
  /** The current lane, or undefined while detached. */
  #lane: Endpoint | undefined;
  /** Data waiting to be retransmitted on the current lane, subject to backpressure. */
  #missing: Buffer[] = [];
  /**
   * State of the current lane: whether the peer's `end` was received, whether it still needs an acknowledgement, and
   * whether the local `end` was acknowledged.
   */
  #hasPeerEnd = false;
  #needsEndAck = false;
  #isEndAcked = false;
  /** Whether the local `end` was acknowledged on any lane. */
  #isFlushed = false;
  #listener: EndpointListener | undefined;
  #isPaused = false;
  #isLaneFull = false;
  /** `retire` is not acknowledged, so it is repeated on each new lane. */
  #isRetired = false;
  /** Keeps new dials from taking the memory that this connection needs in order to resume. */
  #reserved: MemoryCharge | undefined = new MemoryCharge();
  /** Whether `write` has returned false, so that the listener is waiting for `drained`. */
  #isHeldBack = false;
  /** Set when the connection was reset locally. */
  #reset: ResetCause | undefined;

  /** @param events If omitted, the connection is aborted when it loses its lane. */
  constructor(lane: Endpoint | undefined, events?: DetachListener, buffer = new ReplayBuffer()) {
    this.#lane = lane;
    this.#events = events;
    this.#buffer = buffer;
  }

  /** Whether the connection was reset locally. The peer may not have received the reset yet. */
  get isReset(): boolean {
    return this.#reset !== undefined;
  }

  get resetCause(): ResetCause | undefined {
    return this.#reset;
  }

  /** Whether the peer may still have to receive data, the end of the stream or a reset. */
  get hasUndelivered(): boolean {
    return this.isReset || this.#buffer.hasSentEnd || this.#buffer.bufferedBytes > 0;
  }

  /**
   * Whether a peer that has received `receivedBytes` lacks data, or may lack the end of the stream. Also true if
   * backpressure has paused the local source, whose pending data would otherwise stay unread until there is a lane.
   */
  hasMoreThan(receivedBytes: number): boolean {
    return this.#isHeldBack || this.#buffer.hasSentEnd || this.#buffer.sentBytes !== receivedBytes;
  }

  /** Stops using the lane without closing it, and returns it. Nothing more is sent or acknowledged. */
  abandonLane(): Endpoint | undefined {
    const lane = this.#lane;
    lane?.pause();
    this.#lane = undefined;
    this.#isLaneFull = false;
    return lane;
  }

  snapshot(): EndpointSnapshot {
    return { ...this.#buffer.snapshot(), isFlushed: this.#isFlushed, reset: this.#reset };
  }

  /** Continues from a snapshot. The endpoint must be new and have no lane. */
  restore(snapshot: EndpointSnapshot): void {
    this.#buffer.restore(snapshot);
    this.#isFlushed = snapshot.isFlushed;
    this.#reset = snapshot.reset;
  }

  /** Tells the listener of a restored endpoint which directions had ended before the snapshot. */
  repeatEnds(): void {
    if (this.#buffer.hasReceivedEnd) this.#listener?.ended();
    if (this.#isFlushed) this.#listener?.flushed();
  }

  start(listener: EndpointListener): void {
    this.#listener = listener;
    if (this.#lane !== undefined) this.#readFrom(this.#lane);
    else this.#reserveLanes();
  }

  write(pieces: readonly Buffer[], bytes: number, pooled?: PooledBuffer): boolean {
    this.#buffer.send(pieces, bytes, pooled?.retain());
    // If the data is not written to a lane here, nothing releases the caller's reference to `pooled`. The buffer then
    // never returns to the pool, so the bytes stay valid.
    if (this.#missing.length > 0) this.#missing.push(...pieces);
    else if (this.#lane?.write(pieces, bytes, pooled) === false) this.#isLaneFull = true;
    if (this.#lane === undefined) this.#events?.active();
    // A listener may still write data that it read before it was paused. Keep returning false until `drained` is
    // called.
    if (this.#mustHoldBack()) this.#isHeldBack = true;
    return !this.#isHeldBack;
  }

  get stallGraceMs(): number {
    if (this.#isLaneFull) return 0;
    return this.#buffer.isSmall ? Infinity : ACK_GRACE_MS;
  }

  end(): void {
    // Ignore a second call, which happens when the socket of a restored connection reports its end of stream again.
    if (this.#buffer.hasSentEnd) return;
    this.#buffer.sendEnd();
    if (this.#needsEndAck) this.#confirm();
    if (this.#lane === undefined) this.#events?.active();
    else if (this.#missing.length === 0) this.#lane.end();
  }

  reset(reason: ResetReason, detail: string): void {
    this.#reset = { reason, detail };
    this.#reserved?.set(0);
    this.#listener = undefined;
    // Under memory pressure, do not retain the final data either.
    if (reason === 'overloaded') this.close();
    if (this.#lane === undefined) return this.#events?.active();
    if (this.#missing.length > 0) return;
    this.#lane.reset(reason, detail);
    this.#lane = undefined;
  }

  retire(): void {
    this.#isRetired = true;
    this.#lane?.retire?.();
  }

  pause(): void {
    this.#isPaused = true;
    this.#lane?.pause();
    this.#notifyIfDrained();
  }

  resume(): void {
    this.#isPaused = false;
    this.#lane?.resume();
  }

  /** Sends an acknowledgement if any received data is unacknowledged. */
  confirm(): void {
    if (this.#needsEndAck || this.#buffer.needsAck) this.#confirm();
  }

  /** Drops the client's current lane, if any, and returns the values to send in a resume request. */
  detach(): ResumeRequest {
    this.#dropLane();
    return { attempt: this.#buffer.nextAttempt(), receivedBytes: this.#buffer.receivedBytes };
  }

  /** Drops the agent's current lane. Returns the number of bytes received, or undefined if the attempt is stale. */
  takeOver(attempt: number): number | undefined {
    if (!this.#buffer.takeAttempt(attempt)) return undefined;
    this.#reserveLanes();
    this.#dropLane();
    return this.#buffer.receivedBytes;
  }

  /** Resumes on `lane`, retransmitting everything after the `receivedBytes` that the peer already has. */
  attach(lane: Endpoint, receivedBytes: number): void {
    const missing = this.#buffer.missing(receivedBytes);
    this.#lane = lane;
    if (missing === undefined)
      return this.abort('data-loss', 'cannot resume: the missing data is not in the retransmission buffer');
    this.#missing = missing;
    this.#readFrom(lane);
    if (this.#isPaused) lane.pause();
    if (this.#isRetired) lane.retire?.();
    this.#sendMissing(lane);
    this.#notifyIfDrained();
  }

  /** Aborts the connection, because the peer is unreachable or has refused to resume. */
  abort(reason: ResetReason, detail: string): void {
    const listener = this.#listener;
    this.#listener = undefined;
    this.#lane?.reset(reason, detail);
    this.#lane = undefined;
    this.close();
    listener?.lost(reason, detail);
  }

  /** Discards all buffered data. */
  close(): void {
    this.#reserved?.set(0);
    this.#reserved = undefined;
    this.#missing = [];
    this.#buffer.close();
  }

  /** Handles a chunk received from the lane. */
  read(piece: Buffer): void {
    if (this.#buffer.receive(piece.length)) setTimeout(() => this.confirm(), BULK_CONFIRM_MS).unref();
    confirmSoon(this);
    this.#listener?.read(piece);
  }

  ended(): void {
    const isNew = this.#buffer.receiveEnd();
    this.#hasPeerEnd = true;
    this.#needsEndAck = true;
    // Until both directions have ended, delay the acknowledgement so that it can be sent in the same write as the local
    // `end` message.
    if (this.#buffer.hasSentEnd) this.#confirm();
    else confirmSoon(this);
    this.#freeAfterBothEnds();
    if (isNew) this.#listener?.ended();
  }

  drained(): void {
    this.#isLaneFull = false;
    if (this.#missing.length > 0 && this.#lane !== undefined) this.#sendMissing(this.#lane);
    this.#notifyIfDrained();
  }

  retired(): void {
    this.#listener?.retired?.();
  }

  flushed(): void {
    // `confirmed` has already notified the listener.
  }

  confirmed(bytes: number, hasEnd: boolean): void {
    this.#isEndAcked ||= hasEnd;
    this.#freeAfterBothEnds();
    if (!this.#buffer.confirm(bytes, hasEnd)) {
      return this.abort('protocol-error', `invalid acknowledgement of ${bytes} bytes: it does not match the data sent`);
    }
    this.#isFlushed ||= hasEnd;
    if (hasEnd) this.#listener?.flushed();
    else this.#notifyIfDrained();
  }

  lost(reason: ResetReason, detail: string): void {
    this.#lane = undefined;
    this.#isLaneFull = false;
    this.#reserveLanes();
    // After a local reset, losing the lane does not restart the period in which the peer can fetch the final data.
    if (reason !== 'tunnel-lost' || this.#events === undefined) this.abort(reason, detail);
    else if (!this.isReset) this.#events.detached(detail);
  }

  #reserveLanes(): void {
    if (this.#listener !== undefined) this.#reserved?.set(2 * MEMORY_COST.lane);
  }

  #readFrom(lane: Endpoint): void {
    this.#reserved?.set(0);
    this.#hasPeerEnd = false;
    this.#needsEndAck = false;
    this.#isEndAcked = false;
    lane.start(this);
  }

  /** Releases the lane once both directions are complete, since it may already be serving the next connection. */
  #freeAfterBothEnds(): void {
    if (this.#hasPeerEnd && this.#isEndAcked) this.#lane = undefined;
  }

  /** Retransmits missing data, followed by any pending reset or end of stream. */
  #sendMissing(lane: Endpoint): void {
    while (!this.#isLaneFull) {
      const piece = this.#missing.shift();
      if (piece === undefined) break;
      this.#isLaneFull = !lane.write([piece], piece.length);
    }
    if (this.#missing.length > 0) return;
    if (this.#reset !== undefined) this.reset(this.#reset.reason, this.#reset.detail);
    else if (this.#buffer.hasSentEnd) lane.end();
  }

  #confirm(): void {
    // Remove the pending acknowledgement, which would keep a short connection in memory until the timer fires.
    pendingAcks.delete(this);
    this.#needsEndAck = false;
    this.#lane?.confirm?.(this.#buffer.confirmed(), this.#hasPeerEnd);
  }

  #dropLane(): void {
    this.#lane?.reset('tunnel-lost', 'the connection is being resumed on another lane');
    this.#lane = undefined;
    this.#isLaneFull = false;
  }

  #mustHoldBack(): boolean {
    if (this.#isLaneFull || (this.#buffer.exceedsBudget && !this.#isPaused)) return true;
    if (!this.#buffer.isFull) return this.#buffer.exceedsWindow && !this.#isPaused && this.#lane !== undefined;
    if (!this.#isPaused || this.#lane === undefined) return true;
    // Reading is paused, so the peer's acknowledgements are stuck behind unread data. Waiting for them would deadlock a
    // program that finishes writing before it reads, so discard the oldest buffered data instead.
    this.#buffer.forgetOldest();
    return false;
  }

  #notifyIfDrained(): void {
    if (!this.#isHeldBack || this.#mustHoldBack()) return;
    this.#isHeldBack = false;
    this.#listener?.drained();
  }
}

function confirmSoon(endpoint: ResumableEndpoint): void {
  pendingAcks.add(endpoint);
  timer ??= setTimeout(confirmAll, CONFIRM_MS).unref();
}

function confirmAll(): void {
  timer = undefined;
  const sides = [...pendingAcks];
  pendingAcks.clear();
  for (const endpoint of sides) endpoint.confirm();
}
