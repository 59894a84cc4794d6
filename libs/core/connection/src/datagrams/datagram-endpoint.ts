/**
 * Adapts a UDP flow to a connection endpoint by framing its datagrams in a byte stream.
 *
 *   datagram   its length in two bytes, big-endian, up to 65,507; then the datagram
 *   probe      0xffff requests an immediate 0xfffe reply, which CongestionWindow uses to measure the round-trip time
 */
import type { ResetReason } from '../outcome.ts';
import { copyOutOfPool } from '../buffer-pool.ts';
import type { PooledBuffer } from '../buffer-pool.ts';
import type { Endpoint, EndpointListener } from '../endpoint.ts';
import { CongestionWindow } from './congestion-window.ts';

const LENGTH_BYTES = 2;
/** Maximum UDP payload over IPv4. */
const MAX_DATAGRAM_BYTES = 65_507;
const PROBE = 0xffff;
const PROBE_REPLY = 0xfffe;
const QUEUE_OVERHEAD_BYTES = 100;
/**
 * Size limit of the queue in which datagrams wait for the dial, the scheduler or the congestion window. The queue holds
 * two datagrams of maximum size.
 */
const MAX_QUEUED_BYTES = 2 * (MAX_DATAGRAM_BYTES + QUEUE_OVERHEAD_BYTES);
/**
 * Maximum duration of an overload that is treated as a burst and queued. Queueing for longer would only add delay to
 * every datagram.
 */
const BURST_MS = 1_000;

export interface DatagramPeer {
  /** Sends a datagram to the local application that owns the flow. */
  readonly send: (datagram: Buffer) => void;
  /** Called once, when the flow closes. */
  readonly closed: () => void;
}

export class DatagramEndpoint implements Endpoint {
  readonly #peer: DatagramPeer;
  readonly #window = new CongestionWindow();
  #listener: EndpointListener | undefined;
  /** Datagrams that arrived before `start`, during a pause, or while the window was full. */
  #queue: Buffer[] = [];
  #queuedBytes = 0;
  /** Chunks of a partially received datagram. */
  #parts: Buffer[] = [];
  #partBytes = 0;
  #neededBytes = LENGTH_BYTES;
  #isPaused = false;
  #isSending = false;
  #excessSince = 0;
  #lastExcessAt = -Infinity;
  /** Whether a probe reply is pending. The peer has one probe in flight at a time, so one reply is enough. */
  #needsProbeReply = false;
  #over = false;

  constructor(peer: DatagramPeer) {
    this.#peer = peer;
  }

  /**
   * Accepts a datagram from the local application. Bursts are queued, but under sustained overload the excess is
   * dropped.
   */
  receive(datagram: Buffer): void {
    if (this.#over) return;
    if (this.#listener === undefined || this.#isPaused) return this.#enqueue(datagram);
    if (this.#queue.length === 0 && this.#send(datagram)) return;
    if (this.#isBurst(performance.now())) this.#enqueue(datagram);
  }

  /** Ends the flow once its queued datagrams have been delivered, even if it has not started yet. */
  finish(): void {
    if (this.#over) return;
    const queued = this.#queue;
    this.#close();
    this.#queue = queued;
    if (this.#listener !== undefined) this.#flushAndEnd(this.#listener);
  }

  /** Aborts the flow and reports it to the listener as a reset. */
  fail(detail: string): void {
    const listener = this.#listener;
    this.#close();
    listener?.lost('peer-reset', detail);
  }

  start(listener: EndpointListener): void {
    this.#listener = listener;
    if (this.#over) return queueMicrotask(() => this.#flushAndEnd(listener));
    this.#sendQueued();
  }

  write(pieces: readonly Buffer[], _bytes?: number, pooled?: PooledBuffer): boolean {
    for (const piece of copyOutOfPool(pieces, pooled)) {
      if (this.#over) break;
      this.#parts.push(piece);
      this.#partBytes += piece.length;
      if (this.#partBytes >= this.#neededBytes) this.#take();
    }
    this.#answer();
    this.#sendQueued();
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
    this.#sendQueued();
  }

  #answer(): void {
    if (!this.#needsProbeReply || this.#isPaused || this.#over) return;
    this.#needsProbeReply = false;
    this.#listener?.read(encodeLength(PROBE_REPLY));
  }

  #enqueue(datagram: Buffer): void {
    this.#queue.push(datagram);
    this.#queuedBytes += QUEUE_OVERHEAD_BYTES + datagram.length;
    while (this.#queuedBytes > MAX_QUEUED_BYTES)
      this.#queuedBytes -= QUEUE_OVERHEAD_BYTES + (this.#queue.shift()?.length ?? 0);
  }

  /**
   * Records that a datagram exceeded the congestion window. Returns false if the overload has lasted longer than a
   * burst.
   */
  #isBurst(now: number): boolean {
    if (now - this.#lastExcessAt > BURST_MS) this.#excessSince = now;
    this.#lastExcessAt = now;
    return now - this.#excessSince <= BURST_MS;
  }

  /** Sends a datagram, or returns false if it has to wait. */
  #send(datagram: Buffer): boolean {
    const listener = this.#listener;
    if (listener === undefined || this.#isPaused) return false;
    const pace = this.#window.next(LENGTH_BYTES + datagram.length, performance.now());
    if (pace === 'drop') return false;
    if (pace === 'ask') listener.read(encodeLength(PROBE));
    frame(datagram, listener);
    return true;
  }

  #sendQueued(): void {
    // Sending can call back into this method.
    if (this.#isSending || this.#over) return;
    this.#isSending = true;
    for (let next = this.#queue[0]; next !== undefined && this.#send(next); next = this.#queue[0]) {
      this.#queue.shift();
      this.#queuedBytes -= QUEUE_OVERHEAD_BYTES + next.length;
    }
    this.#isSending = false;
  }

  #flushAndEnd(listener: EndpointListener): void {
    for (const datagram of this.#queue.splice(0)) frame(datagram, listener);
    listener.ended();
  }

  /** Delivers every complete datagram in the receive buffer. */
  #take(): void {
    const bytes = this.#parts.length === 1 && this.#parts[0] ? this.#parts[0] : Buffer.concat(this.#parts);
    let at = 0;
    this.#neededBytes = LENGTH_BYTES;
    while (bytes.length - at >= LENGTH_BYTES) {
      const length = bytes.readUInt16BE(at);
      const size = length > MAX_DATAGRAM_BYTES ? 0 : length;
      this.#neededBytes = LENGTH_BYTES + size;
      if (bytes.length - at < this.#neededBytes) break;
      at += LENGTH_BYTES;
      if (length === PROBE) this.#needsProbeReply = true;
      else if (length === PROBE_REPLY) this.#window.answered(performance.now());
      else if (size < length) return this.fail(`invalid datagram length ${length}`);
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
    this.#queue = [];
    this.#parts = [];
    this.#peer.closed();
  }
}

function frame(datagram: Buffer, listener: EndpointListener): void {
  listener.read(encodeLength(datagram.length));
  if (datagram.length > 0) listener.read(datagram);
}

function encodeLength(length: number): Buffer {
  const header = Buffer.allocUnsafe(LENGTH_BYTES);
  header.writeUInt16BE(length);
  return header;
}
