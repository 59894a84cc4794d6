import { IdleLanes } from '@xylem/connection';
import type { Lane } from '@xylem/connection';
import type { Tunnel } from './tunnel.ts';

interface Agent {
  tunnels: number;
  readonly idle: IdleLanes;
  /** Dials that wait for a lane, the longest first. */
  readonly waiting: Set<(lane: Lane) => void>;
}

/** Free lanes of one agent. Each holds about 50 KB; more are closed. */
const MAX_FREE = 256;

/** The free lanes of leaf agents. An agent opens one when a dial finds none. */
export class AgentLanePool {
  /** By `leaf/agent`. */
  readonly #agents = new Map<string, Agent>();
  /** Those that come through another root proxy. */
  readonly #relayed = new WeakSet<Lane>();

  tunnelOpened(tunnel: Tunnel): void {
    const name = agentOf(tunnel);
    const agent = this.#agents.get(name) ?? { tunnels: 0, idle: new IdleLanes(), waiting: new Set() };
    agent.tunnels += 1;
    this.#agents.set(name, agent);
  }

  tunnelClosed(tunnel: Tunnel): void {
    const name = agentOf(tunnel);
    const agent = this.#agents.get(name);
    if (agent === undefined) return;
    agent.tunnels -= 1;
    if (agent.tunnels > 0) return;
    this.#agents.delete(name);
    agent.idle.close();
  }

  /** A free lane of the tunnel's agent; undefined when it opens none within the time. */
  async take(tunnel: Tunnel, withinMs: number): Promise<Lane | undefined> {
    const agent = this.#agents.get(agentOf(tunnel));
    if (agent === undefined) return undefined;
    for (let lane = agent.idle.take(); lane !== undefined; lane = agent.idle.take()) {
      if (!lane.hasUnasked) return lane;
      lane.fail('protocol-error', 'an agent speaks when it is asked');
    }
    tunnel.send({ $case: 'laneWanted', value: {} });
    return new Promise((resolve) => {
      const settle = (opened: Lane | undefined): void => {
        clearTimeout(late);
        agent.waiting.delete(settle);
        resolve(opened);
      };
      const late = setTimeout(settle, withinMs, undefined);
      agent.waiting.add(settle);
    });
  }

  /** Takes a lane back after its connection. */
  giveBack(tunnel: Tunnel, lane: Lane): void {
    this.#put(agentOf(tunnel), lane);
  }

  /** An agent has opened a lane. */
  opened(leaf: string, agent: string, lane: Lane, isRelayed: boolean): void {
    if (isRelayed) this.#relayed.add(lane);
    this.#put(`${leaf}/${agent}`, lane);
  }

  #put(name: string, lane: Lane): void {
    const agent = this.#agents.get(name);
    if (agent === undefined || agent.idle.size >= MAX_FREE) return lane.close();
    const [next] = agent.waiting;
    if (next !== undefined && lane.isOpen) next(lane);
    else agent.idle.put(lane, !this.#relayed.has(lane));
  }
}

function agentOf({ hello }: Tunnel): string {
  return `${hello.leaf}/${hello.agent}`;
}
