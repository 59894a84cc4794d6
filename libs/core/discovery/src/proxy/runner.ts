import { assert, Driver } from '@xylem/base';
import type { Clock, Incarnation, TunnelId } from '@xylem/base';
import type { FenceMark } from '../agent/dial-fence.ts';
import type { RegistryHello, SessionReply, SessionRequest } from '../registry/types.ts';
import type { RegistryLink } from './registry-link.ts';
import type { LinkEffect, LinkEvent } from './registry-types.ts';
import type { RootDiscovery } from './root-discovery.ts';
import type { ClaimResponse, RootEffect, RootEvent } from './types.ts';
import type { SiteList } from '../shared/gossip.ts';

/** Range of registry protocol versions that this build supports. */
const VERSIONS = { minVersion: 1, maxVersion: 1 } as const;

export type TunnelEffect = Extract<RootEffect, { readonly tunnel: TunnelId }>;

/** Performs a root proxy's tunnel I/O. Implemented by apps/root-proxy and libs/testing/simulator. */
export interface TunnelHost {
  /** Performs an effect on a tunnel. The tunnel may already have closed during an earlier effect. */
  tell(effect: TunnelEffect): void;
  /** Called when `siteLists` has been replaced. */
  siteListsChanged?(): void;
  /** Called when all tunnels have closed or the drain deadline has passed. */
  drained(): void;
}

/** Performs a root proxy's registry I/O. Implemented by apps/root-proxy and libs/testing/simulator. */
export interface SessionHost {
  /** Connects and sends the hello. The host then passes `session` to the runner's `received` and `sessionEnded`. */
  openSession(session: number, registry: string, hello: RegistryHello): ProxySession;
  registered(incarnation: Incarnation): void;
  registryLost(): void;
  /** Called when leaving has finished. `isClean` is true if the registry removed this root proxy's records. */
  left(isClean: boolean): void;
}

export interface ProxySession {
  send(request: Exclude<SessionRequest, { type: 'hello' }>): void;
  close(): void;
}

/** Names and addresses under which a root proxy registers. */
export type ProxyRegistrationInfo = Omit<RegistryHello, keyof typeof VERSIONS | 'incarnation' | 'newestRevision'>;

/**
 * Runs RootDiscovery and RegistryLink together, passing claims to the registry and membership updates to RootDiscovery.
 */
export class ProxyRunner {
  readonly claims: RootDiscovery;
  readonly link: RegistryLink;
  /** The site proxies by leaf cluster, as the registry last sent them. */
  siteLists: ReadonlyMap<string, SiteList> = new Map();
  readonly #clock: Clock;
  #tunnelHost: TunnelHost | undefined;
  #claimsDriver: Driver<RootEvent, RootEffect> | undefined;
  #linkDriver: Driver<LinkEvent, LinkEffect> | undefined;
  #session: { readonly number: number; readonly stream: ProxySession } | undefined;
  /** Fencing tokens of the tunnels whose claims are recorded. */
  readonly #tokens = new Map<TunnelId, bigint>();
  #incarnation = 0n;

  constructor(claims: RootDiscovery, link: RegistryLink, clock: Clock) {
    this.claims = claims;
    this.link = link;
    this.#clock = clock;
  }

  /** Starts granting claims. This does not require a registry. */
  serve(host: TunnelHost): void {
    this.#tunnelHost = host;
    this.#claimsDriver = new Driver(this.claims, this.#clock, (effect) => this.#performForClaims(effect, host));
  }

  /** Starts maintaining a registry session. `introduce` is called for each new session. */
  register(introduce: () => ProxyRegistrationInfo, host: SessionHost): void {
    this.#linkDriver = new Driver(this.link, this.#clock, (effect) => this.#performForLink(effect, introduce, host));
    this.#linkDriver.start();
  }

  feed(event: RootEvent): void {
    assert(this.#claimsDriver !== undefined, `${event.type} received before serve() was called`);
    this.#claimsDriver.feed(event);
    if (event.type === 'tunnelClosed') this.#tokens.delete(event.tunnel);
  }

  /**
   * Returns the incarnation and fencing token to send with each dial on a tunnel. The agent uses them to reject dials
   * from a root proxy that has been replaced.
   */
  markOf(tunnel: TunnelId): FenceMark {
    return { incarnation: this.#incarnation, token: this.#tokens.get(tunnel) ?? 0n };
  }

  received(session: number, reply: SessionReply): void {
    if (this.#session?.number !== session) return;
    if (isClaimResponse(reply)) return this.feed(reply);
    if (reply.type === 'siteListsReceived') {
      this.siteLists = new Map(reply.lists.map((list) => [list.site, list]));
      return this.#tunnelHost?.siteListsChanged?.();
    }
    this.#linkDriver?.feed({ ...reply, session });
    if (reply.type === 'refused') this.#closeSession();
  }

  sessionEnded(session: number, detail: string): void {
    if (this.#session?.number === session) this.#session = undefined;
    this.#linkDriver?.feed({ type: 'sessionEnded', session, detail });
  }

  /** Removes this root proxy's records from the registry. The host's `left` is called within the deadline. */
  leave(deadlineMs: number): void {
    this.#linkDriver?.feed({ type: 'leaveRequested', deadlineMs });
  }

  /** Stops immediately, without draining or deregistering. */
  stop(): void {
    this.#claimsDriver?.stop();
    this.#linkDriver?.stop();
    this.#closeSession();
  }

  #performForClaims(effect: RootEffect, host: TunnelHost): void {
    switch (effect.type) {
      case 'recordClaim':
      case 'releaseClaim':
        // Without a session the request is dropped. RootDiscovery gets `registryLost` and retries on the next session.
        return this.#session?.stream.send(effect);
      case 'deregister':
        return this.#linkDriver?.feed({ type: 'drainRequested' });
      case 'drained':
        return host.drained();
      case 'confirmClaim':
        this.#tokens.set(effect.tunnel, effect.token);
        return host.tell(effect);
      default:
        return host.tell(effect);
    }
  }

  #performForLink(effect: LinkEffect, introduce: () => ProxyRegistrationInfo, host: SessionHost): void {
    switch (effect.type) {
      case 'openSession': {
        const { session, registry, incarnation } = effect;
        const hello = { ...VERSIONS, ...introduce(), incarnation, newestRevision: this.link.view()?.revision ?? 0n };
        this.#session = { number: session, stream: host.openSession(session, registry, hello) };
        return;
      }
      case 'closeSession':
        return this.#closeSession();
      case 'sendHeartbeat':
        return this.#session?.stream.send({ type: 'heartbeat', sequence: effect.sequence });
      case 'sendDrain':
        return this.#session?.stream.send({ type: 'drain' });
      case 'sendLeave':
        return this.#session?.stream.send({ type: 'leave' });
      case 'reportConnected':
        if (effect.incarnation !== this.#incarnation) this.#voidTokens();
        this.#incarnation = effect.incarnation;
        host.registered(effect.incarnation);
        return this.feed({ type: 'registryConnected', incarnation: effect.incarnation });
      case 'reportLost':
        host.registryLost();
        return this.feed({ type: 'registryLost' });
      case 'reportMembership':
        return this.feed({ type: 'membershipChanged', snapshot: effect.snapshot });
      case 'reportClaims':
        return this.feed({ ...effect, type: 'claimsObserved' });
      case 'reportLeft':
        this.#closeSession();
        return host.left(effect.clean);
    }
  }

  /**
   * Clears the fencing tokens of active claims. A tunnel that has lost its claim keeps its old token, so that the agent
   * can reject dials on that tunnel as stale.
   */
  #voidTokens(): void {
    for (const { tunnel, state } of this.claims.status().tunnels)
      if (state === 'claimed' || state === 'provisional') this.#tokens.delete(tunnel);
  }

  #closeSession(): void {
    this.#session?.stream.close();
    this.#session = undefined;
  }
}

export function isClaimResponse(reply: SessionReply): reply is ClaimResponse {
  return 'request' in reply;
}
