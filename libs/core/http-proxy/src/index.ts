/**
 * The HTTP proxy behind web apps and `xylem proxy`. `client/` adapts an HTTP/1.1 or HTTP/2 request to an
 * `HttpExchange`, `upstream/` sends it to a server on a node, and `forwarder.ts` connects the two. Callers
 * authenticate the client, choose the server, and may edit the headers in both directions.
 */
export { Http1Exchange, Http1UpgradeExchange, isUpgradeForwardable } from './client/http1-exchange.ts';
export { Http2Exchange, HTTP2_SERVER_OPTIONS } from './client/http2-exchange.ts';
export { HttpForwarder, authenticatesConnection } from './forwarder.ts';
export { foldHeaderName, headerTokens, headerValues, MAX_HEAD_BYTES, withHeader, withoutHeaders } from './headers.ts';
export type { HeaderField, HeaderList } from './headers.ts';
export { exceedsHeadLimit } from './http2-streams.ts';
export type {
  HttpBody,
  ResponseHead,
  ErrorReply,
  HttpExchange,
  UpstreamRoute,
  UpstreamTls,
  UpstreamTransport,
} from './types.ts';
export { ForwardingError, UpstreamDialError } from './forwarding-error.ts';
export type { ForwardingFailure } from './forwarding-error.ts';
export { joinTunnel, readChunk, writeChunk } from './streams.ts';
