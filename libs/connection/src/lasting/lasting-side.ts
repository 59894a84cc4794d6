import type { ResetReason } from '../outcome.ts';
import type { Side, SideListener } from '../side.ts';
import { Ledger } from './ledger.ts';

/** Maximum delay before received bytes are acknowledged. */
const CONFIRM_MS = 1_000;
/** Acknowledgement delay for bulk data. Each one costs as much CPU as 30 KB, but waiting costs the sender memory. */
const CONFIRM_MUCH_MS = 5;
/** Chunks per write during retransmission, of up to 64 KiB each. */
const PIECES_AT_ONCE = 4;

/** Endpoints that have received data since their last acknowledgement. */
const owing = new Set<LastingSide>();
let timer: NodeJS.Timeout | undefined;

/**
 * An endpoint whose connection survives the loss of its lane. The client and the agent each buffer sent data until the
 * other acknowledges it. When the lane is lost, they reconnect over a new lane and retransmit what is missing.
 *
 * The client initiates this by calling `detach` and then `attach`. The agent responds with `takeOver` and then `attach`.
 */
export class LastingSide implements Side, SideListener {
  /** Called when the lane is lost but the connection can still be resumed. */
  readonly #onApart: (detail: string) => void;
  readonly #ledger: Ledger;
  /** The current lane, or undefined while detached. */
  #lane: Side | undefined;
  /** Data waiting to be retransmitted on the current lane, subject to backpressure. */
  #missing: Buffer[] = [];
  /** Per-lane state: the peer's `end` was received; it still needs acknowledging; the local `end` was acknowledged. */
  #hasItsEnd = false;
  #owesEnd = false;
  #hasMyEnd = false;
  #listener: SideListener | undefined;
  #isPaused = false;
  #isLaneFull = false;
  /** Whether `write` has returned false, so that the listener is waiting for `drained`. */
  #isHeldBack = false;
  /** Set when the connection was reset locally. */
  #reset: { readonly reason: ResetReason; readonly detail: string } | undefined;

  /** @param onDetached Called when the lane is lost. By default, the connection is aborted. */
  constructor(lane: Side, onApart?: (detail: string) => void, ledger = new Ledger()) {
    this.#lane = lane;
    this.#onApart = onApart ?? ((detail) => this.giveUp('tunnel-lost', detail));
    this.#ledger = ledger;
  }

  /** Whether the connection was reset locally. The peer may not have received the reset yet. */
  get isReset(): boolean {
    return this.#reset !== undefined;
  }

  start(listener: SideListener): void {
    this.#listener = listener;
    if (this.#lane !== undefined) this.#readFrom(this.#lane);
  }

  write(pieces: readonly Buffer[], bytes: number): boolean {
    this.#ledger.send(pieces, bytes);
    if (this.#missing.length > 0) this.#missing.push(...pieces);
    else if (this.#lane?.write(pieces, bytes) === false) this.#isLaneFull = true;
    this.#isHeldBack = this.#mustHoldBack();
    return !this.#isHeldBack;
  }

  end(): void {
    this.#ledger.sendEnd();
    if (this.#owesEnd) this.#confirm();
    if (this.#missing.length === 0) this.#lane?.end();
  }

  reset(reason: ResetReason, detail: string): void {
    this.#reset = { reason, detail };
    this.#listener = undefined;
    // Under memory pressure, do not retain the final data either.
    if (reason === 'overloaded') this.close();
    if (this.#missing.length > 0) return;
    this.#lane?.reset(reason, detail);
    this.#lane = undefined;
  }

  pause(): void {
    this.#isPaused = true;
    this.#lane?.pause();
    this.#writeOn();
  }

  resume(): void {
    this.#isPaused = false;
    this.#lane?.resume();
  }

  /** Sends an acknowledgement if any received data is unacknowledged. */
  confirm(): void {
    if (this.#owesEnd || this.#ledger.owes) this.#confirm();
  }

  /** Drops the client's current lane, if any, and returns the values to send in a resume request. */
  leave(): { readonly attempt: number; readonly receivedBytes: number } {
    this.#leaveLane();
    return { attempt: this.#ledger.nextAttempt(), receivedBytes: this.#ledger.receivedBytes };
  }

  /** Drops the agent's current lane. Returns the number of bytes received, or undefined if the attempt is stale. */
  takeOver(attempt: number): number | undefined {
    if (!this.#ledger.takeAttempt(attempt)) return undefined;
    this.#leaveLane();
    return this.#ledger.receivedBytes;
  }

  /** Resumes on `lane`, retransmitting everything after the `receivedBytes` that the peer already has. */
  goOn(lane: Side, receivedBytes: number): void {
    const missing = this.#ledger.missing(receivedBytes);
    this.#lane = lane;
    if (missing === undefined)
      return this.giveUp('data-loss', 'cannot resume: the missing data is not in the retransmission buffer');
    this.#missing = missing;
    this.#readFrom(lane);
    if (this.#isPaused) lane.pause();
    this.#sendMissing(lane);
    this.#writeOn();
  }

  /** Aborts the connection, because the peer is unreachable or has refused to resume. */
  giveUp(reason: ResetReason, detail: string): void {
    const listener = this.#listener;
    this.#listener = undefined;
    this.#lane?.reset(reason, detail);
    this.#lane = undefined;
    this.close();
    listener?.lost(reason, detail);
  }

  /** Discards all buffered data. */
  close(): void {
    this.#missing = [];
    this.#ledger.close();
  }

  /** Handles a chunk received from the lane. */
  read(piece: Buffer): void {
    if (this.#ledger.receive(piece.length)) setTimeout(() => this.confirm(), CONFIRM_MUCH_MS).unref();
    confirmSoon(this);
    this.#listener?.read(piece);
  }

  ended(): void {
    const isNew = this.#ledger.receiveEnd();
    this.#hasItsEnd = true;
    this.#owesEnd = true;
    // Until both directions have ended, delay the acknowledgement so that it can share a write with the local `end`.
    if (this.#ledger.hasSentEnd) this.#confirm();
    else confirmSoon(this);
    this.#freeAfterBothEnds();
    if (isNew) this.#listener?.ended();
  }

  drained(): void {
    this.#isLaneFull = false;
    if (this.#missing.length > 0 && this.#lane !== undefined) this.#sendMissing(this.#lane);
    this.#writeOn();
  }

  flushed(): void {
    // `confirmed` has already notified the listener.
  }

  confirmed(bytes: number, hasEnd: boolean): void {
    this.#hasMyEnd ||= hasEnd;
    this.#freeAfterBothEnds();
    if (!this.#ledger.confirm(bytes, hasEnd)) {
      return this.giveUp(
        'protocol-error',
        `invalid acknowledgement of ${bytes} bytes: it does not match the data sent`,
      );
    }
    if (hasEnd) this.#listener?.flushed();
    else this.#writeOn();
  }

  lost(reason: ResetReason, detail: string): void {
    this.#lane = undefined;
    this.#isLaneFull = false;
    // After a local reset, losing the lane does not restart the period in which the peer can fetch the final data.
    if (reason !== 'tunnel-lost') this.giveUp(reason, detail);
    else if (!this.isReset) this.#onApart(detail);
  }

  #readFrom(lane: Side): void {
    this.#hasItsEnd = false;
    this.#owesEnd = false;
    this.#hasMyEnd = false;
    lane.start(this);
  }

  /** Releases the lane once both directions are complete, since it may already be serving the next connection. */
  #freeAfterBothEnds(): void {
    if (this.#hasItsEnd && this.#hasMyEnd) this.#lane = undefined;
  }

  /** Retransmits missing data, followed by any pending reset or end of stream. */
  #sendMissing(lane: Side): void {
    while (this.#missing.length > 0 && !this.#isLaneFull) {
      const pieces = this.#missing.splice(0, PIECES_AT_ONCE);
      const bytes = pieces.reduce((total, { length }) => total + length, 0);
      this.#isLaneFull = !lane.write(pieces, bytes);
    }
    if (this.#missing.length > 0) return;
    if (this.#reset !== undefined) this.reset(this.#reset.reason, this.#reset.detail);
    else if (this.#ledger.hasSentEnd) lane.end();
  }

  #confirm(): void {
    // Otherwise a short connection would stay in memory until the timer fires.
    owing.delete(this);
    this.#owesEnd = false;
    this.#lane?.confirm?.(this.#ledger.confirmed(), this.#hasItsEnd);
  }

  #leaveLane(): void {
    this.#lane?.reset('tunnel-lost', 'the connection is being resumed on another lane');
    this.#lane = undefined;
    this.#isLaneFull = false;
  }

  #mustHoldBack(): boolean {
    if (this.#isLaneFull) return true;
    if (!this.#ledger.isFull) return false;
    if (!this.#isPaused || this.#lane === undefined) return true;
    // Acknowledgements are queued behind unread data. Waiting would deadlock a program that writes before it reads.
    this.#ledger.forgetOldest();
    return false;
  }

  #writeOn(): void {
    if (!this.#isHeldBack || this.#mustHoldBack()) return;
    this.#isHeldBack = false;
    this.#listener?.drained();
  }
}

function confirmSoon(side: LastingSide): void {
  owing.add(side);
  timer ??= setTimeout(confirmAll, CONFIRM_MS).unref();
}

function confirmAll(): void {
  timer = undefined;
  const sides = [...owing];
  owing.clear();
  for (const side of sides) side.confirm();
}
