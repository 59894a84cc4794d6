import { isIP } from 'node:net';
import type { Duplex } from 'node:stream';
import { checkServerIdentity, connect } from 'node:tls';
import type { TLSSocket } from 'node:tls';
import { quote } from '@xylem/base';
import { installTrustedCas } from '@xylem/net';
import { ForwardingError, UpstreamDialError } from '../forwarding-error.ts';
import { firstEvent, ignoreError } from '../streams.ts';
import type { UpstreamRoute, UpstreamTls, UpstreamTransport } from '../types.ts';

/** Timeout for a TLS or HTTP/2 handshake. Embedded devices such as server management cards can take several seconds. */
export const UPSTREAM_HANDSHAKE_MS = 15_000;
/** Time allowed for the server to close its side of a connection. */
const CLOSE_MS = 2_000;
/** OpenSSL's errors for data that is not TLS. */
const NOT_TLS = /WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG|UNKNOWN_PROTOCOL|RECORD_LAYER_FAILURE/;
/** The alerts with which a server rejects a client that has no certificate. */
const CLIENT_REJECTED = /ALERT_(?:CERTIFICATE_REQUIRED|BAD_CERTIFICATE|HANDSHAKE_FAILURE)/;

type TlsError = Error & { readonly code?: string; readonly reason?: string };

export interface UpstreamConnection {
  /** The stream that carries HTTP. */
  readonly stream: Duplex;
  readonly transport: UpstreamTransport;
}

/** Dials the server and, for HTTPS, verifies its certificate before any request is sent. */
export async function connectUpstream(
  { dial, tls }: UpstreamRoute,
  protocol: 'http/1.1' | 'h2',
  expectedDials = 0,
): Promise<UpstreamConnection> {
  const transport = await dial(expectedDials);
  const stream = transport.stream.on('error', ignoreError);
  if (tls === undefined) return { stream, transport };
  try {
    const socket = await handshake(stream, tls, protocol);
    // Node only emits an error of the transport. Destroying the socket with it keeps the cause in `errored`.
    socket.on('error', (error: Error) => socket.destroy(error));
    await verifyCertificate(socket, tls);
    if (protocol === 'h2' && socket.alpnProtocol !== 'h2') throw protocolMismatch(protocol);
    return { stream: socket, transport };
  } catch (error) {
    stream.destroy();
    throw stream.errored instanceof UpstreamDialError ? stream.errored : error;
  }
}

/** Closes a connection without a reset, which would also close the lane that carries it. */
export function closeGracefully({ stream, transport }: UpstreamConnection): void {
  if (stream.destroyed) return;
  const timer = setTimeout(() => stream.destroy(), CLOSE_MS).unref();
  stream.once('close', () => clearTimeout(timer)).resume();
  // Like browsers, send no TLS close_notify. Node would destroy the transport as soon as the server answers it.
  transport.stream.end();
}

async function handshake(stream: Duplex, { serverName, trust }: UpstreamTls, protocol: string): Promise<TLSSocket> {
  if (trust.kind === 'ca' && trust.pem === undefined) installTrustedCas();
  const socket = connect({
    socket: stream,
    ...(isIP(serverName) === 0 ? { servername: serverName } : {}),
    ...(trust.kind === 'ca' && trust.pem !== undefined ? { ca: trust.pem, allowPartialTrustChain: true } : {}),
    ALPNProtocols: [protocol],
    // `verifyCertificate` checks the chain and the host name instead, so that it can report each failure separately.
    rejectUnauthorized: false,
    checkServerIdentity: () => undefined,
  });
  let failure: TlsError | undefined;
  const state = { isSecure: false, isLate: false };
  socket.on('error', (error: Error) => (failure ??= error)).once('secureConnect', () => (state.isSecure = true));
  const timer = setTimeout(() => {
    state.isLate = true;
    socket.destroy();
  }, UPSTREAM_HANDSHAKE_MS);
  await firstEvent(socket, 'secureConnect', 'error', 'close');
  clearTimeout(timer);
  if (state.isSecure) return socket;
  socket.destroy();
  if (state.isLate) {
    const message = `the server did not complete the TLS handshake within ${UPSTREAM_HANDSHAKE_MS / 1_000} s`;
    throw new ForwardingError('handshake-timeout', message);
  }
  const { code = '', reason = 'the server closed the connection' } = failure ?? {};
  if (NOT_TLS.test(code)) throw new ForwardingError('tls-unsupported', 'the server does not speak TLS on this port');
  if (code.includes('NO_APPLICATION_PROTOCOL')) throw protocolMismatch(protocol);
  throw handshakeFailed(reason);
}

/**
 * Returns why a connection failed, if the cause is known. That can be a late rejection of the handshake: in TLS 1.3, the
 * client's handshake completes before the server can reject the client (RFC 8446, 4.4.2.4).
 */
export function findConnectionFailure({ errored }: Duplex): ForwardingError | undefined {
  if (errored instanceof ForwardingError) return errored;
  const error: TlsError | null = errored;
  if (error === null || !CLIENT_REJECTED.test(error.code ?? '')) return undefined;
  return handshakeFailed(error.reason ?? error.message);
}

function handshakeFailed(reason: string): ForwardingError {
  return new ForwardingError('tls-handshake', `the TLS handshake with the server failed: ${reason}`);
}

async function verifyCertificate(socket: TLSSocket, { serverName, trust }: UpstreamTls): Promise<void> {
  const certificate = socket.getPeerCertificate();
  if (!Object.hasOwn(certificate, 'fingerprint256'))
    throw new ForwardingError('tls-handshake', 'the server presented no certificate');
  const fingerprint = `sha256:${certificate.fingerprint256.replaceAll(':', '').toLowerCase()}`;
  if (trust.kind === 'fingerprint') return trust.verify(fingerprint);
  if (!socket.authorized) {
    const code = String(socket.authorizationError);
    if (code === 'CERT_HAS_EXPIRED' || code === 'CERT_NOT_YET_VALID') {
      const period = `${certificate.valid_from} to ${certificate.valid_to}`;
      const message = `the server's certificate (valid from ${period}) or its CA has expired or is not valid yet`;
      throw new ForwardingError('certificate-expired', message);
    }
    const message = `the server's certificate ${fingerprint} is not signed by a trusted CA (${code})`;
    throw new ForwardingError('certificate-untrusted', message);
  }
  if (checkServerIdentity(serverName, certificate) !== undefined) {
    const names = quote(certificate.subjectaltname ?? String(certificate.subject.CN));
    throw new ForwardingError('certificate-name', `the server's certificate is for ${names}, not for ${serverName}`);
  }
}

function protocolMismatch(offered: string): ForwardingError {
  return offered === 'h2'
    ? new ForwardingError('http2-unsupported', 'the server does not offer HTTP/2 in its TLS handshake')
    : new ForwardingError('http2-required', 'the server does not offer HTTP/1.1 in its TLS handshake');
}
