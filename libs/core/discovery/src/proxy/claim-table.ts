import { assert } from '@xylem/base';
import type { LeafId } from '@xylem/base';
import { setTunnelPhase, type RootTunnel } from './tunnels.ts';

interface LeafClaim {
  holder: RootTunnel | undefined;
  /** Longest-waiting first. */
  readonly standbys: RootTunnel[];
}

/**
 * Tracks each leaf cluster's claim holder and standby queue on this root proxy. Claims are decided synchronously in
 * memory, so exclusivity depends on neither a clock nor the store. Asserts guarantee S1: one holder per leaf cluster.
 */
export class ClaimTable {
  readonly #leaves = new Map<LeafId, LeafClaim>();

  holder(leaf: LeafId): RootTunnel | undefined {
    return this.#leaves.get(leaf)?.holder;
  }

  occupy(tunnel: RootTunnel): void {
    const claim = this.#leaf(tunnel.leaf);
    assert(
      claim.holder === undefined,
      `invariant S1 (one holder per claim) violated: cannot grant the claim of ${tunnel.leaf} to ${tunnel.id}, because ${claim.holder?.id} holds it`,
    );
    unqueue(claim, tunnel);
    claim.holder = tunnel;
    setTunnelPhase(tunnel, { kind: 'claimed' });
  }

  /** Removes the tunnel as holder or standby. Returns whether the claim became free. */
  vacate(tunnel: RootTunnel): boolean {
    const claim = this.#leaves.get(tunnel.leaf);
    if (claim === undefined) return false;
    unqueue(claim, tunnel);
    const held = claim.holder === tunnel;
    if (held) claim.holder = undefined;
    if (claim.standbys.length === 0 && claim.holder === undefined) this.#leaves.delete(tunnel.leaf);
    return held;
  }

  standbyCount(leaf: LeafId): number {
    return this.#leaves.get(leaf)?.standbys.length ?? 0;
  }

  enqueue(tunnel: RootTunnel): void {
    const claim = this.#leaf(tunnel.leaf);
    assert(!claim.standbys.includes(tunnel), `tunnel ${tunnel.id} is already a standby`);
    claim.standbys.push(tunnel);
    setTunnelPhase(tunnel, { kind: 'standby' });
  }

  /** Returns the standby that has waited longest. */
  nextStandby(leaf: LeafId): RootTunnel | undefined {
    return this.#leaves.get(leaf)?.standbys[0];
  }

  /** Throws if claims and tunnel phases are inconsistent. It scans everything, so is for tests and simulation only. */
  check(tunnels: readonly RootTunnel[]): void {
    for (const tunnel of tunnels) {
      const claim = this.#leaves.get(tunnel.leaf);
      const { kind } = tunnel.phase;
      assert(
        (claim?.holder === tunnel) === (kind === 'claimed'),
        `invariant S1 (one holder per claim) violated: tunnel ${tunnel.id} is in phase ${kind}, which contradicts the claim table`,
      );
      const queued = claim?.standbys.includes(tunnel) === true;
      assert(
        queued === (kind === 'standby'),
        `tunnel ${tunnel.id} is in phase ${kind}, which contradicts the standby queue (queued: ${queued})`,
      );
    }
    for (const [name, { holder }] of this.#leaves)
      assert(
        holder === undefined || tunnels.includes(holder),
        `invariant S1 (one holder per claim) violated: the claim of ${name} is held by a closed tunnel`,
      );
  }

  #leaf(name: LeafId): LeafClaim {
    let claim = this.#leaves.get(name);
    if (claim === undefined) {
      claim = { holder: undefined, standbys: [] };
      this.#leaves.set(name, claim);
    }
    return claim;
  }
}

function unqueue({ standbys }: LeafClaim, tunnel: RootTunnel): void {
  const index = standbys.indexOf(tunnel);
  if (index >= 0) standbys.splice(index, 1);
}
