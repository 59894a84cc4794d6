/**
 * Sizes the HTTP/2 flow control windows for uploads. An upload moves at most one window per round trip, but a stalled
 * upload holds a whole window in memory. Node can only set one size for all streams of a session, so a session gets
 * large windows only while it has few uploads and memory is free. If requests still exceed their share of memory,
 * some of them fail.
 */
import type { Http2Session, Http2Stream } from 'node:http2';
import { MemoryCharge, availableMemoryBytes } from '@xylem/connection';
import type { ErrorReply, Http2Exchange } from '@xylem/http-proxy';
import { MIN_WINDOW_BYTES, StreamWindow } from './stream-window.ts';

/** The share of this process's memory that requests may use, with their unread and unsent data. */
const MEMORY_SHARE = 1 / 8;
/** Estimated size of a request without its headers and bodies. */
const REQUEST_BYTES = 16_384;
const FIELD_BYTES = 256;
/** The chunks of a body that are between its stream and its lane. */
const FORWARDING_BYTES = 262_144;
/** Unread data consists of slices, which keep the whole of each read in memory. */
const RESIDENT_FACTOR = 2;
const CHECK_MS = 250;
/** The time until the next check after an upload has begun, and while the windows promise more memory than is free. */
const URGENT_CHECK_MS = 25;

const OVERLOADED: ErrorReply = {
  status: 503,
  text: 'The server has no memory for more unfinished requests. Send fewer at a time.\n',
  headers: [['Xylem-Outcome', 'overloaded']],
};

interface Request {
  readonly stream: Pick<
    Http2Stream,
    'readableLength' | 'readableDidRead' | 'readableEnded' | 'writableLength' | 'once'
  >;
  readonly exchange: Pick<Http2Exchange, 'owner' | 'refuse' | 'fields' | 'headers' | 'body'>;
}

interface HeldRequest extends Request {
  readonly headBytes: number;
  readonly session: Http2Session;
}

export class UploadWindows {
  /** The memory that the requests of all sessions may hold. */
  readonly limitBytes: () => number;
  readonly #requests = new Set<HeldRequest>();
  readonly #windows = new WeakMap<Http2Session, StreamWindow>();
  readonly #memory = new MemoryCharge();
  /** The size that the requests added since the last check can reach. */
  #uncheckedBytes = 0;
  #nextCheck: { readonly delayMs: number; readonly timer: NodeJS.Timeout } | undefined;

  constructor(limitBytes = (): number => MEMORY_SHARE * availableMemoryBytes()) {
    this.limitBytes = limitBytes;
  }

  add(session: Http2Session, { stream, exchange }: Request): void {
    const headBytes = exchange.fields.reduce((sum, [name, value]) => sum + FIELD_BYTES + name.length + value.length, 0);
    const request = { stream, exchange, session, headBytes };
    this.#requests.add(request);
    stream.once('close', () => this.#requests.delete(request));
    this.#uncheckedBytes += sizeOf([request]) + (isUpload(request) ? this.#windowOf(session).bytes : 0);
    // Thousands of requests can arrive before any timer runs. More may follow, so no window grows yet.
    if (this.#uncheckedBytes > this.limitBytes() / 4) this.#check(false);
    else this.#schedule(isUpload(request) ? URGENT_CHECK_MS : CHECK_MS);
  }

  #windowOf(session: Http2Session): StreamWindow {
    return this.#windows.getOrInsertComputed(session, () => new StreamWindow(session));
  }

  #schedule(delayMs: number): void {
    if (this.#nextCheck !== undefined && this.#nextCheck.delayMs <= delayMs) return;
    clearTimeout(this.#nextCheck?.timer);
    this.#nextCheck = { delayMs, timer: setTimeout(() => this.#check(true), delayMs).unref() };
  }

  #check(mayGrow: boolean): void {
    clearTimeout(this.#nextCheck?.timer);
    this.#nextCheck = undefined;
    const limitBytes = this.limitBytes();
    const usedBytes = this.#shed(limitBytes);
    this.#uncheckedBytes = 0;
    const forwarding = [...this.#requests].filter(
      ({ stream }) => stream.writableLength > 0 || (stream.readableDidRead && !stream.readableEnded),
    );
    this.#memory.set(RESIDENT_FACTOR * usedBytes + FORWARDING_BYTES * forwarding.length);
    const sessions = Map.groupBy([...this.#requests].filter(isUpload), ({ session }) => session);
    for (const [session, uploads] of sessions) {
      const isSmall = uploads.every(({ exchange }) => Number(exchange.headers['content-length']) < MIN_WINDOW_BYTES);
      const freeBytes = (limitBytes - usedBytes) / sessions.size / uploads.length;
      if (!this.#windowOf(session).fit(freeBytes, mayGrow && !isSmall) || !mayGrow) this.#schedule(URGENT_CHECK_MS);
    }
    if (this.#requests.size > 0) this.#schedule(CHECK_MS);
  }

  /** Fails the largest requests of whoever holds the most, until the rest fit. Returns the size of the rest. */
  #shed(limitBytes: number): number {
    const requests = [...this.#requests];
    let usedBytes = sizeOf(requests);
    if (usedBytes <= limitBytes) return usedBytes;
    const groups = Map.groupBy(requests, ({ exchange }) => exchange.owner);
    const owners = [...groups].map(([owner, own]) => ({
      // Any user's request starts without an owner, and its size does not distinguish it from those of a flood.
      own: owner === undefined ? interleaveSessions(own) : own.sort((a, b) => sizeOf([a]) - sizeOf([b])),
      bytes: sizeOf(own),
    }));
    while (usedBytes > limitBytes) {
      const largest = owners.reduce((a, b) => (b.bytes > a.bytes ? b : a));
      const request = largest.own.pop();
      if (request === undefined) break;
      largest.bytes -= sizeOf([request]);
      usedBytes -= sizeOf([request]);
      this.#requests.delete(request);
      request.exchange.refuse(OVERLOADED);
    }
    return usedBytes;
  }
}

function isUpload({ stream, exchange }: Request): boolean {
  return exchange.body !== undefined && !stream.readableEnded;
}

/** Returns the first request of each session, then the second of each, and so on. */
function interleaveSessions(requests: readonly HeldRequest[]): HeldRequest[] {
  return [...Map.groupBy(requests, ({ session }) => session).values()]
    .flatMap((own) => [...own.entries()])
    .sort(([a], [b]) => a - b)
    .map(([, request]) => request);
}

function sizeOf(requests: readonly HeldRequest[]): number {
  return requests.reduce(
    (total, { stream, headBytes }) => total + REQUEST_BYTES + headBytes + stream.readableLength + stream.writableLength,
    0,
  );
}
