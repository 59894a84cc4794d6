import { setTimeout as delay } from 'node:timers/promises';
import type { Target } from '@xylem/base';
import type { ClaimingProxy } from '@xylem/discovery';
import type { Denial } from '@xylem/policy';
import type { peer } from '@xylem/wire/peer';
import { now } from '@xylem/proxy/clock';
import type { Tunnel } from '../tunnels/tunnel.ts';
import { RETURN_MS } from '../tunnels/withdrawn-nodes.ts';
import { findAgentRefusal } from './unsupported-agents.ts';
import { selectRoute, noRoute, resolvePort } from './select-route.ts';
import type { LaneRoute, RouteAttempts } from './select-route.ts';
import { describeLocalRoute, RECONNECT_MS, SiteLocator } from './site-locator.ts';
import { SlowPeers } from './slow-peers.ts';
import { CANCELLED } from './pending-dial.ts';
import type { AttemptResult, PendingDial } from './pending-dial.ts';
import type { NextHopDialler } from './next-hop.ts';
import type { DialRouterDeps } from './deps.ts';

/** Maximum number of leaf clusters remembered to distinguish `leaf-offline` from `no-such-leaf`. */
const MAX_KNOWN_LEAVES = 10_000;
const NO_ROUTE: ReadonlySet<AttemptResult['outcome']> = new Set(['leaf-offline', 'no-such-leaf', 'no-such-node']);

/** How long a new dial waits for an agent that is expected to reconnect, and the polling interval. */
const MOVING = { waitMs: RETURN_MS, intervalMs: 200 } as const;
/** A dial with less time left than this stops waiting for slow peers. */
const MIN_ATTEMPT_MS = 1_000;

/** Tries the local tunnels and the peers that may lead to a dial's target, until one of them gives a final result. */
export class RouteFinder {
  /** See `RouteCandidates.isIsolated`. */
  isIsolated = false;
  readonly #self: string;
  readonly #deps: DialRouterDeps;
  readonly #nextHop: NextHopDialler;
  readonly #locator: SiteLocator;
  /** Leaf clusters seen so far, least recently seen first. */
  readonly #knownLeaves = new Set<string>();
  /** The tunnels whose agents have left within `MOVING.waitMs`, by leaf cluster. */
  readonly #departed = new Map<string, Set<Tunnel>>();
  readonly #startedAt = now();

  constructor(self: string, deps: DialRouterDeps, nextHop: NextHopDialler) {
    this.#self = self;
    this.#deps = deps;
    this.#nextHop = nextHop;
    this.#locator = new SiteLocator(self, deps.peers, () => deps.runner.link.view());
  }

  get knownLeaves(): number {
    return this.#knownLeaves.size;
  }

  rememberLeaves(leaves: Iterable<string>): void {
    for (const leaf of leaves) {
      this.#knownLeaves.delete(leaf);
      this.#knownLeaves.add(leaf);
    }
    for (const oldest of this.#knownLeaves) {
      if (this.#knownLeaves.size <= MAX_KNOWN_LEAVES) return;
      this.#knownLeaves.delete(oldest);
    }
  }

  /** Makes dials to the nodes of a closed tunnel wait for a moment, because its agent may be restarting. */
  expectBack(tunnel: Tunnel): void {
    const { leaf } = tunnel.hello;
    const departed = this.#departed.getOrInsert(leaf, new Set()).add(tunnel);
    setTimeout(() => {
      departed.delete(tunnel);
      if (departed.size === 0) this.#departed.delete(leaf);
    }, MOVING.waitMs).unref();
  }

  locate(request: peer.LocateRequest): peer.LocateResponse {
    const leaf = request.target?.leaf ?? '';
    const route = describeLocalRoute(request, [...(this.#deps.tunnels.get(leaf) ?? [])], this.#knownLeaves.has(leaf));
    return { ...route, isExpected: request.target && this.#hasJustLeft(request.target) };
  }

  /** Tries the known routes. If none reaches the target, queries all peers and tries the routes that they report. */
  async route(pending: PendingDial, timeoutMs: number): Promise<AttemptResult> {
    const waitUntil = now() + Math.min(MOVING.waitMs, timeoutMs / 2);
    const { request } = pending;
    const slowPeers = new SlowPeers(
      (proxy) => this.#deps.peers.get(proxy)?.isConnected === true,
      (proxy) => this.#locator.hasSite(proxy, request, Math.max(1, Math.ceil(pending.deadline - now()))),
    );
    let tried: RouteAttempts = { peers: new Set(), unlisted: undefined };
    let result = await this.#tryRoutes(pending, tried, slowPeers);
    while (request.hops === 0 && pending.route.kind === 'none' && isNotDialled(result)) {
      const searchedAt = now();
      const found = await this.#locator.search(request, request.user);
      if (found === undefined)
        return noRoute(
          'overloaded',
          `root proxy ${this.#self} is looking up routes to too many sites at once; try again`,
        );
      if (found.isKnown) this.rememberLeaves([request.leaf]);
      if (found.isOffered) tried = { peers: new Set(), unlisted: undefined };
      result = await this.#tryRoutes(pending, tried, slowPeers);
      if (pending.route.kind === 'none' && isNotDialled(result) && request.resume === undefined) {
        result = await this.#trySlowPeers(pending, slowPeers, result);
        // Search again meanwhile, because the agent leaves a peer that is dead.
        if (slowPeers.awaited.length > 0) continue;
      }
      // A resume does not wait here, because the user's endpoint retries it.
      const mayWait = isNotDialled(result) && request.resume === undefined && now() < waitUntil;
      if (!mayWait || !(await this.#isAgentExpected(request, result, searchedAt))) break;
      await delay(MOVING.intervalMs, undefined, { ref: false });
    }
    const isUnknown = result.outcome === 'no-such-node' || result.outcome === 'no-such-leaf';
    if (!isUnknown || request.hops > 0 || request.resume !== undefined || pending.route.kind !== 'none') return result;
    const offline = await this.#deps.findOffline?.(request);
    if (offline === undefined) return result;
    const detail = `its machine ${request.leaf}/${offline.agent} is offline`;
    if (offline.hasLeft || this.#deps.peers.names().length === 0) return noRoute('leaf-offline', detail);
    // The agent may be connected to a peer that has not yet reported the agent's new node list.
    return noRoute('no-such-node', `${detail}, or no longer offers it`);
  }

  /** Whether a target without a route may be about to get one, because it, its agent or a root proxy is restarting. */
  async #isAgentExpected(request: PendingDial['request'], result: AttemptResult, searchedAt: number): Promise<boolean> {
    if (this.#deps.isStarting?.(request.leaf) === true) return true;
    if (this.#hasJustLeft(request) || this.#locator.isExpected(request, searchedAt)) return true;
    if (this.#locator.areAgentsMoving && this.#mayBeOffline(request.leaf, result)) return true;
    if (now() - this.#startedAt >= RECONNECT_MS) return false;
    // This root proxy has just started. Only an agent that the registry has not seen leave is on its way here.
    const absent = await this.#deps.findOffline?.(request);
    return absent === undefined ? result.outcome === 'leaf-offline' : !absent.hasLeft;
  }

  #hasJustLeft({ leaf, node, port }: Target): boolean {
    if ([...(this.#deps.tunnels.get(leaf) ?? [])].some(({ withdrawn }) => withdrawn.has(node))) return true;
    return [...(this.#departed.get(leaf) ?? [])].some((tunnel) => resolvePort(tunnel, node, port) !== undefined);
  }

  /**
   * Whether the site may exist but be offline. With `tunnelsPerAgent`, claims are not broadcast, so even `no-such-leaf`
   * can mean that the only root proxy that knew of the site has failed.
   */
  #mayBeOffline(leaf: string, { outcome }: AttemptResult): boolean {
    return outcome === 'leaf-offline' || (outcome === 'no-such-leaf' && this.#hasHiddenClaims(leaf));
  }

  #hasHiddenClaims(leaf: string): boolean {
    return (this.#deps.runner.link.view()?.selectedFor(leaf).length ?? 0) > 0;
  }

  /** Gives the rest of a dial's time to a slow peer that reports the site. Returns `earlier` if none has done so yet. */
  async #trySlowPeers(pending: PendingDial, slowPeers: SlowPeers, earlier: AttemptResult): Promise<AttemptResult> {
    const { request } = pending;
    if (earlier.outcome !== 'no-such-node' && this.#hasHiddenClaims(request.leaf))
      for (const proxy of this.#locator.listUnanswered(request)) slowPeers.add(proxy);
    const proxy = await slowPeers.take(MOVING.intervalMs);
    if (pending.isOver) return CANCELLED;
    if (proxy !== undefined) {
      pending.route = { kind: 'peer', proxy };
      const answer = await this.#forward(pending, { ...pending.route, isLastResort: true });
      if (answer !== undefined && !isNotDialled(answer)) return answer;
      pending.route = { kind: 'none' };
      if (answer !== undefined)
        return answer.outcome === 'no-such-node' || answer.outcome === 'denied' ? answer : earlier;
    }
    const late = proxy ?? slowPeers.awaited[0];
    if (late === undefined || pending.deadline - now() >= MIN_ATTEMPT_MS) return earlier;
    const detail = `root proxy ${late}, which may serve site ${request.leaf}, did not respond in time; try again`;
    return noRoute('timed-out', detail);
  }

  #forward(pending: PendingDial, route: LaneRoute): Promise<AttemptResult | undefined> {
    const { leaf, node, port, user, hops } = pending.request;
    return this.#nextHop.sendOpenRequest(pending, route, { target: { leaf, node, port }, hops: hops + 1, user });
  }

  /** Tries routes in order of preference. Once a request has reached an agent, no other route is tried. */
  async #tryRoutes(pending: PendingDial, tried: RouteAttempts, slowPeers: SlowPeers): Promise<AttemptResult> {
    const { request } = pending;
    const { leaf } = request;
    const findRefusal = ({ hello }: Tunnel): Denial | undefined =>
      findAgentRefusal(hello, request, this.#deps.authorizer);
    let overload: AttemptResult | undefined;
    while (!pending.isOver) {
      const tunnels = [...(this.#deps.tunnels.get(leaf) ?? [])];
      const holders = (): readonly ClaimingProxy[] => this.#locator.holders(request, tried.peers);
      const isKnown = this.#knownLeaves.has(leaf);
      const route = selectRoute(
        request,
        { tunnels, holders, isKnown, isIsolated: this.isIsolated, findRefusal },
        tried,
      );
      pending.route = route;
      if (route.kind === 'none') return overload ?? route;
      if (route.kind === 'tunnel') {
        const result = await this.#nextHop.dialThroughTunnel(pending, route.tunnel, route.port);
        if (result !== undefined) return result;
        continue;
      }
      tried.peers.add(route.proxy);
      // A resume is retried by the user's endpoint, so it waits for no slow peer.
      const mayWait = request.resume === undefined;
      const peer = this.#deps.peers.get(route.proxy);
      const answer =
        mayWait && peer?.isSilent === true && peer.isConnected ? undefined : await this.#forward(pending, route);
      if (answer === undefined) slowPeers.add(route.proxy);
      if (answer === undefined || answer.outcome === 'tunnel-lost' || isNotDialled(answer))
        this.#locator.forget(request, route.proxy);
      // If `via` names only the peer, the peer itself is overloaded and has not contacted an agent. Try the next peer
      // here, because the user cannot choose a different peer.
      if (answer?.outcome === 'overloaded' && pending.response?.via.length === 1) overload = answer;
      else if (answer !== undefined && !isNotDialled(answer)) return answer;
      if (answer?.outcome === 'no-such-node') tried.unlisted = noRoute('no-such-node', answer.detail);
      if (answer?.reason === 'agent-too-old')
        tried.refused = { ...noRoute('denied', answer.detail), reason: answer.reason };
    }
    return CANCELLED;
  }
}

/** Whether the result guarantees that the node was not dialled, so that it is safe to try another route. */
function isNotDialled({ outcome, reason }: AttemptResult): boolean {
  return NO_ROUTE.has(outcome) || reason === 'agent-too-old';
}
