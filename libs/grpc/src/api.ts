import type { StreamPeer, MutualTlsWay } from '@xylem/connection';
import type { Server } from '@grpc/grpc-js';
import type { TlsSource } from '@xylem/trust/pki';

export interface LifetimeOptions {
  /** How long a connection that ends with its peer's certificate may outlive it. Default 30_000. */
  readonly graceMs?: number;
  /** Between telling the handlers of the end and the end. Part of the grace after an expiry. Default 500. */
  readonly lastWordsMs?: number;
}

/** How a stream ended; exactly one per stream, never thrown. */
export type StreamEnd =
  /** Both directions were ended on purpose. Says nothing about the protocol on top: only its own closing message does. */
  | { readonly kind: 'ended' }
  /** The other side, or the connection, failed it. `code` is a gRPC status code. */
  | { readonly kind: 'failed'; readonly code: number; readonly detail: string }
  /** We cancelled it. */
  | { readonly kind: 'cancelled'; readonly detail: string };

export interface ServerOptions {
  readonly tls: TlsSource;
  /** Made by handleStream, handleDuplex and handleUnary. */
  readonly services: readonly MethodBinding[];
  /** Clients send payload by a method, and get a wide window for it. */
  readonly takesPayload?: boolean;
  /** Greatest message. Default 128 KiB. */
  readonly maxMessageBytes?: number;
  /** Greatest answer of a unary method. Default: `maxMessageBytes`. */
  readonly maxAnswerBytes?: number;
  /** Bytes one MessageStream may have queued for a peer that does not read, before it is cancelled. Default 1 MiB. */
  readonly queueLimitBytes?: number;
  /** Deadline for the TLS handshake, and then for the peer's HTTP/2 settings. Default 10_000. */
  readonly handshakeTimeoutMs?: number;
  readonly lifetime?: LifetimeOptions;
  /**
   * Whether connections of this peer end with the certificate that they began with. Others outlive it: a peer that may come no more is
   * cut. Time is counted on the monotonic clock from the handshake, so that setting the wall clock ends nothing. Default: none do.
   */
  readonly endsWithCertificate?: (peer: StreamPeer) => boolean;
  /**
   * Asked once per session, when its handshakes are done: one line that the peer may see says why it is not let in, and
   * no handler is ever called for it.
   */
  readonly admit?: (peer: StreamPeer) => string | undefined;
  /** Told of what a handler threw that is not a StatusError, and of refused handshakes. Peers never see the cause. */
  readonly onError?: (error: ServerFault) => void;
}

/** Something that went wrong on a server and is hidden from the peer. */
export interface ServerFault {
  readonly kind: 'handler' | 'handshake' | 'session';
  /** Full method name for a handler, otherwise the address of the peer. */
  readonly where: string;
  readonly cause: unknown;
}

/** What the server gives to its handlers' bindings. */
export interface HandlerContext {
  readonly maxMessageBytes: number;
  readonly queueLimitBytes: number;
  readonly onFault: (fault: ServerFault) => void;
}

/** One method with its handler, for ServerOptions.services. Methods without a binding answer UNIMPLEMENTED. */
export interface MethodBinding {
  /** `/package.Service/Method` */
  readonly path: string;
  /** False when the method has a handler already. */
  bind(server: Server, context: HandlerContext): boolean;
  /** Answers a unary call that came by another way than gRPC: encoded messages. Rejects with what the handler threw. undefined for streams. */
  readonly call?: (request: Buffer, context: UnaryContext) => Promise<Buffer>;
}

/** What the handler of a unary method hears besides the request. */
export interface UnaryContext {
  readonly peer: StreamPeer;
  metadata(key: string): string | undefined;
}

/** `timeoutMs` covers the server's HTTP/2 settings, too. */
export interface ChannelOptions extends Omit<MutualTlsWay, 'signal'> {
  /** As in ServerOptions. */
  readonly maxMessageBytes?: number;
}

/** How a channel's connection went. */
export interface ConnectionLoss {
  /** closed: by us. goaway: the server lets open streams finish but takes no new ones. broken: the connection is gone. */
  readonly kind: 'closed' | 'goaway' | 'broken';
  readonly detail: string;
}
