import type { IncomingHttpHeaders } from 'node:http';
import type { Duplex } from 'node:stream';
import type { HeaderList } from './headers.ts';

/** A streamed message body. Iterating throws if the body is cut off. */
export interface HttpBody {
  readonly chunks: AsyncIterable<Buffer>;
  /** Returns the trailers, which are known once `chunks` has ended. */
  readonly trailers: () => HeaderList;
}

export interface ResponseHead {
  readonly status: number;
  /** The reason phrase, or undefined for HTTP/2, which has none. */
  readonly reason: string | undefined;
  readonly headers: HeaderList;
}

/** A response that the proxy generates itself. */
export interface ErrorReply {
  readonly status: number;
  readonly text: string;
  /** The media type of `text`. Defaults to plain text. */
  readonly type?: string;
  readonly headers: HeaderList;
}

/** One client request, with the methods that send its response. */
export interface HttpExchange {
  readonly method: string;
  /** The request target, exactly as it was received. */
  readonly target: string;
  /** The request headers. The `:authority` of an HTTP/2 request appears as `Host`. */
  readonly fields: HeaderList;
  /** The same headers by lower-case name. */
  readonly headers: IncomingHttpHeaders;
  readonly body: HttpBody | undefined;
  /** The protocols that the client offers to switch to, if the connection can be switched. */
  readonly upgrade: string | undefined;
  /** Whether this is a gRPC call, which only HTTP/2 can carry. */
  readonly isGrpc: boolean;
  /** Whether the client is a browser that would have limited itself to six connections, had it used HTTP/1.1. */
  readonly isMultiplexingBrowser: boolean;
  /** Identifies the client's connection. */
  readonly connection: object;
  /** Aborted when the client disconnects or cancels before the response is complete. */
  readonly signal: AbortSignal;
  /** Called just before the final response, a 101 response or an error is sent. */
  onResponse?: ((head: Pick<ResponseHead, 'status' | 'headers'>) => void) | undefined;
  /** Sends an interim (1xx) response, if the client can receive one. */
  inform(head: ResponseHead): void;
  /** Sends the final response. Rejects if the body fails; the caller must then call `fail`. */
  respond(head: ResponseHead, body: HttpBody | undefined): Promise<void>;
  /** Sends a 101 response and joins the client's connection to `upstream`. Available only if `upgrade` is set. */
  switchProtocols?(head: ResponseHead, upstream: Duplex): void;
  /**
   * Sends an error. If the response has already begun, aborts the response so that the client does not take it for
   * complete.
   */
  fail(reply: ErrorReply): void;
  /** Discards the rest of the request body, so that a client that is still sending can read the response. */
  discardBody(): void;
}

/** How to secure and verify a connection to an HTTPS server. */
export interface UpstreamTls {
  /** The name to send by SNI. If `trust.kind` is `ca`, the certificate must also be valid for this name. */
  readonly serverName: string;
  readonly trust:
    | {
        readonly kind: 'ca';
        /** CA certificates as PEM, or undefined for Node's default CAs. */
        readonly pem: string | undefined;
      }
    | {
        readonly kind: 'fingerprint';
        /** Receives the certificate's fingerprint as `sha256:<hex>`, and rejects if it is not trusted. */
        readonly verify: (fingerprint: string) => Promise<void>;
      };
}

/** A connection to a server, beneath any TLS. */
export interface UpstreamTransport {
  /** If it is destroyed with a ForwardingError, the client receives that error. */
  readonly stream: Duplex;
  /** Reports whether the connection may stay idle for more than a few seconds. By default it may not. */
  readonly mayStayIdle?: () => boolean;
  /** Reports whether the connection must get no new requests, for example because the server's name has moved. */
  readonly isRetired?: () => boolean;
  /**
   * Aborts with a ForwardingError when the route to the server has been down for some time, although it may recover. The
   * requests that only wait for an answer then fail with that error. `isRetired` must be true from then on.
   */
  readonly outage?: AbortSignal;
  /** Returns the `performance.now()` at which the server accepted the connection, or undefined until it has. */
  readonly connectedAt?: (() => number | undefined) | undefined;
  /** Tells the owner whether the connection is idle. The owner may destroy an idle connection to make room. */
  readonly setIdle?: (isIdle: boolean) => void;
}

/** The server that a request is forwarded to, and how to connect to it on behalf of a user. */
export interface UpstreamRoute {
  /** Only requests with the same key share a connection. The key must include the user and all other route settings. */
  readonly poolKey: string;
  /** Identifies the server, if several pool keys lead to it. */
  readonly serverKey?: string;
  /**
   * Opens a connection. It may resolve before the server accepts, and then report a failure as an UpstreamDialError.
   *
   * @param expectedDials How many more dials will probably follow soon.
   */
  readonly dial: (expectedDials: number) => Promise<UpstreamTransport>;
  /** Called each time that the request is handed to a connection, which another request may have dialled. */
  readonly onSend?: (connection: Pick<UpstreamTransport, 'connectedAt'>) => void;
  readonly tls?: UpstreamTls | undefined;
  /** Whether to use HTTP/2 for all requests. Otherwise only gRPC calls use it. */
  readonly http2?: boolean;
  /** The request target to send. */
  readonly target: string;
  /** Edits the request's headers and trailers, after the hop-by-hop headers were removed. */
  readonly editRequest?: (fields: HeaderList, section: 'headers' | 'trailers') => HeaderList;
  /** Returns the headers with which to send a request once more, in place of this response. Needs a request without a body. */
  readonly editRetry?: (sent: HeaderList, status: number) => HeaderList | undefined;
  /** Returns a replacement for a final response that has a body, or undefined to forward that response as it is. */
  readonly editBody?: (head: ResponseHead, body: HttpBody) => readonly [ResponseHead, HttpBody] | undefined;
  /** Edits the headers and trailers of every response, after the hop-by-hop headers were removed. */
  readonly editResponse?: (
    fields: HeaderList,
    section: 'headers' | 'interim' | 'trailers',
    status: number,
  ) => HeaderList;
}

/** A request as it is sent upstream. It has no hop-by-hop headers. */
export interface UpstreamRequest {
  readonly method: string;
  readonly target: string;
  readonly headers: HeaderList;
  readonly body: HttpBody | undefined;
  readonly upgrade: string | undefined;
  /** Whether the client sent `TE: trailers`. */
  readonly acceptsTrailers: boolean;
  /** Whether the request has no side effects and no body, so that a browser would also send it again. */
  readonly isRepeatable: boolean;
  /** Whether the server authenticates this client's connection instead of its requests. */
  readonly isConnectionBound: boolean;
  readonly isMultiplexingBrowser: boolean;
  readonly signal: AbortSignal;
  /** Receives each 1xx response other than 101. If it throws, the request fails. */
  readonly onInterim: (head: ResponseHead) => void;
}

export interface UpstreamResponse extends ResponseHead {
  readonly body: HttpBody | undefined;
  /** The upstream connection, set after a 101 response. The caller then owns it. */
  readonly tunnel?: Duplex;
  /** Must be called after the response was forwarded or has failed. Resolves when reading of the request body stops. */
  readonly release: () => Promise<void>;
}
