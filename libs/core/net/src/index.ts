/**
 * Network primitives: address parsing, listening, TLS dialling with failover across addresses and through HTTP proxies,
 * the WebSocket transport, a proxy-aware fetch, the PROXY protocol, ClientHello parsing,
 * deadlines and size limits for reads, the reserve of file descriptors, and connection errors that state a cause and a remedy.
 */
export { MAX_CLIENT_HELLO_BYTES, peekClientHello } from './client-hello.ts';
export type { ClientHello } from './client-hello.ts';
export { ConnectError, serverClosedError, toConnectError, connectTimeoutError } from './connect-error.ts';
export type { ConnectReason, ConnectStage } from './connect-error.ts';
export { setSilenceTimer, withDeadline } from './deadline.ts';
export {
  checkDescriptorReserve,
  countOpenDescriptors,
  DESCRIPTOR_REMEDY,
  describeSystemError,
  descriptorLimit,
  explainDescriptorError,
  explainLookupShortage,
  recentSocketRefusal,
  refreshDescriptorLimit,
} from './file-descriptors.ts';
export { HandshakeTimes, isShortPath, planHedge } from './hedge.ts';
export type { HedgePlan } from './hedge.ts';
export { raceConnections } from './race-connections.ts';
export { SilentEndpoints } from './silent-endpoints.ts';
export { readBody } from './read-body.ts';
export {
  isPrivateAddress,
  describeAddressPath,
  formatHostPort,
  parseAddress,
  parseHostPort,
  quoteAddress,
  readHostPort,
} from './host-port.ts';
export type { HostPort } from './host-port.ts';
export { HttpProxy } from './http-proxy.ts';
export { listInterfaceAddresses } from './interface-addresses.ts';
export { canonicalIp, ipFromBytes, ipToBytes, isWildcardHost, localHostFor } from './ip-address.ts';
export { TCP_KEEPALIVE, openTls } from './open-tls.ts';
export type { TlsDialOptions } from './open-tls.ts';
export { peek, readBuffered } from './peek.ts';
export type { PeekLimits, PeekResult, PeekStep } from './peek.ts';
export { installTrustedCas, trustedCas } from './trusted-cas.ts';
export {
  createProxiedFetch,
  describeFetchFailure,
  directFetch,
  isUntrustedCaFailure,
  proxiedFetch,
} from './proxied-fetch.ts';
export type { ProxiedFetchOptions } from './proxied-fetch.ts';
export { formatProxyHeader, MAX_PROXY_HEADER_BYTES, readProxyHeader, startsLikeProxyHeader } from './proxy-header.ts';
export type { ProxiedAddresses, ProxyProtocolVersion } from './proxy-header.ts';
export { proxyUrlForAddress } from './proxy-variables.ts';
export { bindServer, connectionKey, formatLocalAddress, formatRemoteAddress } from './sockets.ts';
export { stopKeepalives } from './stop-keepalives.ts';
export { openWithGreeting } from './open-with-greeting.ts';
export {
  clientTransport,
  setClientTransport,
  TRANSPORT_MODES,
  TransportSelector,
  WebSocketConnectError,
} from './transport-selector.ts';
export type { TransportChoice, TransportMode } from './transport-selector.ts';
export {
  applyWebSocketMask,
  decodeWebSocketHeader,
  encodeWebSocketFrame,
  measureWebSocketHeader,
  WEBSOCKET_OPCODE,
} from './websocket/frames.ts';
export { TLS_RECORD_BYTES, WebSocketStream } from './websocket/stream.ts';
export { acceptWebSocket, UPGRADE_REQUIRED_STATUS, WEBSOCKET_TRANSPORT_PATH } from './websocket/upgrade.ts';
export { Preconnector } from './preconnector.ts';
export { MAX_ROOT_ADDRESSES, ROOT_ADDRESSES_FILE, RootAddresses } from './root-addresses.ts';
export type { DialRedirect } from './transport-selector.ts';
export { HandshakePacer, HandshakeWindow } from './handshake-window.ts';
export { MemberMonitor } from './member-monitor.ts';
