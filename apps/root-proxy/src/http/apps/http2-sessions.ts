import { performServerHandshake } from 'node:http2';
import type { IncomingHttpHeaders, ServerHttp2Session, ServerHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import { RateQuota } from '@xylem/base';
import { exceedsHeadLimit, Http2Exchange, HTTP2_SERVER_OPTIONS, MAX_HEAD_BYTES } from '@xylem/http-proxy';
import type { HttpExchange } from '@xylem/http-proxy';
import { SESSION_WINDOW_BYTES } from './stream-window.ts';
import { UploadWindows } from './upload-windows.ts';

/** How long a session without requests stays open. */
const IDLE_MS = 180_000;
/** Time allowed for the client to close the connection after GOAWAY. */
const CLOSE_MS = 5_000;
/**
 * A session that cancels more requests than this gets GOAWAY. Its other requests finish, and further ones need a new
 * connection, so the limit on handshakes bounds a reset flood.
 */
const CANCELLATIONS = { burst: 1_000, perSecond: 33 } as const;
const HEAD_TOO_LONG = { status: 431, text: `The request head is longer than ${MAX_HEAD_BYTES} bytes.\n`, headers: [] };

/** Manages the HTTP/2 connections that browsers and gRPC clients open to reach web apps. */
export class AppHttp2Sessions {
  readonly #sessions = new Set<ServerHttp2Session>();
  readonly #uploads = new UploadWindows();

  /** Takes ownership of a connection whose client speaks HTTP/2, and calls `serve` for each request. */
  accept(socket: Socket, serve: (exchange: HttpExchange, session: ServerHttp2Session) => void): void {
    // Node counts unread data too, and stops reading the whole connection at its limit. Uploads that wait for their turn
    // would then block those that are being forwarded, so the limit is above what UploadWindows allows.
    const maxSessionMemory = HTTP2_SERVER_OPTIONS.maxSessionMemory + Math.ceil(this.#uploads.limitBytes() / 1e6);
    const session = performServerHandshake(socket, { ...HTTP2_SERVER_OPTIONS, maxSessionMemory });
    this.#sessions.add(session);
    const cancellations = new RateQuota(CANCELLATIONS, 1);
    const onCancelled = (): void => {
      if (cancellations.take('', performance.now()).kind === 'refused') session.close();
    };
    let requests = 0;
    const idle = setTimeout(() => {
      if (requests > 0) return;
      session.close();
      setTimeout(() => socket.destroy(), CLOSE_MS).unref();
    }, IDLE_MS).unref();
    session.on('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders, _flags, raw: string[]) => {
      requests += 1;
      stream.once('close', () => {
        requests -= 1;
        idle.refresh();
      });
      const exchange = new Http2Exchange(stream, headers, raw);
      exchange.signal.addEventListener('abort', onCancelled);
      if (exceedsHeadLimit(raw)) return exchange.refuse(HEAD_TOO_LONG);
      this.#uploads.add(session, { stream, exchange });
      serve(exchange, session);
    });
    session.once('connect', () => session.destroyed || session.setLocalWindowSize(SESSION_WINDOW_BYTES));
    session.on('error', () => socket.destroy());
    session.once('close', () => {
      clearTimeout(idle);
      this.#sessions.delete(session);
    });
    // The listener allows half-open connections, which HTTP/2 does not use.
    socket.once('end', () => socket.destroy());
  }

  /** Sends GOAWAY, so that clients make new requests through another root proxy. Requests in progress continue. */
  close(): void {
    for (const session of this.#sessions) session.close();
  }
}
