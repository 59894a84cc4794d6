import type { SecuredConnection, PeerRefusal, StreamPeer, MutualTlsOptions } from '@xylem/connection';
import type { Server } from '@grpc/grpc-js';
import type { CountQuota } from '@xylem/base';
import type { TlsSource } from '@xylem/pki';

export interface SessionLifetimeOptions {
  /** How long a connection may outlive its peer's certificate, if `endsWithCertificate` applies. Default 30 s. */
  readonly graceMs?: number;
  /** Time for handlers to send final messages before a session closes. Counts towards `graceMs`. Default 500 ms. */
  readonly lastWordsMs?: number;
}

/** How a stream ended. Every stream has exactly one such result, which is never thrown. */
export type StreamEnd =
  /** Both directions closed normally. This does not imply that the application protocol completed. */
  | { readonly kind: 'ended' }
  /** The peer or the connection failed the stream. `code` is a gRPC status code. */
  | { readonly kind: 'failed'; readonly code: number; readonly detail: string }
  /** The stream was cancelled locally. */
  | { readonly kind: 'cancelled'; readonly detail: string };

export interface GrpcServerOptions {
  readonly tls: TlsSource;
  /** Bindings created by handleStream, handleDuplex and handleUnary. */
  readonly services: readonly MethodBinding[];
  /** Handles connections to the `listen` port from clients that offer HTTP/1.1, which gRPC clients never do. */
  readonly serveHttp1?: (secured: SecuredConnection) => void;
  /** Whether clients stream payload to this server, which enables a larger flow control window. */
  readonly takesPayload?: boolean;
  /** Maximum message size. Default 128 KiB. */
  readonly maxMessageBytes?: number;
  /** Maximum size of a received message, for methods without a limit of their own. Defaults to `maxMessageBytes`. */
  readonly maxRequestBytes?: number;
  /** Maximum size of a unary response. Defaults to `maxMessageBytes`. */
  readonly maxAnswerBytes?: number;
  /**
   * Maximum bytes that a MessageStream may queue for a peer that is not reading. Above this limit, the stream is
   * cancelled. Default 1 MiB.
   */
  readonly queueLimitBytes?: number;
  /** Deadline for the TLS handshake, and then for the peer's HTTP/2 settings. Default 10_000. */
  readonly handshakeTimeoutMs?: number;
  readonly lifetime?: SessionLifetimeOptions;
  /**
   * Reports whether this peer's connections are closed when its certificate expires. By default, connections stay open
   * until `terminate` is called. Expiry is measured on the monotonic clock, so wall clock changes have no effect.
   */
  readonly endsWithCertificate?: (peer: StreamPeer) => boolean;
  /**
   * Called once per session, after the handshake. Returns undefined to admit the peer, or a rejection reason that is
   * sent to the peer. No handler runs for a rejected peer.
   */
  readonly admit?: (peer: StreamPeer) => PeerRefusal | undefined;
  /**
   * Called for failed handshakes, HTTP/2 session errors, and handler errors other than StatusError. Peers never see the
   * cause.
   */
  readonly onError?: (error: ServerFault) => void;
}

/** A server-side error that is not disclosed to the peer. */
export interface ServerFault {
  readonly kind: 'handler' | 'handshake' | 'session';
  /** Full method name for a handler, otherwise the address of the peer. */
  readonly where: string;
  readonly cause: unknown;
}

/** Server settings that are passed to each method binding. */
export interface HandlerContext {
  readonly maxMessageBytes: number;
  readonly maxRequestBytes: number;
  /** The bytes of unary requests that are still being received, by the peer's identity. */
  readonly arrivingBytes: CountQuota;
  readonly queueLimitBytes: number;
  readonly onFault: (fault: ServerFault) => void;
}

/** A method and its handler, for `GrpcServerOptions.services`. Methods without a binding return UNIMPLEMENTED. */
export interface MethodBinding {
  /** Method path in the form `/package.Service/Method`. */
  readonly path: string;
  /** Registers the handler. Returns false if the method already has one. */
  bind(server: Server, context: HandlerContext): boolean;
  /** Invokes a unary handler directly with an encoded request, for non-gRPC transports. Undefined for streams. */
  readonly call?: (request: Buffer, context: UnaryContext) => Promise<Buffer>;
}

export interface UnaryContext {
  readonly peer: StreamPeer;
  metadata(key: string): string | undefined;
}

/** Options for a channel. `timeoutMs` includes waiting for the server's HTTP/2 settings. */
export interface GrpcChannelOptions extends Omit<MutualTlsOptions, 'signal'> {
  /** Maximum message size, with the same default as on the server. */
  readonly maxMessageBytes?: number;
}

export interface ConnectionLoss {
  /** `closed`: closed locally. `goaway`: the server accepts no new streams. `broken`: the connection was lost. */
  readonly kind: 'closed' | 'goaway' | 'broken';
  readonly detail: string;
}
