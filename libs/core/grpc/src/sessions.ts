import { constants } from 'node:http2';
import type { ServerHttp2Session } from 'node:http2';
import type { TLSSocket } from 'node:tls';
import { withDeadline } from '@xylem/net';
import { ServerCredentials } from '@grpc/grpc-js';
import type { ConnectionInjector, Server } from '@grpc/grpc-js';
import type { StreamPeer, SessionPeer, SecuredConnection } from '@xylem/connection';
import { getHttp2Server } from './grpc-internals.ts';
import type { ServerFault, GrpcServerOptions } from './types.ts';
import { DEFAULTS, WIDE_WINDOW_BYTES } from './options.ts';
import { setSessionPeer } from './server-stream.ts';
import { SessionLifetime } from './session-lifetime.ts';
import type { ClosableSession } from './session-lifetime.ts';

export interface Http2SessionOptions extends Pick<
  GrpcServerOptions,
  'takesPayload' | 'lifetime' | 'endsWithCertificate' | 'admit'
> {
  /** Deadline for the peer's first settings. */
  readonly settingsTimeoutMs: number;
  readonly onFault: (fault: ServerFault) => void;
}

/** Maximum SETTINGS frames per connection. Clients send one or two, and each is expensive for the receiver. */
const MAX_SETTINGS = 100;

/**
 * Maximum number of calls started in one event loop tick. A peer can exceed the concurrency limit only by resetting
 * streams. A few resets are normal when calls timed out while this process was stalled, whereas a rapid reset attack
 * causes thousands.
 */
const MAX_CALLS_PER_TICK = 3 * DEFAULTS.maxConcurrentStreams;

/** How long a peer that flooded a connection is blocked, so that it cannot simply reconnect and continue. */
const FLOOD_BLOCK_MS = 10_000;

/** Time allowed for a client to read the final responses on a connection. */
const LINGER_MS = 1_000;

/** Tracks the HTTP/2 sessions of a server and enforces their limits and lifetimes. */
export class Http2Sessions {
  readonly #open = new Map<ServerHttp2Session, TLSSocket>();
  readonly #lifetimes = new Map<SessionPeer, SessionLifetime>();
  readonly #options: Http2SessionOptions;
  /** Temporarily blocked peers, by certificate identity. */
  readonly #flooders = new Set<string>();
  readonly #injector: ConnectionInjector;
  #starting: SecuredConnection | undefined;

  constructor(server: Server, options: Http2SessionOptions) {
    this.#options = options;
    // grpc-js uses insecure credentials because it receives connections that have already completed mutual TLS.
    this.#injector = server.createConnectionInjector(ServerCredentials.createInsecure());
    getHttp2Server(server).on('session', (session) => this.#starting && this.#prepare(session, this.#starting));
  }

  /** Serves gRPC on a connection whose handshake is done. Node creates and emits its session within this call. */
  accept(secured: SecuredConnection): void {
    this.#starting = secured;
    this.#injector.injectConnection(secured.socket);
    this.#starting = undefined;
  }

  #prepare(session: ServerHttp2Session, { socket, peer }: SecuredConnection): void {
    const where = peer.address;
    const { settingsTimeoutMs, onFault, lifetime, endsWithCertificate = () => false } = this.#options;
    setSessionPeer(session, peer);
    this.#open.set(session, socket);
    const life = new SessionLifetime(peer, ending(session, socket), {
      ...lifetime,
      endsWithCertificate: endsWithCertificate(peer),
    });
    this.#lifetimes.set(peer, life);
    // After the last call, Node half-closes and would wait forever for the client to close.
    socket.once('finish', () => setTimeout(() => socket.destroy(), LINGER_MS).unref());
    // SETTINGS affects only stream windows; the connection window needs a WINDOW_UPDATE.
    if (this.#options.takesPayload === true) session.setLocalWindowSize(WIDE_WINDOW_BYTES);
    const fail = (detail: string): void => {
      onFault({ kind: 'session', where, cause: new Error(detail) });
      session.destroy();
    };
    const who = peer.uris[0] ?? where;
    const flooded = (detail: string): void => {
      this.#flooders.add(who);
      setTimeout(() => this.#flooders.delete(who), FLOOD_BLOCK_MS).unref();
      fail(detail);
    };
    const silent = setTimeout(fail, settingsTimeoutMs, 'timed out waiting for HTTP/2 settings');
    let settings = 0;
    session.on('remoteSettings', () => {
      clearTimeout(silent);
      settings += 1;
      if (settings === MAX_SETTINGS) flooded('the peer sent too many SETTINGS frames');
    });
    let begun = 0;
    session.on('stream', () => {
      if (begun === 0) setImmediate(() => (begun = 0));
      begun += 1;
      // nghttp2 also counts resets, but closes the session only after thousands more.
      if (begun > MAX_CALLS_PER_TICK) flooded('the peer opened and reset too many streams');
    });
    session.once('close', () => {
      clearTimeout(silent);
      this.#open.delete(session);
      this.#lifetimes.delete(peer);
      life.over();
    });
    session.on('error', (cause: NodeJS.ErrnoException) => {
      // A client disconnect, clean or not, is not a server error.
      if (cause.code !== 'ECONNRESET') onFault({ kind: 'session', where, cause });
    });
    if (this.#flooders.has(who)) return session.destroy();
    const refusal = this.#options.admit?.(peer);
    if (refusal !== undefined) life.refuse(refusal);
  }

  /** See GrpcServer.terminate. */
  terminate(matches: (peer: StreamPeer) => boolean, detail: string): number {
    const lives = [...this.#lifetimes].filter(([peer]) => matches(peer));
    for (const [, life] of lives) life.cut(detail);
    return lives.length;
  }

  /** See GrpcServer.retire. */
  retire(matches: (peer: StreamPeer) => boolean, detail: string): void {
    for (const [peer, life] of this.#lifetimes) if (matches(peer)) life.retire(detail);
  }

  /**
   * Sends GOAWAY and waits up to `limitMs` for open streams to finish. grpc-js's tryShutdown is not used: it returns
   * immediately, because Node has marked the sessions as closed before grpc-js checks them.
   */
  async finish(limitMs: number): Promise<void> {
    const closed = [...this.#open.keys()].map(
      (session) => new Promise<void>((resolve) => void session.once('close', () => resolve())),
    );
    for (const session of this.#open.keys()) session.close();
    await withDeadline(Promise.all(closed), limitMs);
    for (const [session, socket] of this.#open) {
      session.destroy();
      // Destroying only the session would wait for the peer to read the remaining data.
      socket.destroy();
    }
  }
}

/** Returns the shutdown operations of a session. GOAWAY carries the reason, which GrpcChannel reads. */
function ending(session: ServerHttp2Session, socket: TLSSocket): ClosableSession {
  return {
    retire(detail) {
      if (session.destroyed) return;
      session.goaway(constants.NGHTTP2_NO_ERROR, 0, Buffer.from(detail));
      session.close();
    },
    destroy: () => socket.destroy(),
  };
}
