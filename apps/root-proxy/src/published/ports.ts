import { isDeepStrictEqual } from 'node:util';
import { messageOf, isUdp, numberOf, parsePort, Gate } from '@xylem/base';
import { DatagramPort, SocketSide } from '@xylem/connection';
import type { Side } from '@xylem/connection';
import { formatHostPort } from '@xylem/net';
import { addressGroup } from '@xylem/service';
import { publishedLogin } from '@xylem/trust/tokens';
import type { DialRouter } from '../routing/router.ts';
import { NotConnectedError, dialInProcess } from '../routing/in-process.ts';
import type { PublishedDial } from '../auth/authorizer.ts';
import type { TokenSessions } from '../auth/token-sessions.ts';
import { TcpListener } from '../net/tcp-listener.ts';
import type { TcpListenerOptions } from '../net/tcp-listener.ts';

export interface PublishedPortsDeps {
  /** Address of this machine that the ports are opened at. */
  readonly host: string;
  readonly balancers: readonly string[];
  /** `limits.clientTimeoutMs` */
  readonly clientTimeoutMs?: number | undefined;
  readonly dials: Pick<DialRouter, 'dial' | 'closeAllFor'>;
  readonly sessions: Pick<TokenSessions, 'visit'>;
  readonly refused: TcpListenerOptions['refused'];
  /** Default 4_096. */
  readonly maxVisitors?: number;
  readonly opened: (one: PublishedDial) => void;
  /** Default 10_000. */
  readonly retryMs?: number;
  /** A port cannot be opened yet: another process has it. Told once; it is tried again every `retryMs`. */
  readonly failed: (one: PublishedDial, detail: string) => void;
}

/** Connections of visitors. When all places are taken, the network that has the most loses its oldest. */
const MAX_VISITORS = 4_096;
const RETRY_MS = 10_000;

interface OpenPort {
  readonly one: PublishedDial;
  readonly close: () => void;
}

/** Ports of this root proxy that lead to nodes, for people without a client. */
export class PublishedPorts {
  readonly #deps: PublishedPortsDeps;
  readonly #visitors: Gate;
  readonly #open = new Map<string, OpenPort>();
  #closed = false;

  constructor(deps: PublishedPortsDeps) {
    this.#deps = deps;
    this.#visitors = new Gate(deps.maxVisitors ?? MAX_VISITORS);
  }

  /** Opens what is published now and closes the rest, with the connections there. */
  update(published: ReadonlyMap<string, PublishedDial>): void {
    if (this.#closed) return;
    for (const [at, { one, close }] of [...this.#open]) {
      if (isDeepStrictEqual(published.get(at), one)) continue;
      close();
      this.#open.delete(at);
      this.#deps.dials.closeAllFor('login', publishedLogin(at), 'it is not published any more');
    }
    for (const [at, one] of published) {
      if (!this.#open.has(at)) this.#start(at, one, this.#deps.failed);
    }
  }

  #start(at: string, one: PublishedDial, failed: PublishedPortsDeps['failed']): void {
    const port = parsePort(at);
    if (port === undefined) return;
    const [open, opening] = isUdp(port) ? this.#udp(one, port) : this.#tcp(one, port);
    this.#open.set(at, open);
    const retry = (): void => {
      if (this.#open.get(at) === open) this.#start(at, one, () => undefined);
    };
    opening.then(
      () => this.#deps.opened(one),
      (error: unknown) => {
        failed(one, messageOf(error));
        setTimeout(retry, this.#deps.retryMs ?? RETRY_MS).unref();
      },
    );
  }

  /** Takes no more visitors. Connections go on, flows end. */
  close(): void {
    this.#closed = true;
    for (const { close } of this.#open.values()) close();
    this.#open.clear();
  }

  #tcp(one: PublishedDial, number: number): [OpenPort, Promise<unknown>] {
    const { host, balancers, refused, clientTimeoutMs } = this.#deps;
    const port = new TcpListener({
      key: 'published',
      gate: this.#visitors,
      balancers,
      refused,
      clientTimeoutMs,
      onArrival: ({ socket, source }) => void this.#carry(one, source, new SocketSide(socket)),
    });
    return [{ one, close: () => port.close() }, port.listen(formatHostPort({ host, port: number }))];
  }

  #udp(one: PublishedDial, port: number): [OpenPort, Promise<unknown>] {
    const open: Parameters<typeof DatagramPort.listen>[2] = (from, flow) =>
      void this.#carry(one, formatHostPort({ host: from.address, port: from.port }), flow);
    const opened = DatagramPort.listen(this.#deps.host, numberOf(port), open, addressGroup);
    const close = (): void =>
      void opened.then(
        (bound) => bound.close(),
        () => undefined,
      );
    return [{ one, close }, opened];
  }

  async #carry(one: PublishedDial, source: string, principal: Side): Promise<void> {
    const { dials, sessions, refused } = this.#deps;
    try {
      const order = await sessions.visit(one);
      const opened = await dialInProcess(dials, { ...order, source, traceparent: '' });
      opened.carry(principal);
    } catch (error) {
      principal.reset('denied', '');
      // Dials are in the audit log as they are.
      if (!(error instanceof NotConnectedError)) refused(source, 'limit', String(error));
    }
  }
}
