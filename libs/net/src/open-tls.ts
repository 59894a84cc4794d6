import { lookup } from 'node:dns/promises';
import { connect, isIP } from 'node:net';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { toConnectError, ConnectError, connectTimeoutError, SERVER_CLOSED } from './connect-error.ts';
import { formatHostPort, readHostPort } from './host-port.ts';
import type { HostPort } from './host-port.ts';
import type { HttpProxy } from './http-proxy.ts';

export interface TlsDialOptions {
  /** One or more addresses (host:port), tried in order. An unresponsive address does not block the next one. */
  readonly address: string | readonly string[];
  /** HTTP proxy to connect through. The proxy then resolves the host names. */
  readonly proxy?: HttpProxy | undefined;
  /** Resolves a host name to addresses, in the order to try them. Defaults to the system resolver. */
  readonly resolve?: (host: string, signal: AbortSignal) => Promise<readonly string[]>;
  /** Overall timeout for DNS, TCP and TLS across all addresses. Default 5 s. */
  readonly timeoutMs?: number | undefined;
  /** Delay before the next address is tried in parallel, in case the server is frozen. Default 1 s. */
  readonly silentMs?: number | undefined;
  /** Aborts the attempt. */
  readonly signal?: AbortSignal;
}

/** Starts TLS on a connected socket. `host` is the configured host name, not the resolved address. */
export type StartTls = (tcp: Socket, host: string) => TLSSocket;

/** TCP keepalive settings that detect a dead peer host after about 70 s, whatever the application protocol. */
export const TCP_KEEPALIVE = { keepAlive: true, keepAliveInitialDelay: 60_000 } as const;

const TIMEOUT_MS = 5_000;
const SILENT_MS = 1_000;

/** Opens one TLS connection to the first address that answers. Rejects with a ConnectError. */
export async function openTls(options: TlsDialOptions, startTls: StartTls): Promise<TLSSocket> {
  const { address, proxy, timeoutMs = TIMEOUT_MS, silentMs = SILENT_MS } = options;
  const addresses = (typeof address === 'string' ? [address] : address).map(readHostPort);
  const giveUp = new AbortController();
  const deadline = setTimeout(() => giveUp.abort(), timeoutMs);
  const signal = options.signal === undefined ? giveUp.signal : AbortSignal.any([giveUp.signal, options.signal]);
  try {
    return await firstToAnswer(addresses, silentMs, async (named) => {
      const first = proxy ?? named;
      const hosts = await resolveHost(first, options.resolve, signal);
      return firstToAnswer(hosts, silentMs, (host) =>
        dial({ at: { host, port: first.port }, named, proxy }, startTls, signal),
      );
    });
  } finally {
    clearTimeout(deadline);
    giveUp.abort();
  }
}

/**
 * Tries the candidates in order, starting the next one when the previous one fails or is slow to respond. If all fail,
 * rejects with the error of the first candidate, which is the one that the user specified.
 */
function firstToAnswer<Candidate>(
  candidates: readonly Candidate[],
  silentMs: number,
  open: (candidate: Candidate) => Promise<TLSSocket>,
): Promise<TLSSocket> {
  const { promise, resolve, reject } = Promise.withResolvers<TLSSocket>();
  const left = [...candidates];
  let [trying, answered] = [0, false];
  let silent: NodeJS.Timeout | undefined;
  const won = (opened: TLSSocket): void => {
    if (answered) return void opened.destroy();
    answered = true;
    clearTimeout(silent);
    resolve(opened);
  };
  let firstFailure: unknown;
  const failed = (): void => {
    trying -= 1;
    if (answered) return;
    if (left.length > 0) next();
    else if (trying === 0) reject(firstFailure);
  };
  const next = (): void => {
    clearTimeout(silent);
    const candidate = left.shift();
    if (candidate === undefined) return;
    trying += 1;
    if (left.length > 0) silent = setTimeout(next, silentMs);
    const isFirst = left.length === candidates.length - 1;
    open(candidate).then(won, (failure: unknown) => {
      if (isFirst) firstFailure = failure;
      failed();
    });
  };
  next();
  return promise;
}

/** Resolves a host to at least one address. Rejects with a ConnectError on failure or when the signal is aborted. */
async function resolveHost(
  at: HostPort,
  resolve: TlsDialOptions['resolve'] = systemResolve,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { host } = at;
  if (isIP(host) !== 0) return [host];
  const late = Promise.withResolvers<never>();
  const giveUp = (): void => late.reject(new ConnectError('deadline', host, 'no answer from DNS in time'));
  if (signal.aborted) giveUp();
  signal.addEventListener('abort', giveUp, { once: true });
  try {
    const found = await Promise.race([late.promise, resolve(host, signal)]);
    if (found.length > 0) return found;
    throw new ConnectError('resolve', formatHostPort(at), 'the host name has no address');
  } catch (error) {
    throw toConnectError('tcp', formatHostPort(at), error);
  } finally {
    signal.removeEventListener('abort', giveUp);
  }
}

async function systemResolve(host: string): Promise<readonly string[]> {
  return (await lookup(host, { all: true })).map(({ address }) => address);
}

interface Route {
  /** Resolved address of the server or of the HTTP proxy. */
  readonly at: HostPort;
  /** Server address as configured. */
  readonly named: HostPort;
  readonly proxy: HttpProxy | undefined;
}

/** Connects over one route and completes the TLS handshake. Rejects with a ConnectError. */
function dial({ at, named, proxy }: Route, startTls: StartTls, giveUp: AbortSignal): Promise<TLSSocket> {
  const address = formatHostPort(proxy === undefined ? at : named);
  return new Promise((resolve, reject) => {
    const tcp = connect({ ...at, noDelay: true, ...TCP_KEEPALIVE });
    let stage: 'tcp' | 'tls' = 'tcp';
    let socket: TLSSocket | undefined;
    const settle = (error?: Error): void => {
      giveUp.removeEventListener('abort', late);
      if (error === undefined && socket !== undefined) return resolve(socket);
      tcp.destroy();
      reject(toConnectError(stage, address, error ?? new Error('closed')));
    };
    const late = (): void => settle(connectTimeoutError(address, stage));
    const fail = (error: Error): void => settle(error);
    if (giveUp.aborted) return late();
    giveUp.addEventListener('abort', late, { once: true });
    // This listener is never removed, because the proxy may close an abandoned connection later.
    tcp.on('error', fail);
    const secure = (): void => {
      stage = 'tls';
      socket = startTls(tcp, named.host);
      // This listener is never removed, because an unhandled error would crash the process.
      socket.on('error', fail);
      socket.once('close', () => settle(new Error(SERVER_CLOSED)));
      socket.once('secureConnect', () => settle());
    };
    tcp.once('connect', () => {
      if (proxy === undefined) secure();
      else proxy.connect(tcp, formatHostPort(named)).then(secure, fail);
    });
  });
}
