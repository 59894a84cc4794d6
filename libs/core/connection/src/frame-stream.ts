import type { carry } from '@xylem/wire';
import { copyOutOfPool } from './buffer-pool.ts';
import type { PooledBuffer } from './buffer-pool.ts';
import type { LaneMessage, DialTransport } from './lane.ts';
import { outcomeFromWire, reasonFromWire, reasonToWire } from './outcome.ts';
import type { DialOutcome, ResetReason } from './outcome.ts';
import { toPrintableAscii } from '@xylem/base';
import { MAX_BUFFERED_BYTES } from './endpoint.ts';
import type { EndpointListener } from './endpoint.ts';

const MAX_DATA_BYTES = 65_536;
/** Time allowed for the client to read the last message before the stream is destroyed. */
const CLOSE_TIMEOUT_MS = 1_000;

/** Delay before treating a half-close as clean: a client crash also emits 'end', shortly followed by 'cancelled'. */
const HALF_CLOSE_DELAY_MS = 100;

/** The gRPC status code for each failed dial, for scripts that check only the status. */
const STATUS_BY_OUTCOME: Readonly<Record<Exclude<DialOutcome, 'connected'>, number>> = {
  invalid: 3,
  'timed-out': 4,
  'no-such-leaf': 5,
  'no-such-node': 5,
  denied: 7,
  overloaded: 8,
  refused: 14,
  unreachable: 14,
  'leaf-offline': 14,
  'tunnel-lost': 14,
};
/** The gRPC status code after a reset. */
const ABORTED = 10;

/** The subset of grpc-js's ServerDuplexStream that this module uses. */
interface FrameCall {
  on(event: 'data', listener: (frame: carry.Frame) => void): unknown;
  on(event: 'error', listener: (error: Error) => void): unknown;
  on(event: string, listener: () => void): unknown;
  once(event: string, listener: () => void): unknown;
  pause(): unknown;
  resume(): unknown;
  write(frame: carry.Frame, sent?: (error?: Error | null) => void): unknown;
  end(): unknown;
  /** Ends the call with this status after flushing pending writes. */
  emit(event: 'error', status: Error & { readonly code: number; readonly details: string }): unknown;
  destroy(): unknown;
}

/** Carries one connection, including its payload, over a gRPC stream, for clients that do not implement lanes. */
export class FrameStream implements DialTransport {
  onClosed: (() => void) | undefined;
  readonly #stream: FrameCall;
  #listener: EndpointListener | undefined;
  #awaiting: ((message: LaneMessage | undefined) => void) | undefined;
  #waitingBytes = 0;
  #sentBytes = 0;
  #receivedBytes = 0;
  #sentEnd = false;
  #receivedEnd = false;
  #isClosed = false;
  #failure: { readonly code: number; readonly details: string } | undefined;

  /** @param stream The server's end of a bidirectional call. Nothing may have been read from it yet. */
  constructor(stream: FrameCall) {
    this.#stream = stream;
    stream.on('data', (frame: carry.Frame) => this.#receive(frame.kind));
    stream.on('end', () => this.#ended());
    stream.on('error', (error) => this.#lose(error.message));
    stream.on('cancelled', () => this.#lose('the client disconnected'));
    stream.pause();
  }

  get isOpen(): boolean {
    return !this.#isClosed;
  }

  next(timeoutMs: number): Promise<LaneMessage | undefined> {
    return new Promise((resolve) => {
      const settle = (message: LaneMessage | undefined): void => {
        clearTimeout(timer);
        this.#awaiting = undefined;
        this.#stream.pause();
        resolve(message);
      };
      const timer = setTimeout(settle, timeoutMs, undefined);
      this.#awaiting = settle;
      this.#stream.resume();
    });
  }

  send(message: NonNullable<carry.Frame['kind']>, sent?: (error?: Error | null) => void): void {
    if (this.#isClosed) return;
    this.#stream.write({ kind: message }, sent);
    if (message.$case !== 'outcome') return;
    const { code, detail: details } = message.value;
    const outcome = outcomeFromWire(code);
    if (outcome !== undefined && outcome !== 'connected') this.#failure = { code: STATUS_BY_OUTCOME[outcome], details };
  }

  start(listener: EndpointListener): void {
    this.#listener = listener;
    if (this.#isClosed) queueMicrotask(() => this.#notifyLost('tunnel-lost', 'the client disconnected'));
    else this.#stream.resume();
  }

  write(pieces: readonly Buffer[], bytes: number, pooled?: PooledBuffer): boolean {
    const payload = pieces.length === 1 ? copyOutOfPool(pieces, pooled)[0] : Buffer.concat(pieces, bytes);
    for (let at = 0; payload !== undefined && at < bytes; at += MAX_DATA_BYTES) {
      const value = payload.subarray(at, at + MAX_DATA_BYTES);
      this.#waitingBytes += value.length;
      this.send({ $case: 'data', value }, () => this.#sent(value.length));
    }
    this.#sentBytes += bytes;
    return this.#waitingBytes <= MAX_BUFFERED_BYTES;
  }

  end(): void {
    this.#sentEnd = true;
    const listener = this.#listener;
    this.send({ $case: 'end', value: { totalBytes: BigInt(this.#sentBytes) } }, (error) => {
      if (!error) listener?.flushed();
    });
    this.#closeAfterBothEnds();
  }

  reset(reason: ResetReason, detail: string): void {
    this.#listener = undefined;
    this.send({ $case: 'reset', value: { reason: reasonToWire(reason), detail } });
    this.#failure = { code: ABORTED, details: `${reason}: ${detail}` };
    this.close();
  }

  close(): void {
    if (this.#isClosed) return;
    const stream = this.#stream;
    stream.resume();
    if (this.#failure === undefined) stream.end();
    else stream.emit('error', Object.assign(new Error(this.#failure.details), this.#failure));
    const late = setTimeout(() => stream.destroy(), CLOSE_TIMEOUT_MS);
    stream.once('cancelled', () => clearTimeout(late));
    this.#lose('closed locally');
  }

  pause(): void {
    this.#stream.pause();
  }

  resume(): void {
    this.#stream.resume();
  }

  #receive(message: carry.Frame['kind']): void {
    if (this.#isClosed) return;
    const listener = this.#listener;
    if (listener === undefined) {
      if (message !== undefined && message.$case !== 'data' && this.#awaiting !== undefined) this.#awaiting(message);
      else this.reset('protocol-error', `unexpected message: ${message?.$case ?? 'unknown kind'}`);
      return;
    }
    switch (message?.$case) {
      case 'data':
        return this.#data(message.value, listener);
      case 'end':
        return this.#end(Number(message.value.totalBytes));
      case 'reset':
        this.#notifyLost(reasonFromWire(message.value.reason), toPrintableAscii(message.value.detail));
        return this.close();
      default:
        return this.#fail('protocol-error', `unexpected message: ${message?.$case ?? 'unknown kind'}`);
    }
  }

  #data(value: Uint8Array, listener: EndpointListener): void {
    if (value.length === 0 || value.length > MAX_DATA_BYTES || this.#receivedEnd)
      return this.#fail('protocol-error', `unexpected data frame of ${value.length} bytes`);
    this.#receivedBytes += value.length;
    listener.read(Buffer.from(value.buffer, value.byteOffset, value.length));
  }

  #end(totalBytes: number): void {
    if (this.#receivedEnd) return this.#fail('protocol-error', 'duplicate end message');
    if (totalBytes !== this.#receivedBytes)
      return this.#fail('data-loss', `byte count mismatch: ${totalBytes} sent, ${this.#receivedBytes} received`);
    this.#receivedEnd = true;
    const listener = this.#listener;
    this.#closeAfterBothEnds();
    listener?.ended();
  }

  /** Handles the client's half-close as end of stream, because generic clients such as grpcurl send no `end` frame. */
  #ended(): void {
    this.#awaiting?.(undefined);
    setTimeout(() => {
      if (!this.#isClosed && !this.#receivedEnd) this.#end(this.#receivedBytes);
    }, HALF_CLOSE_DELAY_MS);
  }

  #closeAfterBothEnds(): void {
    if (!this.#sentEnd || !this.#receivedEnd) return;
    this.#listener = undefined;
    this.close();
  }

  #sent(bytes: number): void {
    const before = this.#waitingBytes;
    this.#waitingBytes -= bytes;
    if (before > MAX_BUFFERED_BYTES / 2 && this.#waitingBytes <= MAX_BUFFERED_BYTES / 2) this.#listener?.drained();
  }

  #fail(reason: ResetReason, detail: string): void {
    this.#notifyLost(reason, detail);
    this.reset(reason, detail);
  }

  #notifyLost(reason: ResetReason, detail: string): void {
    const listener = this.#listener;
    this.#listener = undefined;
    listener?.lost(reason, detail);
  }

  #lose(detail: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#awaiting?.(undefined);
    this.#notifyLost('tunnel-lost', detail);
    this.onClosed?.();
  }
}
