import { isDeepStrictEqual } from 'node:util';
import { errorMessage, isUdp, portNumber, parsePort, PreAuthLimiter } from '@xylem/base';
import { DatagramPort, SocketEndpoint, peekEarlyData } from '@xylem/connection';
import type { Endpoint } from '@xylem/connection';
import { formatHostPort } from '@xylem/net';
import { addressLimitKey } from '@xylem/service';
import { isFromSources, publicationLoginId } from '@xylem/api';
import { ClientEarlyData } from '../routing/early-data.ts';
import type { DialRouter } from '../routing/router.ts';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';
import { NotConnectedError, dialInProcess } from '@xylem/proxy/routing/in-process';
import type { PublishedDial } from '@xylem/proxy/auth/authorizer';
import { clientNetworkKey, extractHost } from '@xylem/proxy/net/clients';
import type { IncomingConnection } from '@xylem/proxy/net/clients';
import type { TokenSessions } from '../auth/token-sessions.ts';
import { TcpListener } from '../net/tcp-listener.ts';
import { listValidKeys } from './keys.ts';

export interface PublishedPortsDeps {
  /** Local address to listen on. */
  readonly host: string;
  /** Set for a site proxy, and for a restore drill, whose original may be on the same machine and need the ports. */
  readonly opensNoPorts?: boolean | undefined;
  readonly balancers: readonly string[];
  /** How long a client may be unresponsive before it is disconnected (`limits.clientTimeoutMs`). */
  readonly clientTimeoutMs?: number | undefined;
  readonly dials: Pick<DialRouter, 'dial' | 'closeAllFor' | 'closeMatching'>;
  readonly sessions: Pick<TokenSessions, 'visit'>;
  readonly refused: (source: string, cause: 'limit' | 'malformed' | 'source', detail: string) => void;
  /** Default 4_096. */
  readonly maxClients?: number;
  readonly opened: (publication: PublishedDial) => void;
  /** Default 10_000. */
  readonly retryMs?: number;
  /** Called once if a port cannot be bound. Binding is retried every `retryMs`. */
  readonly failed: (publication: PublishedDial, detail: string) => void;
}

/** Maximum client connections. At the limit, the client network with the most connections loses its oldest one. */
const MAX_CLIENTS = 4_096;
const RETRY_MS = 10_000;

interface OpenPort {
  readonly publication: PublishedDial;
  readonly close: () => void;
}

/** Listens on published ports and forwards their connections to nodes, for clients that do not run Xylem. */
export class PublishedPorts {
  readonly #deps: PublishedPortsDeps;
  readonly #clients: PreAuthLimiter;
  readonly #open = new Map<string, OpenPort>();
  #closed = false;

  constructor(deps: PublishedPortsDeps) {
    this.#deps = deps;
    this.#clients = new PreAuthLimiter(deps.maxClients ?? MAX_CLIENTS);
  }

  /**
   * Opens newly published ports, and closes unpublished ports and their connections. Also closes connections whose key
   * has expired or was revoked.
   */
  update(published: ReadonlyMap<string, PublishedDial>): void {
    if (this.#closed) return;
    for (const [at, { publication, close }] of [...this.#open]) {
      const current = published.get(at);
      if (isDeepStrictEqual(current && toComparable(current), toComparable(publication))) continue;
      close();
      this.#open.delete(at);
      this.#deps.dials.closeAllFor('login', publicationLoginId(at), describeChange(publication, current));
    }
    for (const [at, publication] of published) {
      if (!this.#open.has(at)) this.#start(at, publication, this.#deps.failed);
    }
    // Several publications may accept the same certificate.
    const valid = new Set(
      [...published.values()].flatMap((one) =>
        listValidKeys(one).map(({ hash }) => `${publicationLoginId(one.at)} ${hash}`),
      ),
    );
    this.#deps.dials.closeMatching(
      ({ key, login }) => key !== undefined && !valid.has(`${login} ${key.hash}`),
      'the key was revoked or has expired',
    );
  }

  /**
   * Checks with a registry whether each publication of a revoked user is still valid. Some revocations, such as the one
   * after a password change, leave publications valid. Closes the connections of publications that the registry does
   * not confirm. Returns the login IDs of all the user's publications, which the caller must skip when it closes the
   * user's connections.
   */
  recheck(user: string, detail: string): readonly string[] {
    const { sessions, dials } = this.#deps;
    const own = [...this.#open.values()].filter(({ publication }) => publication.user === user);
    return own.map(({ publication }) => {
      const login = publicationLoginId(publication.at);
      sessions.visit(publication).catch(() => dials.closeAllFor('login', login, detail));
      return login;
    });
  }

  #start(at: string, publication: PublishedDial, failed: PublishedPortsDeps['failed']): void {
    const port = parsePort(at);
    // A published host name needs no listener of its own. Track it anyway, so that unpublishing it closes its
    // connections.
    if (port === undefined || this.#deps.opensNoPorts === true)
      return void this.#open.set(at, { publication, close: () => undefined });
    const [open, opening] = isUdp(port) ? this.#udp(publication, port) : this.#tcp(publication, port);
    this.#open.set(at, open);
    const retry = (): void => {
      if (this.#open.get(at) === open) this.#start(at, publication, () => undefined);
    };
    opening.then(
      () => this.#deps.opened(publication),
      (error: unknown) => {
        failed(publication, errorMessage(error));
        setTimeout(retry, this.#deps.retryMs ?? RETRY_MS).unref();
      },
    );
  }

  /** Stops accepting clients. TCP connections stay open, and UDP flows end. */
  close(): void {
    this.#closed = true;
    for (const { close } of this.#open.values()) close();
    this.#open.clear();
  }

  #tcp(publication: PublishedDial, number: number): [OpenPort, Promise<unknown>] {
    const { host, balancers, refused, clientTimeoutMs } = this.#deps;
    const port = new TcpListener({
      key: 'published',
      limiter: this.#clients,
      balancers,
      refused,
      clientTimeoutMs,
      onArrival: (incoming) => this.#forwardTcp(publication, incoming),
    });
    return [{ publication, close: () => port.close() }, port.listen(formatHostPort({ host, port: number }))];
  }

  /** Takes over a connection on the shared port if its TLS server name is published with passthrough. */
  passThrough(serverName: string, incoming: IncomingConnection): boolean {
    const publication = this.#open.get(serverName)?.publication;
    if (publication?.passthrough !== true) return false;
    const { socket, source, leave } = incoming;
    // Visitors never authenticate, so they would hold a pre-auth slot that agents and users need. Release the slot, and
    // count the connection against `maxClients`.
    leave();
    socket.once(
      'close',
      this.#clients.acquire(clientNetworkKey(source), () => socket.destroy()),
    );
    this.#forwardTcp(publication, incoming);
    return true;
  }

  #forwardTcp(publication: PublishedDial, { socket, source, destination }: IncomingConnection): void {
    void this.#forward(publication, source, new SocketEndpoint(socket), {
      publishedClient: { source, destination },
      earlyData: new ClientEarlyData(peekEarlyData(socket)),
    });
  }

  #udp(publication: PublishedDial, port: number): [OpenPort, Promise<unknown>] {
    const open: Parameters<typeof DatagramPort.listen>[2] = (from, flow) =>
      void this.#forward(publication, formatHostPort({ host: from.address, port: from.port }), flow);
    const opened = DatagramPort.listen(this.#deps.host, portNumber(port), open, addressLimitKey);
    const close = (): void =>
      void opened.then(
        (bound) => bound.close(),
        () => undefined,
      );
    return [{ publication, close }, opened];
  }

  async #forward(
    publication: PublishedDial,
    source: string,
    client: Endpoint,
    tcp?: Pick<RouterDialRequest, 'publishedClient' | 'earlyData'>,
  ): Promise<void> {
    const { dials, sessions, refused } = this.#deps;
    if (!isFromSources(publication.sources, extractHost(source))) {
      client.reset('denied', '');
      return refused(source, 'source', `${publication.at} is published only for other networks`);
    }
    try {
      const request = await sessions.visit(publication);
      // The sources may have changed while waiting for the registry.
      if (!isFromSources(this.#open.get(publication.at)?.publication.sources, extractHost(source)))
        return client.reset('denied', '');
      const opened = await dialInProcess(dials, {
        ...request,
        path: 'published-port',
        source,
        ...tcp,
        traceparent: '',
      });
      opened.carry(client);
    } catch (error) {
      client.reset('denied', '');
      // The router has already audited failed dials.
      if (!(error instanceof NotConnectedError)) refused(source, 'limit', String(error));
    }
  }
}

/** Leaves out what can change without closing every connection. */
function toComparable({ keys, untilMs: _untilMs, ...publication }: PublishedDial): object {
  return { ...publication, requiresKey: keys !== undefined };
}

function describeChange(before: PublishedDial, after: PublishedDial | undefined): string {
  if (after !== undefined && !isDeepStrictEqual(before.sources, after.sources)) return 'the allowed sources changed';
  return after?.keys === undefined ? 'the port is no longer published' : 'the host now requires a new key';
}
