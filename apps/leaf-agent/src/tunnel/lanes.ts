import { EventEmitter, once } from 'node:events';
import { setImmediate as turnOver, setTimeout as pause } from 'node:timers/promises';
import { outcomeToWire, openLane } from '@xylem/connection';
import type { Lane, StreamPeer } from '@xylem/connection';
import type { HttpProxy } from '@xylem/net';
import { parseIdentity } from '@xylem/trust/pki';
import type { TlsSource } from '@xylem/trust/pki';
import { systemResolver } from '../nodes/resolve.ts';
import type { TunnelDials } from './dials.ts';

type Dials = Pick<TunnelDials, 'dial'>;

export interface LanesOptions {
  /** The load balancer's host:port. */
  readonly root: string;
  /** The way there. */
  readonly proxy: HttpProxy | undefined;
  readonly domain: string;
  readonly tls: TlsSource;
  /** The reason to refuse the root proxy with this certificate; undefined when the agent may use it. */
  readonly refusal: (peer: StreamPeer | undefined) => string | undefined;
}

/** A root proxy with a tunnel of this agent. */
interface Reached {
  /** By the agent's own name of each tunnel. */
  readonly tunnels: Map<string, Dials>;
  /** Lanes without a connection. */
  readonly free: Set<Lane>;
  readonly opening: Set<Promise<void>>;
  /** Lanes that were asked for and are not being opened yet. */
  wanted: number;
}

const OPEN_TIMEOUT_MS = 5_000;
const RETRY_MS = 200;
/** Without a name, so many attempts may land elsewhere. */
const MAX_ATTEMPTS = 32;
/** Free lanes to one root proxy, those that are being opened included: whatever it asks for, they cost 15 MB. */
const MAX_FREE = 256;
const WELCOME_MS = 2_000;
/** The root proxy closes a lane that it does not need long before this. */
const QUIET_MS = 180_000;

/** Opens a lane whenever a root proxy wants one, and serves the dials that come on it, one after the other. */
export class Lanes {
  readonly #options: LanesOptions;
  readonly #reached = new Map<string, Reached>();
  /** Emits the name of each new tunnel. */
  readonly #opened = new EventEmitter().setMaxListeners(MAX_FREE);
  #looksForDirect = false;

  constructor(options: LanesOptions) {
    this.#options = options;
  }

  tunnelOpened(proxy: string, tunnelId: string, dials: Dials): void {
    const reached = this.#reached.get(proxy) ?? { tunnels: new Map(), free: new Set(), opening: new Set(), wanted: 0 };
    reached.tunnels.set(tunnelId, dials);
    this.#reached.set(proxy, reached);
    this.#opened.emit(tunnelId);
  }

  /** Free lanes go with the last tunnel to their root proxy. */
  tunnelClosed(proxy: string, tunnelId: string): void {
    const reached = this.#reached.get(proxy);
    reached?.tunnels.delete(tunnelId);
    if (reached === undefined || reached.tunnels.size > 0) return;
    this.#reached.delete(proxy);
    for (const lane of reached.free) lane.close();
  }

  /** The root proxy has a dial and no free lane. */
  wanted(proxy: string): void {
    const reached = this.#reached.get(proxy);
    if (reached === undefined) return;
    reached.wanted += 1;
    this.#openWanted(proxy, reached);
  }

  /** Resolves when the lanes that the root proxy wanted until now are open, or failed. */
  async opened(proxy: string): Promise<void> {
    await Promise.all([...(this.#reached.get(proxy)?.opening ?? [])]);
  }

  #openWanted(proxy: string, reached: Reached): void {
    const { free, opening } = reached;
    while (reached.wanted > 0 && free.size + opening.size < MAX_FREE) {
      reached.wanted -= 1;
      const attempt: Promise<void> = this.#open(proxy).finally(() => opening.delete(attempt));
      opening.add(attempt);
    }
  }

  async #open(proxy: string): Promise<void> {
    const isNamed = this.#reached.size > 1;
    // A named lane gets there at once, but another root proxy may have to relay it.
    if (isNamed) void this.#lookForDirect();
    const giveUpAt = performance.now() + OPEN_TIMEOUT_MS;
    // Without a name the next attempt may reach another root proxy.
    for (let attempt = 0; attempt < MAX_ATTEMPTS && this.#reached.has(proxy); attempt += 1) {
      const leftMs = giveUpAt - performance.now();
      if (leftMs < 1) return;
      const reached = await this.#openOne(isNamed ? proxy : undefined, leftMs);
      if (reached === proxy) return;
      // While root proxies are replaced, the balancer may have none for a moment.
      if (reached === undefined) await pause(RETRY_MS);
    }
  }

  /** Opens one lane without a name, which no root proxy relays, for whichever root proxy it reaches. */
  async #lookForDirect(): Promise<void> {
    if (this.#looksForDirect) return;
    this.#looksForDirect = true;
    await this.#openOne(undefined, OPEN_TIMEOUT_MS);
    this.#looksForDirect = false;
  }

  /** Returns the root proxy that the lane has reached and now is served for; undefined when there is none. */
  async #openOne(named: string | undefined, timeoutMs: number): Promise<string | undefined> {
    const { root, proxy: httpProxy, domain, tls, refusal } = this.#options;
    // The balancer may choose a frozen root proxy, and another one for the second attempt.
    const address = [root, root];
    const serverName = named === undefined ? domain : `${named}.${domain}`;
    const resolve = systemResolver;
    const options = { address, proxy: httpProxy, tls, serverName, resolve, timeoutMs: Math.ceil(timeoutMs) };
    // The dial that waits for the lane tells of the failure.
    const opened = await openLane(options).catch(() => undefined);
    if (opened === undefined) return undefined;
    const { lane, peer } = opened;
    const identity = parseIdentity(peer.uris, domain);
    if (identity.kind !== 'proxy' || refusal(peer) !== undefined) {
      lane.close();
      return undefined;
    }
    const { proxy } = identity;
    void this.#serve(proxy, lane);
    return proxy;
  }

  async #serve(proxy: string, lane: Lane): Promise<void> {
    while (lane.isOpen) await this.#serveNext(proxy, lane);
  }

  async #serveNext(proxy: string, lane: Lane): Promise<void> {
    const reached = this.#reached.get(proxy);
    if (reached === undefined || reached.free.size >= MAX_FREE) return lane.close();
    reached.free.add(lane);
    const message = await lane.next(QUIET_MS);
    reached.free.delete(lane);
    if (message === undefined) return lane.close();
    if (message.$case !== 'open') return lane.fail('protocol-error', 'a dial begins by open');
    this.#openWanted(proxy, reached);
    const { tunnelId = '' } = message.value.claim ?? {};
    // A dial may be faster than the welcome of its tunnel, which comes on another connection.
    if (!reached.tunnels.has(tunnelId)) {
      await once(this.#opened, tunnelId, { signal: AbortSignal.timeout(WELCOME_MS) }).catch(() => undefined);
    }
    const dials = reached.tunnels.get(tunnelId);
    const done = lane.done();
    if (dials === undefined) {
      const detail = 'the leaf agent has closed this tunnel';
      lane.send({ $case: 'outcome', value: { code: outcomeToWire('tunnel-lost'), detail, via: [] } });
    } else if (await dials.dial(lane, message.value)) {
      return done;
    }
    // A turn of the event loop for each: thousands of dials that are refused at once fit into one read.
    await turnOver();
  }
}
