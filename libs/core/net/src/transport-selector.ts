/** Chooses between the two transports to a root proxy: TLS directly on TCP, or the same TLS inside a WebSocket. */
import type { Socket } from 'node:net';
import { errorCode } from '@xylem/base';
import { ConnectError } from './connect-error.ts';
import { formatHostPort, readHostPort } from './host-port.ts';
import { raceConnections } from './race-connections.ts';
import { TransportMemory } from './transport-memory.ts';
import type { HttpProxy } from './http-proxy.ts';
import type { ServerLocator } from './server-locator.ts';

export const TRANSPORT_MODES = ['auto', 'direct', 'websocket'] as const;
export type TransportMode = (typeof TRANSPORT_MODES)[number];
export type Transport = Exclude<TransportMode, 'auto'>;

export interface TransportChoice {
  readonly transport: Transport;
  readonly reason: string;
}

/** Where a dial goes instead of the configured address, because the deployment may have moved. */
export interface DialRedirect {
  readonly address: readonly string[];
  /** Replaces the dial's HTTP proxy if the key is present. */
  readonly proxy?: HttpProxy | undefined;
  /** Called with the address that answered, or with undefined if none did. */
  readonly onSettled: (address: string | undefined) => void;
}

export interface TransportSelectorOptions {
  readonly mode: TransportMode;
  /** Directory in which fallbacks are remembered, so that the next process need not discover them again. */
  readonly directory?: string | undefined;
  /**
   * After direct TLS has worked, neither the first timeout nor an overload alert triggers the WebSocket fallback.
   * Agents set this option, so that they do not add handshakes when they all reconnect to a restarted root proxy.
   */
  readonly toleratesOverload?: boolean;
  /** Returns another selector to use for an address, if any. For processes that connect to several deployments. */
  readonly delegate?: (address: string) => TransportSelector | undefined;
  /** Returns a redirect for the given addresses (host:port), or undefined to dial them unchanged. */
  readonly redirect?: ((addresses: readonly string[]) => DialRedirect | undefined) | undefined;
  /** Finds the server's IP addresses in a site that may have a site proxy. */
  readonly locator?: ServerLocator | undefined;
  /** Called when the automatic choice for an address changes. */
  readonly onChange?: (address: string, choice: TransportChoice) => void;
}

/**
 * The WebSocket could not be opened, for a cause that is known and that the user can act on. If direct TLS was tried
 * too, `reason` says why that failed.
 */
export class WebSocketConnectError extends ConnectError {}

/** Time for which the preferred transport may be silent before the other one is tried in parallel. */
const FALLBACK_MS = 1_500;
/**
 * After this many overload alerts in a row, the other transport is tried once. A load balancer that has begun to
 * terminate TLS may send the same alert.
 */
const MAX_ALERTS = 4;
const DIRECT_WORKS: TransportChoice = { transport: 'direct', reason: 'the TLS handshake reaches the root proxy' };

/** The failures of one dial. `hasUpgraded` is set once its WebSocket is open. */
interface DialFailures {
  direct?: unknown;
  websocket?: unknown;
  hasUpgraded?: boolean;
}

/** Opens a connection over one transport. It calls `onUpgraded` when a WebSocket is open, before the inner TLS. */
export type TransportDial<Opened> = (transport: Transport, onUpgraded: () => void) => Promise<Opened>;

export class TransportSelector {
  readonly mode: TransportMode;
  readonly locator: ServerLocator | undefined;
  readonly #options: TransportSelectorOptions;
  readonly #memory: TransportMemory;
  /** Maps each address whose latest dial succeeded with direct TLS to the sequence number of that dial. */
  readonly #healthy = new Map<string, number>();
  /** Number of open direct connections to each address. */
  readonly #openDirect = new Map<string, number>();
  #directDials = 0;
  /** The number of dials in a row that got an overload alert. */
  #alerts = 0;
  #latestAddress = '';

  constructor(options: TransportSelectorOptions) {
    this.mode = options.mode;
    this.locator = options.locator;
    this.#options = options;
    this.#memory = new TransportMemory(options.directory);
  }

  redirect(addresses: readonly string[]): DialRedirect | undefined {
    const { delegate, redirect } = this.#options;
    return delegate?.(addresses[0] ?? '')?.redirect(addresses) ?? redirect?.(addresses);
  }

  /** Returns the mode for an address (host:port). */
  modeFor(address: string): TransportMode {
    return this.#options.delegate?.(address)?.mode ?? this.mode;
  }

  /**
   * Returns the transport in use for `address` (host:port) and why it was chosen. `address` defaults to that of the
   * most recent connection.
   */
  choice(address?: string): TransportChoice {
    if (this.mode !== 'auto') return { transport: this.mode, reason: `transport is set to ${this.mode}` };
    const key = address === undefined ? this.#latestAddress : formatHostPort(readHostPort(address));
    const cause = this.#memory.get(key)?.cause;
    return cause === undefined ? DIRECT_WORKS : { transport: 'websocket', reason: `direct TLS failed: ${cause}` };
  }

  /**
   * Opens a connection with the transport that worked last, and falls back to the other. When direct TLS is due for a
   * retry, both start together, so the retry delays nothing.
   *
   * @param isSingleUse Set if only one attempt may reach the root proxy, which rules out a retry in parallel.
   */
  async open<Opened extends Socket>(
    address: string,
    dial: TransportDial<Opened>,
    isSingleUse = false,
    graceMs?: () => number,
  ): Promise<Opened> {
    const delegate = this.#options.delegate?.(address);
    if (delegate !== undefined) return delegate.open(address, dial, isSingleUse, graceMs);
    if (this.mode !== 'auto') return dial(this.mode, () => undefined);
    const fallback = this.#memory.get(address);
    const isRetry = fallback !== undefined && !isSingleUse && this.#memory.takeRetry(address);
    const prefersDirect = fallback === undefined || isRetry;
    const latestSuccess = this.#healthy.get(address);
    const isExpected = this.#alerts === 0 ? latestSuccess !== undefined : this.#alerts % MAX_ALERTS > 0;
    const isPatient = this.#options.toleratesOverload === true && isExpected && !isRetry;
    const progress: DialFailures = {};
    const winners = new Map<Opened, Transport>();
    const attempt = async (transport: Transport): Promise<Opened> => {
      const earlier = progress.direct ?? progress.websocket;
      if (isUnreachable(earlier) || (isPatient && (isTimeout(earlier) || isAlert(earlier)))) throw earlier;
      try {
        const opened = await dial(transport, () => (progress.hasUpgraded = true));
        winners.set(opened, transport);
        return opened;
      } catch (error) {
        progress[transport] = error;
        throw error;
      }
    };
    const order: readonly Transport[] = prefersDirect ? ['direct', 'websocket'] : ['websocket', 'direct'];
    const silentMs = isRetry ? 0 : isPatient ? Infinity : FALLBACK_MS;
    const race = raceConnections(order, silentMs, attempt, undefined, undefined, isRetry ? undefined : graceMs);
    const opened = await race.catch((error: unknown) => {
      // Keep the address marked healthy if a concurrent dial to it has succeeded in the meantime.
      if (isTimeout(progress.direct) && this.#healthy.get(address) === latestSuccess) this.#healthy.delete(address);
      this.#alerts = isAlert(prefersDirect ? progress.direct : progress.websocket) ? this.#alerts + 1 : 0;
      throw selectFailure(progress, fallback === undefined) ?? error;
    });
    this.#latestAddress = address;
    this.#alerts = 0;
    if (winners.get(opened) === 'direct') this.#useDirect(address, opened);
    else if (!this.#lacksOnlyBackend(address, progress.direct)) this.#useWebSocket(address, progress.direct);
    return opened;
  }

  /**
   * Reports whether a direct dial failed only because one root proxy is down. A load balancer that routes by server
   * name then closes the connection, whereas a WebSocket reaches another root proxy and is relayed from there. If that
   * fallback were remembered, the connections to all other root proxies would be relayed too.
   */
  #lacksOnlyBackend(address: string, failure: unknown): boolean {
    return this.#openDirect.has(address) && failure instanceof ConnectError && failure.reason === 'server-closed';
  }

  #countDirect(address: string, change: 1 | -1): void {
    const count = (this.#openDirect.get(address) ?? 0) + change;
    if (count === 0) this.#openDirect.delete(address);
    else this.#openDirect.set(address, count);
  }

  #useDirect(address: string, socket: Socket): void {
    this.#directDials += 1;
    this.#healthy.set(address, this.#directDials);
    this.#countDirect(address, 1);
    socket.once('close', () => this.#countDirect(address, -1));
    if (this.#memory.forget(address)) this.#options.onChange?.(address, DIRECT_WORKS);
  }

  #useWebSocket(address: string, failure: unknown): void {
    this.#healthy.delete(address);
    const known = this.#memory.get(address)?.cause;
    const cause = failure instanceof ConnectError ? describeDirectFailure(failure) : known;
    this.#memory.remember(address, cause ?? 'the handshake got no response');
    if (known === undefined) this.#options.onChange?.(address, this.choice(address));
  }
}

/** Reports whether a dial failed before any handshake. Both transports use the same address, so both would fail. */
function isUnreachable(failure: unknown): boolean {
  return failure instanceof ConnectError && (failure.stage === 'resolve' || failure.stage === 'tcp');
}

function isTimeout(failure: unknown): boolean {
  return failure instanceof ConnectError && failure.stage === 'deadline';
}

/** Reports whether a dial received the alert that an overloaded root proxy sends. */
function isAlert(failure: unknown): boolean {
  return failure instanceof ConnectError && errorCode(failure.cause) === 'ERR_SSL_TLSV1_ALERT_INTERNAL_ERROR';
}

/**
 * Describes a failed direct handshake. Omits the error's hint, which assumes that there is no proxy or load balancer.
 */
function describeDirectFailure({ reason, problem }: ConnectError): string {
  return reason === 'other-service' ? 'another server answered, such as a load balancer or a proxy' : problem;
}

/** Returns the failure that best explains why neither transport worked. */
function selectFailure({ direct, websocket, hasUpgraded }: DialFailures, prefersDirect: boolean): unknown {
  if (websocket instanceof WebSocketConnectError && direct instanceof ConnectError) {
    const detail = `direct TLS failed (${describeDirectFailure(direct)}), and ${websocket.detail}`;
    return new WebSocketConnectError('tls', websocket.address, detail, {
      cause: websocket.cause,
      reason: direct.reason,
    });
  }
  // A failure after the upgrade comes from the root proxy itself. The direct attempt may never have got that far.
  const isConclusive = hasUpgraded === true && websocket instanceof ConnectError && websocket.stage === 'tls';
  return isConclusive || !prefersDirect ? (websocket ?? direct) : direct;
}

let processSelector: TransportSelector | (() => TransportSelector) | undefined;

/**
 * Sets the selector that this process uses for a user's connections to the root cluster. Services set none. If
 * `selector` is a function, it is called on first use, so that offline commands need not read any settings.
 */
export function setClientTransport(selector: typeof processSelector): void {
  processSelector = selector;
}

export function clientTransport(): TransportSelector | undefined {
  if (typeof processSelector === 'function') processSelector = processSelector();
  return processSelector;
}
