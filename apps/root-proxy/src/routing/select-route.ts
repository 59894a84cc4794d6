import type { DialOutcome } from '@xylem/connection';
import { isUdp, portName } from '@xylem/base';
import type { Holder } from '@xylem/control';
import type { Tunnel } from '../tunnels/tunnel.ts';
import type { RouterDialRequest } from './types.ts';

/** Where a dial goes on from this root proxy. */
export type LaneRoute =
  | { readonly kind: 'tunnel'; readonly tunnel: Tunnel }
  /** Another root proxy. */
  | { readonly kind: 'peer'; readonly proxy: string };
export type DialRoute = LaneRoute | { readonly kind: 'none' };

/** Why there is no way. One line for the user. */
export interface NoRoute {
  readonly kind: 'none';
  readonly outcome: Exclude<DialOutcome, 'connected'>;
  readonly detail: string;
}

/** What there is of a leaf cluster now. */
export interface RouteCandidates {
  /** Here. */
  readonly tunnels: readonly Tunnel[];
  /** Other root proxies with a claim of it. */
  readonly holders: () => readonly Holder[];
  /** The leaf cluster was there once. */
  readonly isKnown: boolean;
}

/** What became of a dial at other root proxies so far. */
export interface RouteAttempts {
  readonly peers: Set<string>;
  /** One that serves the leaf cluster does not know the node. */
  unlisted: NoRoute | undefined;
}

type RouteQuery = Pick<RouterDialRequest, 'leaf' | 'node' | 'port' | 'hops' | 'resume'>;
/** `port`: the real one, once an agent is chosen that says which it is. */
type SelectedRoute = LaneRoute & { readonly port: number };

/** Agents keep a tunnel at nearly every root proxy: a node that so many do not know is a typing error. */
const MAX_ASKED_FOR_NODE = 3;
const MAX_CONNECTIONS_PER_TUNNEL = 10_000;

/**
 * The best way that is left for a dial. Agents of one leaf cluster may list different nodes, so only tunnels whose agent lists the node count.
 *
 * Order of preference: a tunnel here (claimed ones first, then the one with the fewest connections), a ready root proxy that has a claim, a
 * draining or mute tunnel here, a draining root proxy. A dial that came from another root proxy never leaves again.
 */
export function selectRoute(
  dial: RouteQuery,
  { tunnels, holders, isKnown }: RouteCandidates,
  tried: RouteAttempts,
): SelectedRoute | NoRoute {
  const { leaf, node, hops, resume } = dial;
  // A machine joins by its own name. While it is there, no other agent of its leaf cluster gets dials for that name.
  const own = tunnels.filter((tunnel) => tunnel.hello.agent === node && offeredPorts(tunnel, node) !== undefined);
  const fitting = (own.length > 0 ? own : tunnels).filter(
    ({ hello }) => resume === undefined || hello.agent === resume.agent,
  );
  const mayLeave = hops === 0 && (tried.unlisted === undefined || tried.peers.size < MAX_ASKED_FOR_NODE);
  for (const isLast of [false, true]) {
    const here = chooseTunnel(
      fitting.filter(({ isDraining, isUnresponsive: isUnresponsive }) => (isDraining || isUnresponsive) === isLast),
      dial,
    );
    if (here !== undefined) return here;
    const others = mayLeave ? holders() : [];
    const peer = pickRandom(others.filter(({ proxy, isReady }) => isReady !== isLast && !tried.peers.has(proxy)));
    if (peer !== undefined) return { kind: 'peer', proxy: peer.proxy, port: dial.port };
  }
  const unlisted = fitting.length > 0 ? explainMissingNode(fitting, dial) : tried.unlisted;
  if (unlisted !== undefined) return unlisted;
  return isKnown
    ? noRoute('leaf-offline', `no agent of leaf cluster ${leaf} is connected`)
    : noRoute('no-such-leaf', `no leaf cluster named ${leaf} is known`);
}

/** undefined: none of them lists the node with this port. */
function chooseTunnel(
  tunnels: readonly Tunnel[],
  { leaf, node, port }: RouteQuery,
): SelectedRoute | NoRoute | undefined {
  const listing = tunnels.flatMap((tunnel) => {
    const real = resolvePort(tunnel, node, port);
    return real === undefined ? [] : [{ kind: 'tunnel', tunnel, port: real } as const];
  });
  const claimed = listing.filter(({ tunnel }) => tunnel.hasClaim);
  const fitting = claimed.length > 0 ? claimed : listing;
  const least = Math.min(...fitting.map(({ tunnel }) => tunnel.uses));
  if (fitting.length > 0 && least >= MAX_CONNECTIONS_PER_TUNNEL) {
    const detail = `leaf cluster ${leaf} has ${MAX_CONNECTIONS_PER_TUNNEL} connections open on every tunnel here`;
    return noRoute('overloaded', detail);
  }
  return pickRandom(fitting.filter(({ tunnel }) => tunnel.uses === least));
}

function pickRandom<Item>(items: readonly Item[]): Item | undefined {
  return items[Math.floor(Math.random() * items.length)];
}

function offeredPorts({ hello }: Tunnel, node: string): readonly number[] | undefined {
  return hello.nodes.find(({ name }) => name === node)?.ports;
}

/** The port to dial, or undefined when the node does not offer it, or port 0 leaves a choice. */
function resolvePort(tunnel: Tunnel, node: string, port: number): number | undefined {
  const ports = offeredPorts(tunnel, node) ?? [];
  if (port !== 0) return ports.includes(port) ? port : undefined;
  const [only, ...more] = new Set(ports.filter((each) => !isUdp(each)));
  return more.length === 0 ? only : undefined;
}

/** Why none of these tunnels fits. */
function explainMissingNode(tunnels: readonly Tunnel[], { leaf, node, port }: RouteQuery): NoRoute {
  const listed = tunnels.flatMap((tunnel) => offeredPorts(tunnel, node) ?? []);
  const [name, names] = [
    `${node}.${leaf}`,
    [...new Set(listed)]
      .sort((a, b) => a - b)
      .map(portName)
      .join(', '),
  ];
  if (!tunnels.some((tunnel) => offeredPorts(tunnel, node) !== undefined))
    return noRoute('no-such-node', `leaf cluster ${leaf} offers no node ${node} now`);
  if (port !== 0) return noRoute('no-such-node', `node ${name} has no port ${portName(port)}, only: ${names}`);
  return noRoute('invalid', `name a port of node ${name}, one of: ${names}`);
}

export function noRoute(outcome: NoRoute['outcome'], detail: string): NoRoute {
  return { kind: 'none', outcome, detail };
}
