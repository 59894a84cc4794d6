import { constants } from 'node:crypto';
import { createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { TLSSocket, createSecureContext } from 'node:tls';
import type { SecureContext } from 'node:tls';
import { HTTP1_PROTOCOL, HTTP2_PROTOCOL } from '@xylem/connection';
import type { StreamPeer } from '@xylem/connection';
import {
  bindServer,
  checkDescriptorReserve,
  formatHostPort,
  MAX_CLIENT_HELLO_BYTES,
  peek,
  peekClientHello,
  readBuffered,
} from '@xylem/net';
import type { PeekStep } from '@xylem/net';
import type { JoinOrigin } from '@xylem/operations/operation';
import { BACKDATE_MS, identityUri, verifyCertificate } from '@xylem/pki';
import type { TlsMaterial } from '@xylem/pki';
import { unmapIpv4Address } from '@xylem/service';
import { RESPONSE_TIMEOUT_MS } from '../dispatcher.ts';
import { ADMIN_PREFIX } from '../../certificates/ca/own-identity.ts';
import { FairAcceptor } from './acceptor.ts';
import type { RemoteAdminServer } from './admin-listener.ts';
import { REQUEST_MS } from './http-server.ts';
import type { RegistryHttpServer } from './http-server.ts';

/** Extra time that the socket stays open for the client to read the response. */
const GRACE_MS = 1_000;
/** The PROXY protocol v1 header that root proxies send before a client's data. */
const PROXY_HEADER = /^PROXY TCP[46] ([0-9A-Fa-f:.]{2,45}) [^\r]*\r\n/;
const MAX_LINE = 107;
const HELLO_LIMITS = { deadlineMs: REQUEST_MS, maxBytes: MAX_CLIENT_HELLO_BYTES } as const;
/** Lifetime of a logged-in user's connection. The CLI opens a new one for each command. */
export const USER_CONNECTION_MS = 10 * 60_000;

export interface EnrolmentListenerOptions {
  readonly domain: string;
  /** The certificate chain ends with the root, so that clients can check their pin. */
  readonly tls: TlsMaterial;
  readonly http: RegistryHttpServer;
  readonly admin: Pick<RemoteAdminServer, 'accept'>;
  /** Reports whether an address belongs to a connected root proxy, whose PROXY headers are trusted. */
  readonly isRootProxy: (address: string) => boolean;
  /** Returns the TLS context for a pending ACME challenge for this name, if any. */
  readonly challengeFor: (name: string) => Promise<SecureContext | undefined>;
  /** Called with internal errors, which are never sent to clients. */
  readonly onError: (where: string, cause: unknown) => void;
}

/** The only listener that accepts clients without a certificate. See "Enrolment" in docs/reference/protocol.md. */
export class EnrolmentListener {
  readonly #options: EnrolmentListenerOptions;
  readonly #tcpServer: Server;
  readonly #acceptor = new FairAcceptor();
  #context: SecureContext;
  #trust: string;

  constructor(options: EnrolmentListenerOptions) {
    this.#options = options;
    this.#context = createTlsContext(options.tls);
    this.#trust = options.tls.ca;
    this.#tcpServer = createServer({ noDelay: true }, (socket) => this.#accepted(socket));
  }

  /** Starts listening and resolves with the bound port. Rejects with an Error that names the address. */
  listen(address: string): Promise<number> {
    return bindServer(this.#tcpServer, address, 'enrol.listen', (detail) =>
      this.#options.onError('enrol.listen', new Error(detail)),
    );
  }

  /**
   * Queues a connection for its TLS handshake only after its first bytes arrive, because the queue needs the client's
   * address, which may be in a PROXY header. Idle connections
   * therefore do not count toward the handshake rate limit.
   */
  #accepted(socket: Socket): void {
    // Refuse the connection if few file descriptors are left. They are reserved for the store, the audit log and root
    // proxy sessions.
    if (checkDescriptorReserve('socket') !== undefined) return void socket.destroy();
    const peerAddress = unmapIpv4Address(socket.remoteAddress ?? '');
    let deadline = setTimeout(() => socket.destroy(), REQUEST_MS + RESPONSE_TIMEOUT_MS + GRACE_MS);
    const extendDeadline = (client: 'user' | 'proxy'): void => {
      clearTimeout(deadline);
      // A site proxy's connection carries its session, which has a heartbeat.
      if (client === 'user' && !socket.destroyed) deadline = setTimeout(() => socket.destroy(), USER_CONNECTION_MS);
    };
    socket.once('close', () => clearTimeout(deadline));
    socket.on('error', () => socket.destroy());
    this.#acceptor.arrive(socket, peerAddress);
    socket.once('readable', () => {
      const bytes = readBuffered(socket);
      if (bytes === undefined) return void socket.destroy();
      const [line = '', client = peerAddress] = PROXY_HEADER.exec(bytes.toString('latin1', 0, MAX_LINE)) ?? [];
      if (bytes.length > line.length) socket.unshift(bytes.subarray(line.length));
      const origin = {
        client: line === '' || this.#options.isRootProxy(peerAddress) ? unmapIpv4Address(client) : undefined,
        peer: peerAddress,
      };
      void this.#dispatch(socket, origin, extendDeadline);
    });
  }

  /** Passes gRPC clients to the administration server, and all other clients to the HTTP server. */
  async #dispatch(
    socket: Socket,
    origin: JoinOrigin,
    onAuthenticated: (client: 'user' | 'proxy') => void,
  ): Promise<void> {
    const isGrpc = await peek(socket, HELLO_LIMITS, offersOnlyHttp2);
    if (isGrpc.kind !== 'seen') return void socket.destroy();
    const host = origin.client ?? origin.peer;
    await new Promise<void>((resolve) => this.#acceptor.wait(socket, host, resolve));
    const address = formatHostPort({ host, port: socket.remotePort ?? 0 });
    if (isGrpc.value) {
      const client = await this.#options.admin.accept(socket, address);
      return client && onAuthenticated(client);
    }
    const secured = new TLSSocket(socket, {
      isServer: true,
      // Only the public API needs a client certificate, so verification is left to `#identify` after the handshake.
      requestCert: true,
      rejectUnauthorized: false,
      secureContext: this.#context,
      SNICallback: (name, use) =>
        void this.#options.challengeFor(name).then(
          (context) => use(null, context ?? this.#context),
          (cause: unknown) => use(cause instanceof Error ? cause : new Error(String(cause))),
        ),
      ALPNProtocols: [HTTP1_PROTOCOL, 'acme-tls/1'],
    });
    secured.on('error', () => socket.destroy());
    secured.once('secure', () => {
      const peer = this.#identify(secured.getPeerX509Certificate()?.raw, address);
      if (typeof peer !== 'string') onAuthenticated('user');
      this.#options.http.serve(secured, { peer, origin });
    });
  }

  /** Returns the user who holds a client certificate, or why it is not accepted. */
  #identify(certificate: Uint8Array | undefined, address: string): StreamPeer | string {
    const { domain } = this.#options;
    const verified = verifyCertificate(certificate, this.#trust, Date.now(), { domain, eku: 'client' });
    if (verified.kind === 'problem') return verified.detail;
    const { identity, issuedAtMs, notAfterMs } = verified;
    // The local administrator can read the CA key, so those credentials work only on the private port.
    if (identity.kind !== 'user' || identity.user.startsWith(ADMIN_PREFIX))
      return "the certificate is not that of a user's login";
    const validity = { notBeforeMs: issuedAtMs - BACKDATE_MS, notAfterMs };
    return {
      address,
      uris: [identityUri(identity, domain)],
      ...validity,
      certificate,
      onEnding: () => () => undefined,
    };
  }

  /** Replaces the TLS credentials for new connections. */
  useTls(tls: EnrolmentListenerOptions['tls']): void {
    this.#context = createTlsContext(tls);
    this.#trust = tls.ca;
  }

  /** Stops listening and closes all connections. Safe to call more than once. */
  async close(): Promise<void> {
    const closed = new Promise<void>((resolve) => this.#tcpServer.close(() => resolve()));
    this.#acceptor.close();
    await closed;
  }
}

function offersOnlyHttp2(bytes: Buffer): PeekStep<boolean> {
  const hello = peekClientHello(bytes);
  if (hello.kind === 'need-more') return { kind: 'more' };
  return { kind: 'seen', value: hello.kind === 'hello' && hello.protocols.join() === HTTP2_PROTOCOL };
}

function createTlsContext({ cert, key }: EnrolmentListenerOptions['tls']): SecureContext {
  // Disable session tickets, because a resumed session would reuse a client certificate without proving possession of
  // its key.
  return createSecureContext({
    cert,
    key,
    minVersion: 'TLSv1.3',
    secureOptions: constants.SSL_OP_NO_TICKET,
    sessionIdContext: 'enrol',
  });
}
