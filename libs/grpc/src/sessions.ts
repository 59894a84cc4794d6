import { constants } from 'node:http2';
import type { ServerHttp2Session } from 'node:http2';
import type { TLSSocket } from 'node:tls';
import { ServerCredentials } from '@grpc/grpc-js';
import type { ConnectionInjector, Server } from '@grpc/grpc-js';
import type { StreamPeer, SessionPeer, Secured } from '@xylem/connection';
import { http2ServerOf } from './grpc-internals.ts';
import type { ServerFault, ServerOptions } from './api.ts';
import { DEFAULTS, WIDE_WINDOW_BYTES } from './options.ts';
import { setSessionPeer } from './server-stream.ts';
import { SessionLife } from './session-life.ts';
import type { EndingSession } from './session-life.ts';

export interface SessionOptions extends Pick<
  ServerOptions,
  'takesPayload' | 'lifetime' | 'endsWithCertificate' | 'admit'
> {
  /** Deadline for the peer's first settings. */
  readonly settingsTimeoutMs: number;
  readonly onFault: (fault: ServerFault) => void;
}

/** In the life of a connection. Clients send them once or twice; each costs the receiver far more than the sender. */
const MAX_SETTINGS = 100;

/**
 * Calls that begin in one turn of the event loop. Fewer can be open, so others among them were reset: some by a peer whose calls ran out of time
 * while this process was held up, thousands by an attacker.
 */
const MAX_BEGUN = 3 * DEFAULTS.maxConcurrentStreams;

/** A peer that floods a connection is turned away for so long, or it would do the same on the next one. */
const FLOODER_MS = 10_000;

/** For a client to read the last answers of a connection. */
const LINGER_MS = 1_000;

/** The HTTP/2 sessions of one server, from their start to their end. */
export class Sessions {
  readonly #open = new Map<ServerHttp2Session, TLSSocket>();
  readonly #lives = new Map<SessionPeer, SessionLife>();
  readonly #options: SessionOptions;
  /** By the name in the certificate. */
  readonly #flooders = new Set<string>();
  readonly #injector: ConnectionInjector;
  #starting: Secured | undefined;

  constructor(server: Server, options: SessionOptions) {
    this.#options = options;
    // grpc-js gets connections that are verified already, hence its insecure credentials.
    this.#injector = server.createConnectionInjector(ServerCredentials.createInsecure());
    http2ServerOf(server).on('session', (session) => this.#starting && this.#prepare(session, this.#starting));
  }

  /** Serves gRPC on a connection whose handshake is done. Node creates and emits its session within this call. */
  accept(secured: Secured): void {
    this.#starting = secured;
    this.#injector.injectConnection(secured.socket);
    this.#starting = undefined;
  }

  #prepare(session: ServerHttp2Session, { socket, peer }: Secured): void {
    const where = peer.address;
    const { settingsTimeoutMs, onFault, lifetime, endsWithCertificate = () => false } = this.#options;
    setSessionPeer(session, peer);
    this.#open.set(session, socket);
    const life = new SessionLife(peer, ending(session, socket), {
      ...lifetime,
      endsWithCertificate: endsWithCertificate(peer),
    });
    this.#lives.set(peer, life);
    // After its last call Node ends its own direction, and would wait for the client's for ever.
    socket.once('finish', () => setTimeout(() => socket.destroy(), LINGER_MS).unref());
    // Settings give windows to streams only; the connection's own is raised by a WINDOW_UPDATE.
    if (this.#options.takesPayload === true) session.setLocalWindowSize(WIDE_WINDOW_BYTES);
    const fail = (detail: string): void => {
      onFault({ kind: 'session', where, cause: new Error(detail) });
      session.destroy();
    };
    const who = peer.uris[0] ?? where;
    const flooded = (detail: string): void => {
      this.#flooders.add(who);
      setTimeout(() => this.#flooders.delete(who), FLOODER_MS).unref();
      fail(detail);
    };
    const silent = setTimeout(fail, settingsTimeoutMs, 'no HTTP/2 settings before the deadline');
    let settings = 0;
    session.on('remoteSettings', () => {
      clearTimeout(silent);
      settings += 1;
      if (settings === MAX_SETTINGS) flooded('the peer floods with SETTINGS frames');
    });
    let begun = 0;
    session.on('stream', () => {
      if (begun === 0) setImmediate(() => (begun = 0));
      begun += 1;
      // nghttp2 counts resets, too, and ends the session some thousands later.
      if (begun > MAX_BEGUN) flooded('the peer begins calls and resets them at once');
    });
    session.once('close', () => {
      clearTimeout(silent);
      this.#open.delete(session);
      this.#lives.delete(peer);
      life.over();
    });
    session.on('error', (cause: NodeJS.ErrnoException) => {
      // A client that hangs up is no fault, in order or not.
      if (cause.code !== 'ECONNRESET') onFault({ kind: 'session', where, cause });
    });
    if (this.#flooders.has(who)) return session.destroy();
    const refusal = this.#options.admit?.(peer);
    if (refusal !== undefined) life.refuse(refusal);
  }

  /** See GrpcServer.cut. */
  cut(matches: (peer: StreamPeer) => boolean, detail: string): number {
    const lives = [...this.#lives].filter(([peer]) => matches(peer));
    for (const [, life] of lives) life.cut(detail);
    return lives.length;
  }

  /** See GrpcServer.retire. */
  retire(matches: (peer: StreamPeer) => boolean, detail: string): void {
    for (const [peer, life] of this.#lives) if (matches(peer)) life.retire(detail);
  }

  /**
   * Lets open streams finish and takes no new ones (GOAWAY), until the limit. Not grpc-js' tryShutdown: on Node 24 it
   * reports the end at once, because Node's own close has marked the sessions closed before grpc-js looks at them.
   */
  async finish(limitMs: number): Promise<void> {
    const closed = [...this.#open.keys()].map(
      (session) => new Promise<void>((resolve) => void session.once('close', () => resolve())),
    );
    for (const session of this.#open.keys()) session.close();
    const limit = Promise.withResolvers<void>();
    const timer = setTimeout(limit.resolve, limitMs);
    await Promise.race([Promise.all(closed), limit.promise]);
    clearTimeout(timer);
    for (const [session, socket] of this.#open) {
      session.destroy();
      // The session would wait until a peer that reads nothing has taken its last bytes.
      socket.destroy();
    }
  }
}

/** GOAWAY carries the reason to our channels; grpc-js does not look at it. */
function ending(session: ServerHttp2Session, socket: TLSSocket): EndingSession {
  return {
    retire(detail) {
      if (session.destroyed) return;
      session.goaway(constants.NGHTTP2_NO_ERROR, 0, Buffer.from(detail));
      session.close();
    },
    destroy: () => socket.destroy(),
  };
}
