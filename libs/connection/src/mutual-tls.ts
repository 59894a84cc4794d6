import { constants } from 'node:crypto';
import { isIP } from 'node:net';
import type { Socket } from 'node:net';
import { checkServerIdentity, connect, createSecureContext, createServer } from 'node:tls';
import type { SecureContext, SecureContextOptions, Server, TLSSocket } from 'node:tls';
import { connectionKey, farAddressOf, openTls } from '@xylem/net';
import type { TlsWay } from '@xylem/net';
import type { TlsMaterial, TlsSource } from '@xylem/trust/pki';
import { Lane } from './lane.ts';
import { SessionPeer } from './session-peer.ts';

/** Mutual TLS as all our connections use it: version 1.3, no resumption, HTTP/2 or a lane. */

export const HTTP2_PROTOCOL = 'h2';
/** See @xylem/connection. */
export const LANE_PROTOCOL = 'xylem-lane';

/**
 * The first is safe from quantum computers, and every server of ours takes it. By default Node makes a second key, for P-384: that
 * takes longer than the rest of the handshake, and the hello no longer fits into one packet.
 */
const CLIENT_GROUPS = 'X25519MLKEM768:X25519:P-256:P-384';

export interface MutualTlsWay extends TlsWay {
  readonly tls: TlsSource;
  /** Sent as SNI, and what the server's certificate must bear. Default: the host of the address. */
  readonly serverName?: string;
}

/** A connection whose handshake is done, and the verified process at its other end. */
export interface Secured {
  readonly socket: TLSSocket;
  readonly peer: SessionPeer;
}

/** Opens one connection. Rejects with a ConnectError. */
export async function openMutualTls(way: MutualTlsWay, protocol: string): Promise<Secured> {
  const socket = await openTls(way, (tcp, host) => {
    const { tls, serverName = host } = way;
    return connect({
      secureContext: clientContextOf(tls.current()),
      socket: tcp,
      ALPNProtocols: [protocol],
      // SNI carries names only (RFC 6066 section 3); the certificate is checked against an IP address all the same.
      servername: isIP(serverName) === 0 ? serverName : '',
      checkServerIdentity: (_host, certificate) => checkServerIdentity(serverName, certificate),
    });
  });
  return { socket, peer: new SessionPeer(socket, farAddressOf(socket)) };
}

/** Rejects with a ConnectError. */
export async function openLane(way: MutualTlsWay): Promise<{ readonly lane: Lane; readonly peer: SessionPeer }> {
  const { socket, peer } = await openMutualTls(way, LANE_PROTOCOL);
  return { lane: new Lane(socket), peer };
}

interface Handshake {
  readonly raw: Socket;
  readonly done: (outcome: TLSSocket | Error) => void;
}

/** Completes TLS on connections that a port has accepted. Only clients with a verified certificate get through. */
export class TlsServer {
  readonly #server: Server;
  readonly #timeoutMs: number;
  readonly #stopRenewal: () => void;
  /** Node tells of a finished handshake without naming the socket that it began on, so they are found by their addresses. */
  readonly #handshakes = new Map<string, Handshake>();
  #isClosed = false;

  constructor(tls: TlsSource, protocols: readonly string[], timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.#server = createServer({
      ...contextOf(tls.current()),
      // Not ALPNProtocols: of these every connection keeps a copy, and with it 9 KB of Node's pool of buffers.
      ALPNCallback: (offer) => protocols.find((protocol) => offer.protocols.includes(protocol)),
      requestCert: true,
    });
    this.#server.on('secureConnection', (socket) => this.#finished(socket, socket));
    this.#server.on('tlsClientError', (error, socket) => this.#finished(socket, error));
    this.#stopRenewal = tls.onChange((material) => this.#server.setSecureContext(contextOf(material)));
  }

  /**
   * Rejects when the handshake fails or is late; the connection is closed then.
   *
   * @param raw Bytes that were read of it are put back.
   * @param address Of the client. The socket's own may be that of a balancer, or of a root proxy that relays.
   */
  async accept(raw: Socket, address: string): Promise<Secured> {
    raw.on('error', ignoreError);
    // Neither HTTP/2 nor a lane is ever half closed: the client's FIN is its end.
    raw.allowHalfOpen = false;
    const outcome = await this.#handshake(raw);
    if (!(outcome instanceof Error)) return { socket: outcome, peer: new SessionPeer(outcome, address) };
    raw.destroy();
    throw outcome;
  }

  async #handshake(raw: Socket): Promise<TLSSocket | Error> {
    const key = connectionKey(raw);
    if (this.#isClosed || raw.remoteAddress === undefined || this.#handshakes.has(key)) return new Error(GONE);
    const { promise, resolve } = Promise.withResolvers<TLSSocket | Error>();
    const gone = (): void => resolve(new Error(GONE));
    const late = setTimeout(() => resolve(new Error('the TLS handshake took too long')), this.#timeoutMs);
    this.#handshakes.set(key, { raw, done: resolve });
    raw.once('close', gone);
    this.#server.emit('connection', raw);
    const outcome = await promise;
    clearTimeout(late);
    raw.off('close', gone);
    this.#handshakes.delete(key);
    return outcome;
  }

  #finished(socket: TLSSocket, outcome: TLSSocket | Error): void {
    socket.on('error', ignoreError);
    const handshake = this.#handshakes.get(connectionKey(socket));
    handshake?.done(outcome);
    if (handshake === undefined || outcome !== socket) socket.destroy();
  }

  /** Ends the handshakes that are under way, and begins no more. */
  close(): void {
    this.#isClosed = true;
    this.#stopRenewal();
    for (const { raw } of this.#handshakes.values()) raw.destroy();
  }
}

const GONE = 'the connection ended during the TLS handshake';

/** The 'close' that follows tells the owner. A socket without a listener would end the process (CVE-2025-59465). */
function ignoreError(): void {}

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
