import type { Gate, OpenGate } from './gate.ts';
import { makeHeapRoomy } from './heap.ts';
import type { ResetReason } from './outcome.ts';
import type { Side, SideListener } from './side.ts';
import { stalled } from './stalled.ts';

/** Reads of one turn of the event loop leave as one write, of about this size at most. */
const JOINED_BYTES = 262_144;
/** Smaller ones are copied into one, because each costs some hundred bytes while it waits for a slow reader. */
const SMALL_PIECE_BYTES = 1_024;
/** The time that a slow reader has for waiting bytes after both directions have ended. */
const FLUSH_TIMEOUT_MS = 300_000;

/** How a connection ended. */
export interface ConnectionEnd {
  /** `clean`: both directions ended in order, and all their bytes were handed on. */
  readonly kind: 'clean' | 'reset';
  /** undefined for a clean end. */
  readonly reason: ResetReason | undefined;
  /** One line for a person; empty for a clean end. */
  readonly detail: string;
  /** The side that was lost or gave up; undefined when neither did. */
  readonly lostSide: 'user' | 'node' | undefined;
  /** Payload from the user to the node, and back. */
  readonly upBytes: number;
  readonly downBytes: number;
}

/**
 * Carries bytes between the user's side and the node's side until both directions have ended. A half-close is kept, a slow
 * reader stops its sender, and whatever is lost ends as a reset at both far ends.
 */
export class Connection {
  /** Resolves exactly once and never rejects. */
  readonly closed: Promise<ConnectionEnd>;
  /** The user, where one process carries for several. */
  owner = '';
  readonly #user: End;
  readonly #node: End;
  readonly #close: (end: ConnectionEnd) => void;
  #flushing: NodeJS.Timeout | undefined;
  #over = false;

  /** @param gate Decides how fast both directions are read. Default: as fast as the other side takes it. */
  constructor(user: Side, node: Side, gate?: OpenGate) {
    makeHeapRoomy();
    const { promise, resolve } = Promise.withResolvers<ConnectionEnd>();
    this.closed = promise;
    this.#close = resolve;
    this.#user = new End(this, user, node, gate);
    this.#node = new End(this, node, user, gate);
    user.start(listenerOf(this.#user, this.#node));
    if (!this.#over) node.start(listenerOf(this.#node, this.#user));
    this.#user.started();
    this.#node.started();
  }

  get upBytes(): number {
    return this.#user.bytes;
  }

  get downBytes(): number {
    return this.#node.bytes;
  }

  /** Gives the connection up: both far ends see a reset. */
  abort(reason: ResetReason, detail: string): void {
    if (this.#over) return;
    this.#reset(this.#user, reason, detail);
    this.#reset(this.#node, reason, detail);
    this.#finish('reset', reason, detail);
  }

  /** Hands the last bytes of a lost side on to the other side, then resets it. */
  lost(end: End, reason: ResetReason, detail: string): void {
    if (this.#over) return;
    end.handOn();
    this.#reset(end === this.#user ? this.#node : this.#user, reason, detail);
    this.#finish('reset', reason, detail, end === this.#user ? 'user' : 'node');
  }

  /** A direction has ended, or what was written to a side has left. */
  progressed(): void {
    if (this.#over || !this.#user.ended || !this.#node.ended) return;
    if (this.#user.flushed && this.#node.flushed) return this.#finish('clean', undefined, '');
    const late = (): void => this.abort('timeout', `what waited was not taken within ${FLUSH_TIMEOUT_MS} ms`);
    this.#flushing ??= setTimeout(late, FLUSH_TIMEOUT_MS);
  }

  /** A lane that has heard and said everything may serve the next connection already. */
  #reset(end: End, reason: ResetReason, detail: string): void {
    const isDone = this.#user.ended && this.#node.ended && end.flushed;
    if (!isDone) end.side.reset(reason, detail);
  }

  #finish(
    kind: ConnectionEnd['kind'],
    reason: ResetReason | undefined,
    detail: string,
    lostSide?: ConnectionEnd['lostSide'],
  ): void {
    this.#over = true;
    clearTimeout(this.#flushing);
    this.#user.close();
    this.#node.close();
    this.#close({ kind, reason, detail, lostSide, upBytes: this.upBytes, downBytes: this.downBytes });
  }
}

/** One side with the direction that is read from it. */
class End {
  readonly side: Side;
  /** Where the bytes of this side go. */
  readonly opposite: Side;
  readonly #connection: Connection;
  readonly #gate: Gate | undefined;
  /** Read from this side and handed on. */
  bytes = 0;
  /** This side has sent everything. */
  ended = false;
  /** Everything that was written to this side, and its end, has left. */
  flushed = false;
  #pieces: Buffer[] = [];
  #waitingBytes = 0;
  #scheduled = false;
  #full = false;
  #held = false;
  #closed = false;
  /** Gives the place among those that stall back. */
  #flows: (() => void) | undefined;

  constructor(connection: Connection, side: Side, opposite: Side, gate: OpenGate | undefined) {
    this.#connection = connection;
    this.side = side;
    this.opposite = opposite;
    this.#gate = gate?.(() => {
      this.#held = false;
      this.#readOn();
    });
  }

  /** Pauses a side whose gate is closed from the start. */
  started(): void {
    if (this.#closed || this.ended || this.#gate?.opens?.() !== false) return;
    this.#held = true;
    this.side.pause();
  }

  read(piece: Buffer): void {
    if (this.#closed) return;
    this.#pieces.push(piece);
    this.#waitingBytes += piece.length;
    if (this.#waitingBytes >= JOINED_BYTES) return this.handOn();
    if (this.#scheduled) return;
    this.#scheduled = true;
    setImmediate(this.#turnIsOver);
  }

  readonly #turnIsOver = (): void => {
    this.#scheduled = false;
    if (!this.#closed) this.handOn();
  };

  handOn(): void {
    const bytes = this.#waitingBytes;
    if (bytes === 0) return;
    const isSmall = bytes < this.#pieces.length * SMALL_PIECE_BYTES && this.#pieces.length > 1;
    const pieces = isSmall ? [Buffer.concat(this.#pieces, bytes)] : this.#pieces;
    this.#pieces = [];
    this.#waitingBytes = 0;
    this.bytes += bytes;
    if (!this.opposite.write(pieces, bytes)) this.#stall();
    if (this.#gate?.passed(bytes) === false) this.#held = true;
    if ((this.#full || this.#held) && !this.ended) this.side.pause();
  }

  /** The opposite side takes more again. */
  drained(): void {
    this.#full = false;
    this.#flowOn();
    this.#readOn();
  }

  end(): void {
    this.ended = true;
    this.handOn();
    // Only a reset can come yet, or the next connection of a lane.
    this.side.resume();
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
    this.#flowOn();
    this.#gate?.close();
  }

  #stall(): void {
    this.#full = true;
    const connection = this.#connection;
    this.#flows ??= stalled.enter(connection.owner, () =>
      connection.abort('overloaded', 'too many connections wait for an end that does not read'),
    );
    // It was the one that had to go.
    if (this.#closed) this.#flowOn();
  }

  #flowOn(): void {
    this.#flows?.();
    this.#flows = undefined;
  }

  #readOn(): void {
    if (!this.#full && !this.#held && !this.#closed && !this.ended) this.side.resume();
  }
}

function listenerOf(own: End, other: End): SideListener {
  return {
    read: (piece) => own.read(piece),
    ended: () => own.end(),
    drained: () => other.drained(),
    flushed: () => own.hasFlushed(),
    confirmed: (bytes, hasEnd) => other.side.confirm?.(bytes, hasEnd),
    lost: (reason, detail) => own.lost(reason, detail),
  };
}
