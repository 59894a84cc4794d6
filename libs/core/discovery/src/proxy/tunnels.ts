/** The tunnels of one root proxy and their allowed phase transitions. */
import { assert } from '@xylem/base';
import type { AgentId, InstanceNonce, LeafId, TunnelId } from '@xylem/base';

export type RootDeadline =
  | `gossip:${string}`
  | `linger:${string}`
  | `challenge:${string}`
  | `record:${string}`
  | 'drain';

/**
 * Phase of a tunnel at the root proxy.
 *
 *   waiting    An older tunnel with the same agent ID is being challenged.
 *   standby    Another agent holds the claim. Standbys are promoted in FIFO order.
 *   claimed    The tunnel holds the claim.
 *   leaving    The agent is draining. The tunnel has no claim, and its open connections may finish.
 *   replaced   A newer tunnel from the same agent process took over. Open connections may finish.
 *   closing    The tunnel is being closed.
 */
export type TunnelPhase =
  | { readonly kind: 'waiting' }
  | { readonly kind: 'standby' }
  | { readonly kind: 'claimed' }
  | { readonly kind: 'leaving' }
  | { readonly kind: 'replaced' }
  | { readonly kind: 'closing' };

const MOVES: Readonly<Record<TunnelPhase['kind'], readonly TunnelPhase['kind'][]>> = {
  waiting: ['claimed', 'standby', 'leaving', 'closing'],
  standby: ['claimed', 'leaving', 'replaced', 'closing'],
  claimed: ['leaving', 'replaced', 'closing'],
  leaving: ['closing'],
  replaced: ['closing'],
  closing: [],
};

export interface RootTunnel {
  readonly id: TunnelId;
  readonly leaf: LeafId;
  readonly agent: AgentId;
  readonly nonce: InstanceNonce;
  phase: TunnelPhase;
}

export function setTunnelPhase(tunnel: RootTunnel, phase: TunnelPhase): void {
  const { kind } = tunnel.phase;
  assert(
    MOVES[kind].includes(phase.kind),
    `invalid phase transition for tunnel ${tunnel.id}: ${kind} to ${phase.kind}`,
  );
  tunnel.phase = phase;
}

/** Returns a key that identifies an agent across leaf clusters. It is unambiguous because names contain no slash. */
export function agentKey(tunnel: Pick<RootTunnel, 'leaf' | 'agent'>): string {
  return `${tunnel.leaf}/${tunnel.agent}`;
}

/** Indexes tunnels by ID and by agent. */
export class TunnelTable {
  readonly #tunnels = new Map<TunnelId, RootTunnel>();
  readonly #byAgent = new Map<string, Set<RootTunnel>>();

  /** Returns the tunnel with this ID, and throws if there is none. */
  expect(id: TunnelId): RootTunnel {
    const tunnel = this.#tunnels.get(id);
    assert(tunnel !== undefined, `tunnel ${id} was never attached or is already closed`);
    return tunnel;
  }

  add(tunnel: RootTunnel): void {
    assert(!this.#tunnels.has(tunnel.id), `tunnel ${tunnel.id} is already attached`);
    this.#tunnels.set(tunnel.id, tunnel);
    const key = agentKey(tunnel);
    const own = this.#byAgent.get(key);
    if (own === undefined) this.#byAgent.set(key, new Set([tunnel]));
    else own.add(tunnel);
  }

  remove(tunnel: RootTunnel): void {
    this.#tunnels.delete(tunnel.id);
    const own = this.#byAgent.get(agentKey(tunnel));
    own?.delete(tunnel);
    if (own?.size === 0) this.#byAgent.delete(agentKey(tunnel));
  }

  get size(): number {
    return this.#tunnels.size;
  }

  /** Returns all tunnels, sorted by ID. */
  sorted(): readonly RootTunnel[] {
    return [...this.#tunnels.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  /** Returns all tunnels with the same agent ID as `tunnel`, oldest first. */
  ofAgent(tunnel: RootTunnel): readonly RootTunnel[] {
    return [...(this.#byAgent.get(agentKey(tunnel)) ?? [])];
  }

  /** Returns the other claimed or standby tunnels with the same agent ID, oldest first. */
  duplicates(tunnel: RootTunnel): readonly RootTunnel[] {
    return this.ofAgent(tunnel).filter(
      (other) => other !== tunnel && (other.phase.kind === 'claimed' || other.phase.kind === 'standby'),
    );
  }
}
