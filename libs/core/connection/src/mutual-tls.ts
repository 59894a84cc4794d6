import { constants, X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import type { Socket } from 'node:net';
import { checkServerIdentity, connect, createSecureContext, createServer } from 'node:tls';
import type { SecureContext, SecureContextOptions, Server, TLSSocket } from 'node:tls';
import { connectionKey, formatRemoteAddress, openTls, clientTransport, setSilenceTimer } from '@xylem/net';
import type { TlsDialOptions } from '@xylem/net';
import type { TlsMaterial, TlsSource } from '@xylem/pki';
import { Lane } from './lane.ts';
import { SessionPeer } from './session-peer.ts';
import {
  endWithClientIssuers,
  endWithServerChain,
  SessionOffer,
  TLS_SESSION_LIFETIME_MS,
  VerifiedPeriod,
} from './tls-sessions.ts';

/** Mutual TLS for all Xylem connections: TLS 1.3, carrying HTTP/2 or a lane. */

export const HTTP1_PROTOCOL = 'http/1.1';
export const HTTP2_PROTOCOL = 'h2';
/** ALPN protocol name of a lane. See lane.ts for the wire format. */
export const LANE_PROTOCOL = 'xylem-lane';
/** An ALPN name that no server selects. The CLI adds it, so that its handshakes do not queue behind those of agents. */
export const USER_HINT = 'xylem-user';
/** Another such name. Agents add it, so that a load balancer can tell their tunnels from other connections. */
const TUNNEL_HINT = 'xylem-tunnel';

/**
 * Key exchange groups. The first is post-quantum, and all Xylem servers support it. By default Node also generates a
 * P-384 key share, which takes longer than the rest of the handshake and pushes the ClientHello past one packet.
 */
const CLIENT_GROUPS = 'X25519MLKEM768:X25519:P-256:P-384';
/**
 * Every identity has a P-256 key, and the other algorithms are for the chain of an external CA. OpenSSL's default list
 * is twice as long, which also pushes the ClientHello past one packet.
 */
const CLIENT_SIGNATURES =
  'ECDSA+SHA256:ECDSA+SHA384:ECDSA+SHA512:ed25519:RSA-PSS+SHA256:RSA-PSS+SHA384:RSA+SHA256:RSA+SHA384:RSA+SHA512';

export interface MutualTlsOptions extends TlsDialOptions {
  readonly tls: TlsSource;
  /** Name sent as SNI and required in the server certificate. Defaults to the host of the address. */
  readonly serverName?: string;
  /**
   * Allows short handshakes (see SessionOffer). Set it only if successive connections to the server name reach the same
   * process.
   */
  readonly isSameServer?: boolean;
  readonly isTunnel?: boolean;
}

/** An established TLS connection and its authenticated peer. */
export interface SecuredConnection {
  readonly socket: TLSSocket;
  readonly peer: SessionPeer;
}

/** Opens one connection, and resumes an earlier session if the server allows it. Rejects with a ConnectError. */
export async function openMutualTls(options: MutualTlsOptions, protocol: string): Promise<SecuredConnection> {
  const offers = new WeakMap<TLSSocket, SessionOffer>();
  const isUser =
    protocol === HTTP2_PROTOCOL && options.transport !== undefined && options.transport === clientTransport();
  // A registry's enrolment listener serves gRPC only to a client that offers nothing but HTTP/2.
  const isForRegistry = options.serverName?.startsWith('enrol.') === true;
  const protocols = isUser && !isForRegistry ? [protocol, USER_HINT] : [protocol];
  if (options.isTunnel === true) protocols.push(TUNNEL_HINT);
  const startTls = (tcp: Socket, host: string): TLSSocket => {
    const { tls, serverName = host } = options;
    const material = tls.current();
    const offer = new SessionOffer(material, serverName, options.isSameServer === true);
    const started = startClientHandshake(tcp, { material, serverName, protocols }, offer);
    offers.set(started, offer);
    return started;
  };
  const socket = await openTls(options, startTls, (started) => {
    if (started.isSessionReused() && offers.get(started)?.session?.period.isValid !== true) throw createExpiryError();
  });
  const offer = offers.get(socket);
  if (offer?.settle(socket) === false) return openMutualTls({ ...options, isSameServer: false }, protocol);
  const resumed = socket.isSessionReused() ? offer?.session : undefined;
  const certificate = resumed && (resumed.parsed ??= new X509Certificate(resumed.certificate));
  return { socket, peer: new SessionPeer(socket, formatRemoteAddress(socket), certificate, true) };
}

/** Starts a handshake. Only a full handshake saves its session, so resuming never extends a session's life. */
function startClientHandshake(
  tcp: Socket,
  {
    material,
    serverName,
    protocols,
  }: { readonly material: TlsMaterial; readonly serverName: string; readonly protocols: string[] },
  offer: SessionOffer,
): TLSSocket {
  const period = new VerifiedPeriod(material);
  let certificate: Buffer | undefined;
  const socket = connect({
    secureContext: getClientContext(material, offer),
    socket: tcp,
    session: offer.session?.state,
    ALPNProtocols: protocols,
    // SNI cannot carry an IP address (RFC 6066 section 3), but the certificate is still verified against it.
    servername: isIP(serverName) === 0 ? serverName : '',
    // Node calls this only in a full handshake.
    checkServerIdentity: (_host, presented) => {
      certificate = presented.raw;
      endWithServerChain(period, presented);
      return checkServerIdentity(serverName, presented);
    },
  });
  return socket.once('session', (state: Buffer) => {
    if (socket.authorized && certificate !== undefined) offer.replace({ state, certificate, period });
  });
}

function createExpiryError(): Error {
  const message = 'a certificate of the resumed TLS session has expired or is not yet valid';
  return Object.assign(new Error(message), { code: 'CERT_HAS_EXPIRED' });
}

/**
 * Opens a lane over mutual TLS. Rejects with a ConnectError.
 *
 * @param keepaliveMs Shortens the delay before TCP keepalives, for a lane that gets no pings or heartbeats.
 */
export async function openLane(
  options: MutualTlsOptions,
  keepaliveMs?: number,
): Promise<{ readonly lane: Lane; readonly peer: SessionPeer }> {
  const { socket, peer } = await openMutualTls({ ...options, usesKnownAddress: true }, LANE_PROTOCOL);
  if (keepaliveMs !== undefined) socket.setKeepAlive(true, keepaliveMs);
  return { lane: new Lane(socket), peer };
}

interface Handshake {
  readonly raw: Socket;
  readonly done: (outcome: TLSSocket | Error) => void;
}

interface TlsServerOptions {
  /** Whether clients may resume sessions. The tickets add about 1.4 KB to each full handshake. Defaults to false. */
  readonly resumesSessions?: boolean;
  /** Lets a client without a certificate finish the handshake before it is rejected, so that it can be told why. */
  readonly checksAfterHandshake?: boolean;
}

/** Performs the TLS handshake on accepted sockets, requiring a valid client certificate. */
export class TlsServer {
  readonly #server: Server;
  readonly #timeoutMs: number;
  readonly #stopRenewal: () => void;
  /** Pending handshakes, keyed by address pair because Node's events do not identify the underlying socket. */
  readonly #handshakes = new Map<string, Handshake>();
  readonly #tls: TlsSource;
  /** The validity of the sessions under the current ticket keys, or undefined if sessions are not resumed. */
  #period: VerifiedPeriod | undefined;
  #isClosed = false;

  constructor(tls: TlsSource, protocols: readonly string[], timeoutMs: number, options: TlsServerOptions = {}) {
    this.#tls = tls;
    if (options.resumesSessions === true) this.#period = new VerifiedPeriod(tls.current());
    this.#timeoutMs = timeoutMs;
    this.#server = createServer({
      ...this.#contextOptions(tls.current()),
      // With ALPNProtocols, each connection would hold a copy of the list, pinning 9 KB of Node's buffer pool.
      ALPNCallback: (offer) => protocols.find((protocol) => offer.protocols.includes(protocol)),
      requestCert: true,
      rejectUnauthorized: options.checksAfterHandshake !== true,
    });
    this.#server.on('secureConnection', (socket) => this.#finished(socket, socket));
    this.#server.on('tlsClientError', (error, socket) => this.#finished(socket, error));
    this.#stopRenewal = tls.onChange((material) => this.#replaceContext(material));
  }

  #contextOptions(material: TlsMaterial): SecureContextOptions {
    const sessions =
      this.#period === undefined
        ? { secureOptions: constants.SSL_OP_NO_TICKET }
        : { sessionTimeout: TLS_SESSION_LIFETIME_MS / 1_000 };
    return { ...toContextOptions(material), ...sessions };
  }

  /** Each context has its own random ticket keys, so no earlier session can be resumed afterwards. */
  #replaceContext(material: TlsMaterial): void {
    this.#server.setSecureContext(this.#contextOptions(material));
    this.#period &&= new VerifiedPeriod(material);
  }

  /**
   * Performs the handshake. If it fails or times out, closes the socket and rejects.
   *
   * @param raw The accepted socket. The caller must have unshifted any bytes that it read.
   * @param address Client address. The socket's remote address may be that of a load balancer or a relaying root proxy.
   * @param onAnonymous Takes over the socket of a client without a certificate. It needs `checksAfterHandshake`.
   */
  async accept(raw: Socket, address: string, onAnonymous?: (socket: TLSSocket) => void): Promise<SecuredConnection> {
    raw.on('error', ignoreError);
    // Neither HTTP/2 nor lanes use half-close, so a FIN from the client closes the connection.
    raw.allowHalfOpen = false;
    if (this.#period?.isResumable === false) this.#replaceContext(this.#tls.current());
    const period = this.#period;
    const socket = await this.#handshake(raw);
    const outcome = socket instanceof Error ? socket : identifyClient(socket, address, period);
    if (!(outcome instanceof Error)) return outcome;
    if (onAnonymous && !(socket instanceof Error) && outcome instanceof NoCertificateError) onAnonymous(socket);
    else raw.destroy();
    throw outcome;
  }

  async #handshake(raw: Socket): Promise<TLSSocket | Error> {
    const key = connectionKey(raw);
    if (this.#isClosed || raw.remoteAddress === undefined || this.#handshakes.has(key))
      return new HandshakeClosedError();
    const { promise, resolve } = Promise.withResolvers<TLSSocket | Error>();
    const gone = (): void => resolve(new HandshakeClosedError());
    const cancelTimer = setSilenceTimer(() => resolve(new Error('the TLS handshake timed out')), this.#timeoutMs);
    this.#handshakes.set(key, { raw, done: resolve });
    raw.once('close', gone);
    this.#server.emit('connection', raw);
    const outcome = await promise;
    cancelTimer();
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

  /** Aborts pending handshakes and rejects new ones. */
  close(): void {
    this.#isClosed = true;
    this.#stopRenewal();
    for (const { raw } of this.#handshakes.values()) raw.destroy();
  }
}

/** Reads the client's identity, if it has a valid certificate. For a resumed session, it also checks the dates that OpenSSL checks in a full handshake. */
function identifyClient(
  socket: TLSSocket,
  address: string,
  period: VerifiedPeriod | undefined,
): SecuredConnection | Error {
  const certificate = socket.getPeerX509Certificate();
  if (certificate === undefined) return new NoCertificateError('client certificate required');
  if (!socket.authorized) return new Error(`the client certificate was refused: ${String(socket.authorizationError)}`);
  const peer = new SessionPeer(socket, address, certificate);
  if (!socket.isSessionReused()) {
    if (period !== undefined) endWithClientIssuers(period, certificate);
    return { socket, peer };
  }
  const { notBeforeMs = 0, notAfterMs = 0 } = peer;
  const now = Date.now();
  if (period?.isValid === true && notBeforeMs <= now && now < notAfterMs) return { socket, peer };
  socket.destroy();
  return createExpiryError();
}

class NoCertificateError extends Error {}

class HandshakeClosedError extends Error {
  constructor() {
    super('the connection ended during the TLS handshake');
  }
}

/** Reports whether `TlsServer.accept` failed because the client closed the connection. */
export function isAbandonedHandshake(error: unknown): boolean {
  if (error instanceof HandshakeClosedError) return true;
  return error instanceof Error && 'code' in error && (error.code === 'ECONNRESET' || error.code === 'EPIPE');
}

/** Prevents an unhandled socket error from crashing the process (CVE-2025-59465). Owners observe 'close' instead. */
function ignoreError(): void {}

function toContextOptions(material: TlsMaterial): SecureContextOptions {
  return {
    ca: material.ca,
    // Append the CA certificate. Otherwise OpenSSL rebuilds the chain in every handshake, which takes about 8% of the
    // handshake's CPU time.
    cert: `${material.cert}\n${material.ca}`,
    key: material.key,
    minVersion: 'TLSv1.3',
  };
}

const clientContexts = new WeakMap<TlsMaterial, SecureContext>();
const shortContexts = new WeakMap<TlsMaterial, SecureContext>();

/** Returns a cached client context, because parsing the certificates takes as long as half a handshake. */
export function getClientContext(material: TlsMaterial, { isShort }: SessionOffer): SecureContext {
  const contexts = isShort ? shortContexts : clientContexts;
  // A short handshake has no client certificate. A server that declines the session therefore refuses the connection,
  // and never sends data under keys that are not post-quantum.
  const options: SecureContextOptions = isShort
    ? { ca: material.ca, minVersion: 'TLSv1.3', ecdhCurve: 'X25519' }
    : { ...toContextOptions(material), ecdhCurve: CLIENT_GROUPS, sigalgs: CLIENT_SIGNATURES };
  const context = contexts.get(material) ?? createSecureContext(options);
  contexts.set(material, context);
  return context;
}
