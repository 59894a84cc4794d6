import type { Deadlines, Instant, Random } from '@xylem/base';
import type { MembershipView } from './membership-view.ts';
import type { LeafDeadline, ProxyPool, PoolTunnel } from './pool.ts';
import type { LeafCloseReason, LeafConfig, LeafEffect } from './types.ts';

export interface DiscoveryContext {
  readonly config: LeafConfig;
  readonly random: Random;
  readonly membership: MembershipView;
  readonly pool: ProxyPool;
  readonly deadlines: Deadlines<LeafDeadline>;
  readonly emit: (effect: LeafEffect) => void;
  /** Diagnostics that are reported in the agent's status. */
  readonly diagnostics: { problem: string | undefined; wastedDials: number };
}

/** Marks a tunnel as closing and emits the effect that closes it. */
export function closeTunnel(
  context: DiscoveryContext,
  tunnel: PoolTunnel,
  reason: LeafCloseReason,
  deadline?: Instant,
): void {
  tunnel.role = 'closing';
  context.emit({ type: 'closeTunnel', tunnel: tunnel.id, reason, deadline });
}

/** Returns the number of root proxies to which the agent keeps tunnels, or undefined if it connects to all. */
export function getTunnelLimit({ config, membership }: DiscoveryContext): number | undefined {
  return config.singleTunnel === true ? 1 : membership.tunnelsPerAgent;
}
