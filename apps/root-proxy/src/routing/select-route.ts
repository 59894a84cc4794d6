import type { DialOutcome } from '@xylem/connection';
import { isUdp, formatPort, formatPortRange, isNetworkHost, matchesNetworkPattern } from '@xylem/base';
import type { PortRange, Target } from '@xylem/base';
import type { ClaimingProxy } from '@xylem/discovery';
import type { Denial, DenialReason } from '@xylem/policy';
import type { RouteSummary } from '../telemetry/events.ts';
import type { Tunnel } from '../tunnels/tunnel.ts';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';

/** The next hop of a dial: a local tunnel or a peer. */
export type LaneRoute =
  | { readonly kind: 'tunnel'; readonly tunnel: Tunnel }
  | {
      readonly kind: 'peer';
      readonly proxy: string;
      /** Whether no other route is left, so that the peer gets all of the dial's time. */
      readonly isLastResort?: boolean;
    };
export type DialRoute = LaneRoute | { readonly kind: 'none' };

/** The reason why no route exists, with a one-line message for the user. */
export interface NoRoute {
  readonly kind: 'none';
  readonly outcome: Exclude<DialOutcome, 'connected'>;
  readonly detail: string;
  /** Set if the outcome is `denied`. */
  readonly reason?: DenialReason;
}

export interface RouteCandidates {
  /** Tunnels on this root proxy. */
  readonly tunnels: readonly Tunnel[];
  /** Returns the other root proxies that hold a claim for the leaf cluster. */
  readonly holders: () => readonly ClaimingProxy[];
  /** Whether the leaf cluster has been seen before. */
  readonly isKnown: boolean;
  /**
   * Set if this root proxy cannot reach a registry although a peer can. The load balancer and the peers have then
   * removed this root proxy, so its agents may be unable to open new lanes to it.
   */
  readonly isIsolated?: boolean;
  /** Returns why the tunnel's agent must not serve the dial. Another agent may still serve it. */
  readonly findRefusal?: (tunnel: Tunnel) => Denial | undefined;
}

/** The peers that a dial has already tried. */
export interface RouteAttempts {
  readonly peers: Set<string>;
  /** Set if a peer that serves the leaf cluster reported that the node does not exist. */
  unlisted: NoRoute | undefined;
  /** Set if a peer reported that only an agent that must not serve the dial offers the target. */
  refused?: NoRoute;
}

export type RouteQuery = Pick<RouterDialRequest, 'leaf' | 'node' | 'port' | 'hops'> & {
  readonly resume?: { readonly agent: string } | undefined;
};
/** A route with the port to dial. For a tunnel, port 0 has been resolved to the node's port. */
type SelectedRoute = LaneRoute & { readonly port: number };

/**
 * Maximum number of peers to try once a peer has reported the node as unknown. SiteLocator then asks all peers at once.
 */
const MAX_PEERS_TRIED = 3;
const MAX_CONNECTIONS_PER_TUNNEL = 10_000;
/**
 * Paths whose latency is this close to the lowest count as equal, so that jitter does not send all dials the same way.
 */
const PATH_TOLERANCE = { ms: 5, ratio: 1.2 } as const;

/**
 * Selects the best remaining route for a dial. Agents of one leaf cluster may offer different nodes, so only tunnels
 * that offer the node are considered.
 *
 * The order of preference is a local tunnel (claimed ones first, then the nearest, then the least used), the ready peer
 * with the shortest path, a draining or unresponsive local tunnel, and a draining peer. An isolated root proxy treats
 * all of its tunnels as unresponsive. A dial from a peer is never forwarded again.
 */
export function selectRoute(
  dial: RouteQuery,
  { tunnels, holders, isKnown, isIsolated = false, findRefusal }: RouteCandidates,
  tried: RouteAttempts,
): SelectedRoute | NoRoute {
  const { leaf, node, hops, resume } = dial;
  // An agent whose name equals the node name takes precedence over other agents that offer the same node.
  const own = tunnels.filter((tunnel) => tunnel.hello.agent === node && offeredPorts(tunnel, node) !== undefined);
  // If the target is both the name of a listed node and a host in another agent's network, prefer the listed node.
  const listing = isNetworkHost(node) ? tunnels.filter((tunnel) => offeredPorts(tunnel, node) !== undefined) : [];
  const fitting = (own.length > 0 ? own : listing.length > 0 ? listing : tunnels).filter(
    ({ hello }) => resume === undefined || hello.agent === resume.agent,
  );
  const serving = fitting.filter((tunnel) => findRefusal?.(tunnel) === undefined);
  const mayLeave = hops === 0 && (tried.unlisted === undefined || tried.peers.size < MAX_PEERS_TRIED);
  for (const isLast of [false, true]) {
    const here = chooseTunnel(
      serving.filter(({ isDraining, isUnresponsive }) => (isDraining || isUnresponsive || isIsolated) === isLast),
      dial,
    );
    if (here !== undefined) return here;
    const others = mayLeave ? holders() : [];
    const untried = others.filter(({ proxy, isReady }) => isReady !== isLast && !tried.peers.has(proxy));
    const peer = pickRandom(keepNearest(untried, ({ pathMs }) => pathMs));
    if (peer !== undefined) return { kind: 'peer', proxy: peer.proxy, port: dial.port };
  }
  const excluded = chooseTunnel(fitting, dial);
  const refusal = excluded?.kind === 'tunnel' ? findRefusal?.(excluded.tunnel) : undefined;
  if (refusal !== undefined) return { kind: 'none', outcome: 'denied', ...refusal };
  if (tried.refused !== undefined) return tried.refused;
  const unlisted = fitting.length > 0 ? explainMissingNode(fitting, dial) : tried.unlisted;
  if (unlisted !== undefined) return unlisted;
  return isKnown
    ? noRoute('leaf-offline', `no agent of site ${leaf} is connected`)
    : noRoute('no-such-leaf', `no site named ${leaf} is known`);
}

/** Picks one of the tunnels. Returns undefined if the dial is new and no tunnel offers its node and port. */
function chooseTunnel(
  tunnels: readonly Tunnel[],
  { leaf, node, port, resume }: RouteQuery,
): SelectedRoute | NoRoute | undefined {
  const listing = tunnels.flatMap((tunnel) => {
    // Route a resume even if the agent no longer lists the node. Only the agent knows whether the connection has ended.
    const real = resolvePort(tunnel, node, port) ?? (resume === undefined ? undefined : port);
    return real === undefined ? [] : [{ kind: 'tunnel', tunnel, port: real } as const];
  });
  const claimed = listing.filter(({ tunnel }) => tunnel.hasClaim);
  const fitting = claimed.length > 0 ? claimed : listing;
  const free = fitting.filter(({ tunnel }) => tunnel.uses < MAX_CONNECTIONS_PER_TUNNEL);
  if (fitting.length > 0 && free.length === 0) {
    const detail = `site ${leaf} has reached the limit of ${MAX_CONNECTIONS_PER_TUNNEL} connections per tunnel on this root proxy`;
    return noRoute('overloaded', detail);
  }
  const nearest = keepNearest(free, ({ tunnel }) => tunnel.roundTripMs);
  const least = Math.min(...nearest.map(({ tunnel }) => tunnel.uses));
  return pickRandom(nearest.filter(({ tunnel }) => tunnel.uses === least));
}

/** Keeps the items whose latency is unknown or within PATH_TOLERANCE of the lowest. */
function keepNearest<Item>(items: readonly Item[], getMs: (item: Item) => number | undefined): readonly Item[] {
  const shortestMs = Math.min(...items.map((item) => getMs(item) ?? Infinity));
  const limitMs = Math.max(shortestMs + PATH_TOLERANCE.ms, shortestMs * PATH_TOLERANCE.ratio);
  return items.filter((item) => (getMs(item) ?? 0) <= limitMs);
}

function pickRandom<Item>(items: readonly Item[]): Item | undefined {
  return items[Math.floor(Math.random() * items.length)];
}

function offeredPorts({ hello }: Tunnel, node: string): readonly number[] | undefined {
  return hello.nodes.find(({ name }) => name === node)?.ports;
}

/** Returns the port ranges of the tunnel's networks that contain the host. */
function networkPorts({ hello: { networks = [] } }: Tunnel, host: string): readonly PortRange[] {
  return networks.flatMap(({ pattern, ports }) => (matchesNetworkPattern(pattern, host) ? ports : []));
}

/** Returns the port to dial, or undefined if the node does not offer it or port 0 is ambiguous. */
export function resolvePort(tunnel: Tunnel, node: string, port: number): number | undefined {
  const ports = offeredPorts(tunnel, node);
  if (ports === undefined)
    return networkPorts(tunnel, node).some(({ from, to }) => from <= port && port <= to) ? port : undefined;
  if (port !== 0) return ports.includes(port) ? port : undefined;
  const [only, ...more] = new Set(ports.filter((each) => !isUdp(each)));
  return more.length === 0 ? only : undefined;
}

/** Explains why none of the tunnels offers the requested node and port. */
function explainMissingNode(tunnels: readonly Tunnel[], { leaf, node, port }: RouteQuery): NoRoute {
  const listed = tunnels.flatMap((tunnel) => offeredPorts(tunnel, node) ?? []);
  const [name, names] = [
    `${node}.${leaf}`,
    [...new Set(listed)]
      .sort((a, b) => a - b)
      .map(formatPort)
      .join(', '),
  ];
  if (!tunnels.some((tunnel) => offeredPorts(tunnel, node) !== undefined))
    return explainMissingHost(tunnels, { leaf, node, port });
  if (port !== 0)
    return noRoute('no-such-node', `node ${name} has no port ${formatPort(port)}; available ports: ${names}`);
  return noRoute('invalid', `specify a port of node ${name}, one of: ${names}`);
}

/** Explains why a name that is not a listed node cannot be reached through a network either. */
function explainMissingHost(tunnels: readonly Tunnel[], { leaf, node, port }: Target): NoRoute {
  const ranges = [...new Set(tunnels.flatMap((tunnel) => networkPorts(tunnel, node)).map(formatPortRange))].join(', ');
  if (ranges === '') {
    const what = isNetworkHost(node) ? `${node}, as a node or in a network` : `node ${node}`;
    return noRoute('no-such-node', `no connected agent of site ${leaf} offers ${what}`);
  }
  if (port === 0) return noRoute('invalid', `specify a port of ${node}.${leaf}; available ports: ${ranges}`);
  const detail = `the network of ${node}.${leaf} does not offer port ${formatPort(port)}; available ports: ${ranges}`;
  return noRoute('no-such-node', detail);
}

export function noRoute(outcome: NoRoute['outcome'], detail: string): NoRoute {
  return { kind: 'none', outcome, detail };
}

export function summarizeRoute(route: DialRoute): RouteSummary {
  return route.kind === 'tunnel' ? { kind: 'tunnel', agent: route.tunnel.hello.agent } : route;
}

export function releaseRoute(route: DialRoute): void {
  if (route.kind === 'tunnel') route.tunnel.use(-1);
}
