import { IdleLanePool } from '@xylem/connection';
import type { Lane } from '@xylem/connection';
import type { Peer } from '../peers/peer.ts';
import type { PeerPool } from '../peers/peers.ts';
import { AgentLaneWatch } from './lane-watch.ts';
import { isShareSite } from '@xylem/policy';
import type { Tunnel } from './tunnel.ts';

interface Agent {
  /** Oldest first. */
  tunnels: readonly Tunnel[];
  readonly idle: IdleLanePool;
  readonly watch: AgentLaneWatch;
  /** The number of requested lanes that have not arrived, and the time of the latest request. */
  requested: number;
  requestedAt: number;
  /** Until this time no spare lanes are requested, because their handshakes would congest the link. */
  slowUntil: number;
  /** When a lane last arrived without a detour through another region. */
  shortPathAt: number;
  /**
   * Dials that are waiting for a lane, in one queue per user or publication. The queues are served round-robin, so that
   * a long queue does not delay the others.
   */
  readonly waiting: Map<string, Set<(lane: Lane) => void>>;
}

/** Maximum number of idle lanes per agent. Each uses about 50 KB, and excess lanes are closed. */
const MAX_FREE = 256;
/** A requested lane that takes longer than this is no longer counted on. */
const REQUEST_MS = 1_500;
/** How long an agent counts as slow after such a delay. */
const SLOW_AGENT_MS = 600_000;
/** For this long after a lane without a detour, the agent is expected to be able to open another. */
const SHORT_PATH_MS = 600_000;
const WATCH_INTERVAL_MS = 250;
/** How long an agent's failure to open a lane is reported, and for how many agents. */
const FAILURES = { ms: 600_000, agents: 10 } as const;

interface LaneDemand {
  readonly isSealed?: boolean;
  readonly principal?: string;
  /** How many lanes should be ready besides the one that is taken. */
  readonly spareLanes?: number | undefined;
}

/** Pools the idle lanes of leaf agents. An agent opens a new lane when a dial finds none. */
export class AgentLanePool {
  /** Keyed by `leaf/agent`. */
  readonly #agents = new Map<string, Agent>();
  /** The root proxy that relays each relayed lane. */
  readonly #relays = new WeakMap<Lane, string>();
  readonly #peers: Pick<PeerPool, 'get' | 'nextRegionMs'>;
  /** The agents that have lanes. */
  readonly #watched = new Set<Agent>();
  #timer: NodeJS.Timeout | undefined;

  constructor(peers: Pick<PeerPool, 'get' | 'nextRegionMs'>) {
    this.#peers = peers;
  }

  tunnelOpened(tunnel: Tunnel): void {
    const name = agentOf(tunnel);
    const agent: Agent = this.#agents.get(name) ?? {
      tunnels: [],
      idle: new IdleLanePool(),
      watch: new AgentLaneWatch(),
      requested: 0,
      requestedAt: 0,
      slowUntil: 0,
      shortPathAt: -Infinity,
      waiting: new Map(),
    };
    agent.tunnels = [...agent.tunnels, tunnel];
    this.#agents.set(name, agent);
  }

  tunnelClosed(tunnel: Tunnel): void {
    const name = agentOf(tunnel);
    const agent = this.#agents.get(name);
    if (agent === undefined) return;
    agent.tunnels = agent.tunnels.filter((other) => other !== tunnel);
    if (agent.tunnels.length > 0) return;
    this.#agents.delete(name);
    agent.idle.close();
  }

  /**
   * Resolves to an idle lane of the tunnel's agent, or to undefined if the agent opens none in time.
   *
   * @param relay The root proxy that relays the tunnel. If it falls silent, the request for a lane cannot reach the
   *   agent, so the wait ends and the tunnel is marked as unresponsive.
   */
  async take(
    tunnel: Tunnel,
    withinMs: number,
    relay?: Pick<Peer, 'watch'>,
    { isSealed = false, principal = '', spareLanes }: LaneDemand = {},
  ): Promise<Lane | undefined> {
    const agent = this.#agents.get(agentOf(tunnel));
    if (agent === undefined) return undefined;
    const request = (): void => {
      agent.requested += 1;
      agent.requestedAt = performance.now();
      const { nextRegionMs } = this.#peers;
      tunnel.send({ $case: 'laneWanted', value: { ...(isSealed && { sealed: true }), nextRegionMs } });
    };
    expireRequests(agent);
    if (spareLanes !== undefined) agent.idle.keepWarm(() => tunnel.allowsIdle);
    const wantsSpares = spareLanes !== undefined && performance.now() >= agent.slowUntil;
    if (wantsSpares) {
      const needed = [...agent.waiting.values()].reduce((total, { size }) => total + size, 1 + spareLanes);
      for (let missing = needed - agent.idle.size - agent.requested; missing > 0; missing -= 1) request();
    }
    for (let lane = agent.idle.take(); lane !== undefined; lane = agent.idle.take()) {
      if (!lane.hasPendingMessage) return lane;
      lane.fail('protocol-error', 'unexpected message from the agent on an idle lane');
    }
    const isRequested = wantsSpares && agent.requested > 0;
    if (!isRequested) request();
    // The agent does not try again to open a lane that it has given up on.
    const again = isRequested ? setTimeout(request, 2 * REQUEST_MS) : undefined;
    const queue = agent.waiting.getOrInsert(principal, new Set());
    return new Promise((resolve) => {
      const settle = (opened: Lane | undefined): void => {
        clearTimeout(late);
        clearTimeout(again);
        unwatch?.();
        if (queue.delete(settle) && queue.size === 0) agent.waiting.delete(principal);
        resolve(opened);
      };
      const late = setTimeout(settle, withinMs, undefined);
      const unwatch = relay?.watch(() => {
        tunnel.recordDialResult(false);
        settle(undefined);
      });
      queue.add(settle);
    });
  }

  giveBack(tunnel: Tunnel, lane: Lane): void {
    this.#put(agentOf(tunnel), lane);
  }

  /**
   * Adds a lane that an agent has opened.
   *
   * @param via The root proxy that relays the lane, if any.
   */
  opened(leaf: string, agent: string, lane: Lane, via?: string): void {
    const known = this.#agents.get(`${leaf}/${agent}`);
    if (known === undefined) return lane.close();
    expireRequests(known);
    if (known.requested > 0) known.requested -= 1;
    if (via !== undefined) this.#relays.set(lane, via);
    if (!this.#isDetour(lane)) known.shortPathAt = performance.now();
    for (const tunnel of known.tunnels) tunnel.laneFailure = undefined;
    known.watch.add(lane);
    void lane.closed.then(() => known.watch.delete(lane));
    this.#watched.add(known);
    // Read pending answers first. Otherwise a pause of this process would look like silence.
    this.#timer ??= setInterval(() => setImmediate(() => this.#checkLanes()), WATCH_INTERVAL_MS).unref();
    this.#put(`${leaf}/${agent}`, lane);
  }

  /** Returns the root proxy that relays a lane, if one does. */
  findRelay(lane: Lane): string | undefined {
    return this.#relays.get(lane);
  }

  /** Describes the agents that have a tunnel, but could not open their latest lane. */
  listFailures(): readonly string[] {
    const details: string[] = [];
    for (const [name, { tunnels }] of this.#agents) {
      const failure = tunnels.at(-1)?.laneFailure;
      if (failure === undefined || isShareSite(name) || performance.now() - failure.at > FAILURES.ms) continue;
      const detail = `agent ${name} has a tunnel, but could not open a connection for a user: ${failure.detail}`;
      if (details.push(detail) === FAILURES.agents) break;
    }
    return details;
  }

  #isDetour(lane: Lane): boolean {
    const via = this.#relays.get(lane);
    return via !== undefined && this.#peers.get(via)?.regionDistanceMs !== undefined;
  }

  #checkLanes(): void {
    for (const agent of this.#watched) {
      const tunnel = agent.tunnels.at(-1);
      if (tunnel === undefined || agent.watch.isEmpty) this.#watched.delete(agent);
      else agent.watch.check(tunnel, performance.now());
    }
    if (this.#watched.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  #put(name: string, lane: Lane): void {
    const agent = this.#agents.get(name);
    if (agent === undefined || agent.idle.size >= MAX_FREE) return lane.close();
    const [turn] = agent.waiting;
    // A waiting dial takes any lane, but a later dial is better served by a new lane than by a detour.
    if (turn === undefined && this.#isDetour(lane) && performance.now() - agent.shortPathAt < SHORT_PATH_MS)
      return lane.close();
    if (turn === undefined || !lane.isOpen) return agent.idle.put(lane, !this.#relays.has(lane));
    const [principal, queue] = turn;
    agent.waiting.delete(principal);
    agent.waiting.set(principal, queue);
    const [next] = queue;
    next?.(lane);
  }
}

function expireRequests(agent: Agent): void {
  if (agent.requested === 0 || performance.now() - agent.requestedAt <= REQUEST_MS) return;
  agent.requested = 0;
  agent.slowUntil = performance.now() + SLOW_AGENT_MS;
}

function agentOf({ hello }: Tunnel): string {
  return `${hello.leaf}/${hello.agent}`;
}
