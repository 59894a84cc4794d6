import { TCP_KEEPALIVE } from '@xylem/connection';
import { isIP } from 'node:net';
import { checkServerIdentity, connect, createSecureContext, createServer } from 'node:tls';
import type { ConnectionOptions, SecureContext, SecureContextOptions, Server, TLSSocket, TlsOptions } from 'node:tls';
import type { Socket } from 'node:net';
import { constants } from 'node:crypto';
import type { TlsMaterial } from '@xylem/trust';

/** TLS as all our connections use it: version 1.3, no resumption, HTTP/2 or a lane. */

const HTTP2_PROTOCOL = 'h2';
/** See @xylem/connection. */
export const LANE_PROTOCOL = 'xylem-lane';

/**
 * The first is safe from quantum computers, and every server of ours takes it. By default Node makes a second key, for P-384: that
 * takes longer than the rest of the handshake, and the hello no longer fits into one packet.
 */
const CLIENT_GROUPS = 'X25519MLKEM768:X25519:P-256:P-384';

function contextOf(material: TlsMaterial): SecureContextOptions {
  return {
    ca: material.ca,
    // With the authority's: otherwise OpenSSL looks for it and checks the chain anew in each handshake, a twelfth of its time.
    cert: `${material.cert}\n${material.ca}`,
    key: material.key,
    minVersion: 'TLSv1.3',
    // A resumed session skips the check of the certificate, which may have expired or been replaced since.
    secureOptions: constants.SSL_OP_NO_TICKET,
  };
}

const clientContexts = new WeakMap<TlsMaterial, SecureContext>();

/** Made once: reading the certificates takes as long as half a handshake. */
function clientContextOf(material: TlsMaterial): SecureContext {
  const context =
    clientContexts.get(material) ?? createSecureContext({ ...contextOf(material), ecdhCurve: CLIENT_GROUPS });
  clientContexts.set(material, context);
  return context;
}

export interface TlsServerOptions {
  /** Whether lanes are taken beside HTTP/2. */
  readonly lanes: boolean;
  readonly handshakeTimeoutMs: number;
}

/** A TLS server that is not listening. Nothing is accepted before the client's certificate is verified. */
export function createTlsServer(material: TlsMaterial, options: TlsServerOptions): Server {
  const known = options.lanes ? [HTTP2_PROTOCOL, LANE_PROTOCOL] : [HTTP2_PROTOCOL];
  const tlsOptions: TlsOptions = {
    ...contextOf(material),
    // Not ALPNProtocols: of these every connection keeps a copy, and with it 9 KB of Node's pool of buffers.
    ALPNCallback: ({ protocols }) => known.find((protocol) => protocols.includes(protocol)),
    handshakeTimeout: options.handshakeTimeoutMs,
    requestCert: true,
    noDelay: true,
    ...TCP_KEEPALIVE,
  };
  return createServer(tlsOptions);
}

/** New connections use the new certificate and trust; open ones go on. */
export function renewTlsServer(server: Server, material: TlsMaterial): void {
  server.setSecureContext(contextOf(material));
}

/** Starts TLS on a connected socket; the caller listens for 'secureConnect', 'error' and 'close'. */
export function startTls(
  socket: Socket,
  material: TlsMaterial,
  serverName: string,
  protocol = HTTP2_PROTOCOL,
): TLSSocket {
  const options: ConnectionOptions = {
    secureContext: clientContextOf(material),
    socket,
    ALPNProtocols: [protocol],
    // SNI carries names only (RFC 6066 section 3); the certificate is checked against an IP address all the same.
    servername: isIP(serverName) === 0 ? serverName : '',
    checkServerIdentity: (_host, certificate) => checkServerIdentity(serverName, certificate),
  };
  return connect(options);
}
