import { lookup } from 'node:dns/promises';
import { connect, isIP } from 'node:net';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { connectError, ConnectError, noAnswer, SERVER_CLOSED } from './connect-error.ts';
import { formatHostPort, readHostPort } from './host-port.ts';
import type { HostPort } from './host-port.ts';
import type { HttpProxy } from './http-proxy.ts';

export interface TlsWay {
  /** host:port, or a list of them. One that is silent for a while does not hold up the next one. */
  readonly address: string | readonly string[];
  /** The way to the addresses, whose names only the proxy resolves then. */
  readonly proxy?: HttpProxy | undefined;
  /** Every address of a host name, in the order in which they are to be tried; given up by the signal. Default: the system's resolver. */
  readonly resolve?: (host: string, signal: AbortSignal) => Promise<readonly string[]>;
  /** For names, TCP and TLS of all addresses together. Default 5_000. */
  readonly timeoutMs?: number | undefined;
  /** An address that is silent for so long may be that of a frozen process, or a balancer's that chose one. Default 1_000. */
  readonly silentMs?: number | undefined;
  /** Gives up before the time. */
  readonly signal?: AbortSignal;
}

/** Starts TLS on a connected socket. `host`: of the address as configured. */
export type StartTls = (tcp: Socket, host: string) => TLSSocket;

/** A peer whose host went away without a word is noticed after about 70 s, on either side, whatever runs on the connection. */
export const TCP_KEEPALIVE = { keepAlive: true, keepAliveInitialDelay: 60_000 } as const;

const TIMEOUT_MS = 5_000;
const SILENT_MS = 1_000;

/** Opens one TLS connection to the first address that answers. Rejects with a ConnectError. */
export async function openTls(way: TlsWay, startTls: StartTls): Promise<TLSSocket> {
  const { address, proxy, timeoutMs = TIMEOUT_MS, silentMs = SILENT_MS } = way;
  const addresses = (typeof address === 'string' ? [address] : address).map(readHostPort);
  const giveUp = new AbortController();
  const deadline = setTimeout(() => giveUp.abort(), timeoutMs);
  const signal = way.signal === undefined ? giveUp.signal : AbortSignal.any([giveUp.signal, way.signal]);
  try {
    return await firstToAnswer(addresses, silentMs, async (named) => {
      const first = proxy ?? named;
      const hosts = await resolveHost(first, way.resolve, signal);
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
 * Tries the ways in their order. The next one begins when the one before has failed, or beside it when that one is silent. Rejects with
 * the failure of the first way, which is the one that a person has named.
 */
function firstToAnswer<Way>(
  ways: readonly Way[],
  silentMs: number,
  open: (way: Way) => Promise<TLSSocket>,
): Promise<TLSSocket> {
  const { promise, resolve, reject } = Promise.withResolvers<TLSSocket>();
  const left = [...ways];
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
    const way = left.shift();
    if (way === undefined) return;
    trying += 1;
    if (left.length > 0) silent = setTimeout(next, silentMs);
    const isFirst = left.length === ways.length - 1;
    open(way).then(won, (failure: unknown) => {
      if (isFirst) firstFailure = failure;
      failed();
    });
  };
  next();
  return promise;
}

/** Every address of a host, at least one. Rejects with a ConnectError, at the latest when the signal is aborted. */
async function resolveHost(
  at: HostPort,
  resolve: TlsWay['resolve'] = systemResolve,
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
    throw connectError('tcp', formatHostPort(at), error);
  } finally {
    signal.removeEventListener('abort', giveUp);
  }
}

async function systemResolve(host: string): Promise<readonly string[]> {
  return (await lookup(host, { all: true })).map(({ address }) => address);
}

interface Route {
  /** An address of the server, or of the proxy before it. */
  readonly at: HostPort;
  /** The server as configured. */
  readonly named: HostPort;
  readonly proxy: HttpProxy | undefined;
}

/** Rejects with a ConnectError. */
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
      reject(connectError(stage, address, error ?? new Error('closed')));
    };
    const late = (): void => settle(noAnswer(address, stage));
    const fail = (error: Error): void => settle(error);
    if (giveUp.aborted) return late();
    giveUp.addEventListener('abort', late, { once: true });
    // Stays: the proxy may close a connection that was given up.
    tcp.on('error', fail);
    const secure = (): void => {
      stage = 'tls';
      socket = startTls(tcp, named.host);
      // Stays: an error that nothing listens to would end the process.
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
