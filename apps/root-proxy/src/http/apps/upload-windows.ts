/**
 * Sizes the HTTP/2 flow control windows for uploads. An upload moves at most one window per round trip, but a stalled
 * upload holds a whole window in memory. Node can only set one size for all streams of a session, so a session gets
 * large windows only while it has few uploads and memory is free.
 */
import type { Http2Session, Http2Stream } from 'node:http2';
import { MemoryCharge, availableMemoryBytes } from '@xylem/connection';
import { HTTP2_SERVER_OPTIONS } from '@xylem/http-proxy';
import type { ErrorReply, Http2Exchange } from '@xylem/http-proxy';

const DEFAULT_WINDOW_BYTES = HTTP2_SERVER_OPTIONS.settings.initialWindowSize;
const MIN_WINDOW_BYTES = 65_536;
export const MAX_WINDOW_BYTES = 8 * 1_048_576;
/** The share of this process's memory that unread request bodies may use. */
const MEMORY_SHARE = 1 / 8;
/** Estimated size of a request without its body. */
const REQUEST_BYTES = 16_384;
const CHECK_MS = 25;
/** A session keeps its window for this long after its last upload, because a file is often sent in many parts. */
const LINGER_MS = 2_000;

const OVERLOADED: ErrorReply = {
  status: 503,
  text: 'The server has no memory for more uploads that apps are slow to read. Send fewer at a time.\n',
  headers: [['Xylem-Outcome', 'overloaded']],
};

interface Upload {
  readonly stream: Pick<Http2Stream, 'readableLength' | 'once'>;
  readonly exchange: Pick<Http2Exchange, 'owner' | 'refuse'>;
}

interface SessionState {
  readonly uploads: Set<Upload>;
  readonly firstByte: number;
  windowBytes: number;
  activeAt: number;
}

export class UploadWindows {
  readonly #sessions = new Map<Http2Session, SessionState>();
  readonly #memory = new MemoryCharge();
  readonly #limitBytes: () => number;
  #checking: NodeJS.Timeout | undefined;

  constructor(limitBytes = (): number => MEMORY_SHARE * availableMemoryBytes()) {
    this.#limitBytes = limitBytes;
  }

  add(session: Http2Session, upload: Upload): void {
    const state = this.#sessions.get(session) ?? {
      uploads: new Set(),
      firstByte: session.socket.bytesRead,
      windowBytes: DEFAULT_WINDOW_BYTES,
      activeAt: performance.now(),
    };
    this.#sessions.set(session, state);
    state.uploads.add(upload);
    upload.stream.once('end', () => state.uploads.delete(upload)).once('close', () => state.uploads.delete(upload));
    this.#checking ??= setInterval(() => this.#check(), CHECK_MS).unref();
  }

  #check(): void {
    const uploads = [...this.#sessions.values()].flatMap((state) => [...state.uploads]);
    const limitBytes = this.#limitBytes();
    const usedBytes = this.#shed(uploads, limitBytes);
    this.#memory.set(usedBytes);
    const freeBytes = (limitBytes - usedBytes) / this.#sessions.size;
    for (const [session, state] of this.#sessions) {
      if (state.uploads.size > 0) state.activeAt = performance.now();
      if (session.destroyed || performance.now() - state.activeAt >= LINGER_MS) {
        if (setWindow(session, state, DEFAULT_WINDOW_BYTES)) this.#sessions.delete(session);
      } else if (state.uploads.size > 0 && session.socket.bytesRead - state.firstByte >= MIN_WINDOW_BYTES) {
        setWindow(session, state, chooseWindow(state.windowBytes, freeBytes / state.uploads.size));
      }
    }
    if (this.#sessions.size > 0) return;
    this.#memory.set(0);
    clearInterval(this.#checking);
    this.#checking = undefined;
  }

  /** Fails the largest uploads of whoever holds the most, until the rest fit. Returns the size of the rest. */
  #shed(uploads: readonly Upload[], limitBytes: number): number {
    let usedBytes = sizeOf(uploads);
    if (usedBytes <= limitBytes) return usedBytes;
    const sorted = uploads.toSorted((a, b) => a.stream.readableLength - b.stream.readableLength);
    const groups = Map.groupBy(sorted, ({ exchange }) => exchange.owner);
    const owners = [...groups.values()].map((own) => ({ own, bytes: sizeOf(own) }));
    while (usedBytes > limitBytes) {
      const largest = owners.reduce((a, b) => (b.bytes > a.bytes ? b : a));
      const upload = largest.own.pop();
      if (upload === undefined) break;
      largest.bytes -= sizeOf([upload]);
      usedBytes -= sizeOf([upload]);
      upload.exchange.refuse(OVERLOADED);
    }
    return usedBytes;
  }
}

/**
 * Returns a window for which half of an upload's free memory is enough. A window shrinks only once it no longer fits,
 * because every change applies to the uploads that are in progress.
 */
function chooseWindow(currentBytes: number, freeBytes: number): number {
  const fitting = Math.min(MAX_WINDOW_BYTES, 2 ** Math.floor(Math.log2(Math.max(MIN_WINDOW_BYTES, freeBytes / 2))));
  return currentBytes > freeBytes ? fitting : Math.max(currentBytes, fitting);
}

/** Returns false if the change has to wait until the client has acknowledged the previous one. */
function setWindow(session: Http2Session, state: SessionState, bytes: number): boolean {
  if (session.destroyed || bytes === state.windowBytes) return true;
  if (session.pendingSettingsAck) return false;
  state.windowBytes = bytes;
  session.settings({ initialWindowSize: bytes });
  return true;
}

function sizeOf(uploads: readonly Upload[]): number {
  return uploads.reduce((total, { stream }) => total + REQUEST_BYTES + stream.readableLength, 0);
}
