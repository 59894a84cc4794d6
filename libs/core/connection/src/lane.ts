/**
 * A lane is a reusable stream, usually TLS, that carries one user connection at a time.
 *
 *   frame     a 4-byte big-endian header (kind and length), followed by the body
 *   payload   0x00 and a length of 1 to 2^24 - 1; the bytes are passed on as they arrive
 *   message   0x01 and a length of 1 to 65,536; then a xylem.carry.v1.Frame other than data
 *
 * The peer closer to the user starts each connection with a message. Each direction then carries payload until an `end`
 * message with the total byte count. The client and the agent acknowledge received data with `confirmed` messages. Once
 * both `end` messages are acknowledged, the lane is free for the next connection. A `reset` closes the lane. Any
 * earlier close counts as a lost lane, because Node's TLS cannot distinguish a killed peer from a clean close; the
 * connection may then be resumed on another lane.
 */
import { writeLargeChunksSeparately } from '@xylem/net/node-internals';
import type { StreamReader } from '@xylem/net/node-internals';
import { carry } from '@xylem/wire';
import type { Duplex } from 'node:stream';
import type { PooledBuffer } from './buffer-pool.ts';
import { reasonFromWire, reasonToWire } from './outcome.ts';
import type { ResetReason } from './outcome.ts';
import { toPrintableAscii } from '@xylem/base';
import { MAX_BUFFERED_BYTES } from './endpoint.ts';
import type { Endpoint, EndpointListener } from './endpoint.ts';
import { MEMORY_COST, MemoryCharge } from './memory-budget.ts';
import { countOpen } from './reclaim.ts';
import { readStream } from './stream-reader.ts';
import { backlogBytes, releaseAfterWrite } from './stream-writer.ts';

const HEADER_BYTES = 4;
const PAYLOAD = 0;
const MESSAGE = 1;
const MAX_MESSAGE_BYTES = 65_536;
export const MAX_EARLY_DATA_BYTES = 16_384;
/** The first byte of a Frame with `early_data`: field 12, length-delimited. */
const EARLY_DATA_TAG = 0x62;
/**
 * Maximum time for which a connection's final acknowledgement is delayed, so that it can be sent in the same write as
 * the first message of the next connection.
 */
const FINAL_ACK_DELAY_MS = 20;
/**
 * Maximum number of frames read per event loop tick. Tiny frames cost up to fifty times more CPU time per byte, so
 * without a limit they could starve other lanes.
 */
const MAX_FRAMES_PER_TICK = 64;
/** Time allowed for the last message to be sent before the stream is destroyed. */
const CLOSE_TIMEOUT_MS = 1_000;

export type LaneMessage = NonNullable<carry.Frame['kind']>;

/** Whether a lane is in a pool, has sent an `open` message that is still unanswered, or is used in any other way. */
export type LaneUse = 'idle' | 'requesting' | 'active';

/** A transport on which a client requests a connection: a lane or a gRPC stream. */
export interface DialTransport extends Endpoint {
  readonly isOpen: boolean;
  /**
   * Callback for when the requesting client disconnects. Only one callback is stored at a time, so that the lane holds
   * no reference to a finished dial.
   */
  onClosed: (() => void) | undefined;
  /** Resolves with the next message between connections, or with undefined on close or timeout. */
  next(timeoutMs: number): Promise<LaneMessage | undefined>;
  send(message: LaneMessage): void;
  /** Closes the transport after flushing what was sent. */
  close(): void;
}

export interface LaneFailure {
  readonly reason: ResetReason;
  readonly detail: string;
  /** Whether this endpoint reset the lane. Otherwise the peer did, or the stream was lost. */
  readonly isLocal: boolean;
}

/** Signals that the peer has been unresponsive for too long. The connection is then reset instead of resumed. */
export class PeerTimeoutError extends Error {}

/** How far the current connection has come. Each connection on a lane starts with a new one. */
class ConnectionProgress {
  sentBytes = 0;
  receivedBytes = 0;
  countedBytes = 0;
  sentEnd = false;
  receivedEnd = false;
  /** Whether the end of each direction was confirmed. */
  sentConfirmation = false;
  receivedConfirmation = false;

  get isComplete(): boolean {
    return this.receivedEnd && this.sentConfirmation && this.receivedConfirmation;
  }
}

export class Lane implements DialTransport {
  onClosed: (() => void) | undefined;
  /** Called after each `open` message that this end sends. */
  onRequest: (() => void) | undefined;
  /** Called with each heartbeat from the peer, including pings and their answers. */
  onHeartbeat: ((heartbeat: carry.Alive) => void) | undefined;
  /** Returns further fields for this end's periodic heartbeats and its answers to pings. */
  heartbeatFields: (() => carry.Alive) | undefined;
  /** Resolves with the reason when the lane closes. */
  readonly closed: Promise<string>;
  /** Payload bytes of all connections that the lane has carried. */
  readonly totals = { sent: 0, received: 0 };
  /** Set if the lane was reset or lost during a connection. */
  failure: LaneFailure | undefined;
  /** When the last bytes arrived, by `performance.now()`. */
  receivedAt = performance.now();
  /** When this end first sent an `open` message or payload that no bytes from the peer have followed. */
  awaitedSince: number | undefined;
  /** Whether the peer has ever answered `ping`. Older agents do not. */
  peerAnswersPings = false;
  readonly #stream: Duplex;
  readonly #reader: StreamReader;
  readonly #memory = new MemoryCharge();
  /** TLS keeps an output buffer of this size until the lane closes. */
  #largestWriteBytes = 0;
  readonly #resolveClosed: (detail: string) => void;
  /** Resolved when the current connection releases this lane. */
  #done: PromiseWithResolvers<void> | undefined;
  #listener: EndpointListener | undefined;
  /** Callback of a pending `next` call. */
  #awaiting: ((message: LaneMessage | undefined) => void) | undefined;
  /** A message that arrived before `next` was called. */
  #message: LaneMessage | undefined;
  #unread: Buffer | undefined;
  /** The early data of the latest `open` message from the peer, until it is passed on. */
  #earlyData: carry.EarlyData | 'expected' | undefined;
  #onEarlyData: ((early: carry.EarlyData) => void) | undefined;
  /** Timer that resumes reading in the next tick. */
  #later: NodeJS.Immediate | undefined;
  #header = 0;
  #headerBytes = 0;
  /** Payload bytes remaining in the current frame. */
  #payloadLeft = 0;
  /** Chunks of a partially received message. */
  #parts: Buffer[] = [];
  #messageLeft = 0;
  #progress = new ConnectionProgress();
  /**
   * The latest acknowledgement that was deferred because of backpressure. Only one is stored, which bounds memory use
   * if the peer sends a flood of acknowledgements.
   */
  #lateConfirmation: number | undefined;
  /** Whether reading is paused after a message between connections, until `next` or `start` is called. */
  #held = false;
  /** Whether this peer initiates the connections on this lane. */
  #isInitiator = false;
  /** Timer that sends the delayed final acknowledgement if no new connection starts in time. */
  #finalAckTimer: NodeJS.Timeout | undefined;
  #use: LaneUse = 'active';
  #isClosed = false;
  #hasSent = false;
  #hasReceived = false;
  #silentIntervals = 0;
  #peerSendsHeartbeats = false;
  #unansweredPings = 0;
  /** Called when every ping has been answered, or the lane has closed. */
  #onPingsAnswered: (() => void) | undefined;

  /** @param stream A connected stream that has completed its handshake and has not been read from. */
  constructor(stream: Duplex) {
    const { promise, resolve } = Promise.withResolvers<string>();
    this.closed = promise;
    this.#resolveClosed = resolve;
    countOpen(1);
    void promise.then(() => countOpen(-1));
    this.#stream = stream;
    this.#countMemory();
    writeLargeChunksSeparately(stream);
    this.#reader = readStream(stream, (bytes) => this.#readBorrowed(bytes));
    stream.on('drain', () => {
      this.#countMemory();
      if (this.#lateConfirmation !== undefined) this.confirm(this.#lateConfirmation, false);
      this.#listener?.drained();
      if (this.#awaiting !== undefined) this.#readNext();
    });
    stream.on('error', (error) => {
      if (error instanceof PeerTimeoutError) this.#notifyLost('timeout', error.message);
      this.#lose(error.message);
    });
    stream.on('end', () => this.#lose('the other end closed the lane'));
    stream.on('close', () => this.#lose('the lane was closed'));
    if (stream.destroyed) queueMicrotask(() => this.#lose('the lane was closed'));
  }

  get isOpen(): boolean {
    return !this.#isClosed;
  }

  get use(): LaneUse {
    return this.#use;
  }

  /** False while backpressure or a pending dial keeps this end from reading. */
  get isReading(): boolean {
    return !this.#stream.isPaused();
  }

  /** Resolves when the connection ends cleanly and frees the lane, or when the lane closes. Call it before `start`. */
  done(): Promise<void> {
    return this.#isClosed ? Promise.resolve() : (this.#done ??= Promise.withResolvers()).promise;
  }

  /** Whether the peer sends heartbeats, so that a long silence indicates a dead peer. */
  get peerSendsHeartbeats(): boolean {
    return this.#peerSendsHeartbeats;
  }

  /** Sends a heartbeat unless something else was sent since the last call. Call it periodically. */
  beat(): void {
    if (!this.#hasSent) this.send({ $case: 'alive', value: { ...this.heartbeatFields?.() } });
    this.#hasSent = false;
  }

  /** Sends a heartbeat if this end is not reading, and so cannot answer a ping. */
  reportPause(): void {
    if (!this.isReading && !this.#stream.writableNeedDrain) this.send({ $case: 'alive', value: {} });
  }

  /** Sends a heartbeat that the peer answers as soon as it reads it. A peer does not read while it serves an `open`. */
  ping(): void {
    this.#unansweredPings += 1;
    this.send({ $case: 'alive', value: { ping: true } });
  }

  /**
   * Measures the round trip of a lane between connections, or resolves with undefined if the peer does not answer in
   * time. Only the second of two pings counts, because the first may wait for the peer to finish its handshake.
   */
  async measureRoundTrip(timeoutMs: number): Promise<number | undefined> {
    if (this.#held && this.#message === undefined) this.#readNext();
    const late = setTimeout(() => this.#onPingsAnswered?.(), timeoutMs);
    const roundTripMs = (await this.#timePing()) === undefined ? undefined : await this.#timePing();
    clearTimeout(late);
    return roundTripMs;
  }

  async #timePing(): Promise<number | undefined> {
    const sentAt = performance.now();
    this.ping();
    if (!this.#isClosed && this.#unansweredPings > 0)
      await new Promise<void>((resolve) => (this.#onPingsAnswered = resolve));
    this.#onPingsAnswered = undefined;
    if (this.#unansweredPings === 0) return this.receivedAt - sentAt;
    // A peer drops pings under backpressure, and one such ping must not spoil every later measurement.
    this.#unansweredPings = 0;
    return undefined;
  }

  /**
   * Returns the number of consecutive intervals in which nothing was received. Call it once per interval. The count is
   * reset while reading is paused.
   */
  countSilence(): number {
    this.#silentIntervals = this.#hasReceived || !this.isReading ? 0 : this.#silentIntervals + 1;
    this.#hasReceived = false;
    return this.#silentIntervals;
  }

  /** Resumes reading when no connection follows the last message, so that heartbeats and a close are noticed. */
  idle(): void {
    this.#use = 'idle';
    if (this.#held && this.#message === undefined) this.#readNext();
  }

  /** Whether the peer has sent a message that no `next` call has consumed. */
  get hasPendingMessage(): boolean {
    return this.#message !== undefined;
  }

  next(timeoutMs: number): Promise<LaneMessage | undefined> {
    const message = this.#message;
    this.#message = undefined;
    if (message !== undefined || this.#isClosed) return Promise.resolve(message);
    return new Promise((resolve) => {
      const settle = (first: LaneMessage | undefined): void => {
        clearTimeout(timer);
        this.#awaiting = undefined;
        resolve(first);
      };
      // After an event loop stall, process pending input before timing out.
      const late = (): void => (this.#awaiting === settle ? settle(undefined) : undefined);
      const timer = setTimeout(() => void setImmediate(late), timeoutMs);
      this.#awaiting = settle;
      // Do not read from a peer that is not reading its responses, or they would pile up in memory.
      if (!this.#stream.writableNeedDrain) this.#readNext();
    });
  }

  send(message: LaneMessage): void {
    if (this.#isClosed) return;
    const body = carry.Frame.encode({ kind: message }).finish();
    this.#hasSent = true;
    this.#isInitiator ||= message.$case === 'open';
    this.#stream.write(Buffer.concat([encodeHeader(MESSAGE, body.length), body]));
    this.#flushFinalAck();
    if (message.$case !== 'open') return;
    this.#use = 'requesting';
    this.awaitedSince ??= performance.now();
    this.onRequest?.();
  }

  /** Passes the early data of the current dial to `listener`, now or when it arrives. */
  watchEarlyData(listener: ((early: carry.EarlyData) => void) | undefined): void {
    const early = this.#earlyData;
    this.#onEarlyData = early === 'expected' ? listener : undefined;
    if (typeof early !== 'object') return;
    this.#earlyData = undefined;
    listener?.(early);
  }

  /**
   * Adds the connection's first `bytes` to `totals`. Bytes that arrive both as early data and as payload count only
   * once.
   */
  countReceived(bytes: number): void {
    this.totals.received += Math.max(0, bytes - this.#progress.countedBytes);
    this.#progress.countedBytes = Math.max(bytes, this.#progress.countedBytes);
  }

  /** Starts delivering a connection's payload to `listener`. */
  start(listener: EndpointListener): void {
    this.#listener = listener;
    this.#held = false;
    if (this.#isClosed) {
      queueMicrotask(() => this.#notifyLost('tunnel-lost', 'the lane was closed'));
      return;
    }
    const early = this.#message;
    this.#message = undefined;
    if (early !== undefined) this.#receiveInConnection(early);
    this.#resumeReading();
  }

  write(pieces: readonly Buffer[], bytes: number, pooled?: PooledBuffer): boolean {
    const stream = this.#stream;
    this.#progress.sentBytes += bytes;
    this.totals.sent += bytes;
    this.awaitedSince ??= performance.now();
    this.#hasSent = true;
    // Write the header and the payload as one buffer. Otherwise TLS would copy them to combine them.
    if (pooled === undefined) stream.write(Buffer.concat([encodeHeader(PAYLOAD, bytes), ...pieces]));
    else stream.write(pooled.withHeader(PAYLOAD * 2 ** 24 + bytes), releaseAfterWrite(stream, pooled));
    this.#largestWriteBytes = Math.max(this.#largestWriteBytes, bytes);
    this.#countMemory();
    return stream.writableLength <= MAX_BUFFERED_BYTES;
  }

  #countMemory(): void {
    this.#memory.set(this.#isClosed ? 0 : MEMORY_COST.lane + this.#largestWriteBytes + backlogBytes(this.#stream));
  }

  end(): void {
    this.#progress.sentEnd = true;
    this.send({ $case: 'end', value: { totalBytes: BigInt(this.#progress.sentBytes) } });
  }

  confirm(bytes: number, hasEnd: boolean): void {
    const isLate = !hasEnd && this.#stream.writableNeedDrain;
    this.#lateConfirmation = isLate ? bytes : undefined;
    if (isLate) return;
    this.#stream.cork();
    this.send({ $case: 'confirmed', value: { bytes: BigInt(bytes), end: hasEnd } });
    // The initiator delays its final acknowledgement so that it can be sent in the same write as the next `open`. Other
    // acknowledgements are combined with an `end` message that is sent in the same tick.
    if (this.#isInitiator && hasEnd && this.#progress.receivedConfirmation)
      this.#finalAckTimer = setTimeout(() => this.#flushFinalAck(), FINAL_ACK_DELAY_MS);
    else process.nextTick(() => this.#stream.uncork());
    this.#progress.sentConfirmation ||= hasEnd;
    this.#freeAfterBothEnds();
  }

  retire(): void {
    // After `end`, the message could reach a lane that the peer has already freed.
    if (!this.#progress.sentEnd) this.send({ $case: 'retire', value: {} });
  }

  #flushFinalAck(): void {
    if (this.#finalAckTimer === undefined) return;
    clearTimeout(this.#finalAckTimer);
    this.#finalAckTimer = undefined;
    this.#stream.uncork();
  }

  reset(reason: ResetReason, detail: string): void {
    this.#noteFailure(reason, detail, true);
    this.#listener = undefined;
    this.send({ $case: 'reset', value: { reason: reasonToWire(reason), detail } });
    this.close();
  }

  /** Detaches and returns the stream, including any bytes after the last message. The lane is unusable afterwards. */
  release(): Duplex {
    const stream = this.#stream;
    const unread = this.#unread;
    this.#lose('released', false);
    this.#reader.detach();
    stream.removeAllListeners('drain').pause();
    if (unread !== undefined) stream.unshift(unread);
    return stream;
  }

  /** Closes the lane after the last sent message, and discards later input. */
  close(): void {
    if (this.#isClosed) return;
    this.#lose('closed locally', false);
    const stream = this.#stream;
    const late = setTimeout(() => stream.destroy(), CLOSE_TIMEOUT_MS);
    stream.once('close', () => clearTimeout(late));
    stream.once('end', () => stream.destroy());
    stream.resume();
    stream.end();
  }

  pause(): void {
    clearImmediate(this.#later);
    this.#reader.pause();
  }

  resume(): void {
    this.#resumeReading();
  }

  #readNext(): void {
    this.#held = false;
    this.#resumeReading();
  }

  /** Processes buffered input, then resumes the stream. */
  #resumeReading(): void {
    const unread = this.#unread;
    this.#unread = undefined;
    if (unread !== undefined) this.#read(unread);
    if (this.#unread === undefined) this.#stream.resume();
  }

  /** Handles one read. It avoids a copy only if the read consists entirely of payload from a single frame. */
  #readBorrowed(bytes: Buffer): void {
    this.#hasReceived = true;
    this.receivedAt = performance.now();
    this.awaitedSince = undefined;
    if (this.#isClosed) return;
    if (this.#unread !== undefined) {
      this.#unread = Buffer.concat([this.#unread, bytes]);
      return;
    }
    const startsFrame = !this.#held && this.#payloadLeft === 0 && this.#messageLeft === 0;
    const at = startsFrame && bytes[0] === PAYLOAD && this.#headerBytes === 0 ? this.#readHeader(bytes, 0) : 0;
    if (at === bytes.length || this.#isClosed) return;
    if (bytes.length - at <= this.#payloadLeft) this.#readPayload(bytes, at);
    else this.#read(Buffer.from(bytes.subarray(at)));
  }

  #read(bytes: Buffer): void {
    let [at, frames] = [0, 0];
    while (at < bytes.length && !this.#isClosed) {
      if (this.#held && !this.#isAtEarlyData(bytes, at)) {
        this.#unread = at === 0 ? bytes : bytes.subarray(at);
        this.#stream.pause();
        return;
      }
      if (frames > MAX_FRAMES_PER_TICK) {
        this.#stream.pause().unshift(bytes.subarray(at));
        this.#later = setImmediate(() => (this.#held ? undefined : this.#stream.resume()));
        return;
      }
      if (this.#payloadLeft > 0) at = this.#readPayload(bytes, at);
      else if (this.#messageLeft > 0) at = this.#readMessage(bytes, at);
      else {
        at = this.#readHeader(bytes, at);
        frames += 1;
      }
    }
  }

  /**
   * Whether the next frame is early data. Such a frame is read while the dial is still pending, so that it can be
   * forwarded and a close that follows it is noticed.
   */
  #isAtEarlyData(bytes: Buffer, at: number): boolean {
    if (this.#earlyData !== 'expected') return false;
    return this.#messageLeft > 0 || (bytes[at] === MESSAGE && bytes[at + HEADER_BYTES] === EARLY_DATA_TAG);
  }

  #readHeader(bytes: Buffer, from: number): number {
    let at = from;
    while (this.#headerBytes < HEADER_BYTES && at < bytes.length) {
      this.#header = this.#header * 256 + (bytes[at] ?? 0);
      this.#headerBytes += 1;
      at += 1;
    }
    if (this.#headerBytes < HEADER_BYTES) return at;
    const kind = Math.floor(this.#header / 2 ** 24);
    const length = this.#header % 2 ** 24;
    this.#header = 0;
    this.#headerBytes = 0;
    if (kind === PAYLOAD && length > 0 && this.#listener !== undefined && !this.#progress.receivedEnd)
      this.#payloadLeft = length;
    else if (kind === MESSAGE && length > 0 && length <= MAX_MESSAGE_BYTES) this.#messageLeft = length;
    else this.#failProtocol(`unexpected frame of kind ${kind} and length ${length}`);
    return at;
  }

  #readPayload(bytes: Buffer, at: number): number {
    const end = Math.min(bytes.length, at + this.#payloadLeft);
    this.#payloadLeft -= end - at;
    this.#progress.receivedBytes += end - at;
    this.countReceived(this.#progress.receivedBytes);
    this.#listener?.read(at === 0 && end === bytes.length ? bytes : bytes.subarray(at, end));
    return end;
  }

  #readMessage(bytes: Buffer, at: number): number {
    const end = Math.min(bytes.length, at + this.#messageLeft);
    this.#messageLeft -= end - at;
    this.#parts.push(bytes.subarray(at, end));
    if (this.#messageLeft > 0) return end;
    const body = this.#parts.length === 1 ? this.#parts[0] : Buffer.concat(this.#parts);
    this.#parts = [];
    const message = decode(body);
    if (message === undefined) this.#failProtocol('malformed lane message');
    else this.#receive(message);
    return end;
  }

  #receive(message: LaneMessage): void {
    if (message.$case === 'earlyData') return this.#receiveEarlyData(message.value);
    if (this.#held) return this.#failProtocol('malformed early data');
    if (message.$case === 'alive') {
      this.#peerSendsHeartbeats ||= message !== UNKNOWN_MESSAGE;
      if (message !== UNKNOWN_MESSAGE) this.onHeartbeat?.(message.value);
      if (message.value.pong === true) this.#receivePong();
      // Answers would pile up in memory if the peer does not read them.
      if (message.value.ping === true && !this.#stream.writableNeedDrain)
        this.send({ $case: 'alive', value: { ...this.heartbeatFields?.(), pong: true } });
      return;
    }
    if (this.#listener !== undefined) return this.#receiveInConnection(message);
    this.#held = true;
    this.#earlyData = message.$case === 'open' ? 'expected' : undefined;
    this.#onEarlyData = undefined;
    if (this.#use === 'requesting') this.#use = 'active';
    if (this.#awaiting === undefined) this.#message = message;
    else this.#awaiting(message);
  }

  #receivePong(): void {
    this.peerAnswersPings = true;
    this.#unansweredPings = Math.max(0, this.#unansweredPings - 1);
    if (this.#unansweredPings === 0) this.#onPingsAnswered?.();
  }

  #receiveEarlyData(early: carry.EarlyData): void {
    if (this.#earlyData !== 'expected' || early.payload.length > MAX_EARLY_DATA_BYTES)
      return this.#failProtocol('unexpected or oversized early data');
    this.#earlyData = early;
    if (this.#onEarlyData !== undefined) this.watchEarlyData(this.#onEarlyData);
  }

  #receiveInConnection(message: LaneMessage): void {
    if (message.$case === 'sealedControl' && this.#listener?.sealedControl !== undefined)
      return this.#listener.sealedControl(message.value);
    switch (message.$case) {
      case 'end':
        return this.#receiveEnd(Number(message.value.totalBytes));
      case 'confirmed':
        return this.#receiveConfirmation(Number(message.value.bytes), message.value.end);
      case 'retire':
        return this.#progress.receivedEnd ? undefined : this.#listener?.retired?.();
      case 'reset': {
        const { reason, detail } = message.value;
        this.#notifyLost(reasonFromWire(reason), toPrintableAscii(detail));
        return this.close();
      }
      default:
        return this.#failProtocol(`unexpected ${message.$case} message during a connection`);
    }
  }

  #receiveEnd(totalBytes: number): void {
    if (this.#progress.receivedEnd) return this.#failProtocol('duplicate end message');
    if (totalBytes !== this.#progress.receivedBytes)
      return this.fail(
        'data-loss',
        `byte count mismatch: ${totalBytes} sent, ${this.#progress.receivedBytes} received`,
      );
    this.#progress.receivedEnd = true;
    this.#listener?.ended();
  }

  #receiveConfirmation(bytes: number, hasEnd: boolean): void {
    if (!Number.isSafeInteger(bytes)) return this.#failProtocol('the acknowledged byte count is out of range');
    if (hasEnd && !this.#progress.sentEnd)
      return this.#failProtocol('the peer acknowledged an end message that was not sent');
    if (this.#progress.receivedConfirmation) return this.#failProtocol('the peer acknowledged the end message twice');
    const listener = this.#listener;
    listener?.confirmed(bytes, hasEnd);
    if (!hasEnd) return;
    this.#progress.receivedConfirmation = true;
    this.#freeAfterBothEnds();
    listener?.flushed();
  }

  #freeAfterBothEnds(): void {
    if (!this.#progress.isComplete) return;
    this.#listener = undefined;
    this.#earlyData = this.#onEarlyData = undefined;
    this.#progress = new ConnectionProgress();
    this.#resumeReading();
    this.#notifyDone();
  }

  #failProtocol(detail: string): void {
    this.fail('protocol-error', detail);
  }

  /** Resets the lane and its connection, notifying both the local listener and the peer. */
  fail(reason: ResetReason, detail: string): void {
    this.#noteFailure(reason, detail, true);
    this.#notifyLost(reason, detail);
    this.reset(reason, detail);
  }

  #noteFailure(reason: ResetReason, detail: string, isLocal: boolean): void {
    if (this.#listener !== undefined) this.failure ??= { reason, detail, isLocal };
  }

  #notifyLost(reason: ResetReason, detail: string): void {
    this.#noteFailure(reason, detail, false);
    const listener = this.#listener;
    this.#listener = undefined;
    listener?.lost(reason, detail);
  }

  #lose(detail: string, destroy = true): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#countMemory();
    clearImmediate(this.#later);
    this.#unread = undefined;
    if (destroy) this.#stream.destroy();
    this.#awaiting?.(undefined);
    this.#onPingsAnswered?.();
    this.#notifyLost('tunnel-lost', detail);
    this.onClosed?.();
    this.#notifyDone();
    this.#resolveClosed(detail);
  }

  #notifyDone(): void {
    this.#done?.resolve();
    this.#done = undefined;
  }
}

function encodeHeader(kind: number, length: number): Buffer {
  const header = Buffer.allocUnsafe(HEADER_BYTES);
  header.writeUInt32BE(kind * 2 ** 24 + length, 0);
  return header;
}

/** Placeholder for a message kind that this version does not know. Such messages are ignored. */
const UNKNOWN_MESSAGE: LaneMessage = { $case: 'alive', value: {} };

function decode(body: Uint8Array | undefined): LaneMessage | undefined {
  try {
    const { kind } = carry.Frame.decode(body ?? new Uint8Array());
    if (kind === undefined) return UNKNOWN_MESSAGE;
    return kind.$case === 'data' ? undefined : kind;
  } catch {
    return undefined;
  }
}
