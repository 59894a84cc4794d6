import type { Deadlines, Instant, Random } from '@xylem/base';
import type { Knowledge } from './knowledge.ts';
import type { LeafDeadline, Pool, Tunnel } from './pool.ts';
import type { LeafCloseReason, LeafConfig, LeafEffect } from './types.ts';

/** State shared by the components of LeafDiscovery. */
export interface LeafParts {
  readonly config: LeafConfig;
  readonly random: Random;
  readonly knowledge: Knowledge;
  readonly pool: Pool;
  readonly deadlines: Deadlines<LeafDeadline>;
  readonly emit: (effect: LeafEffect) => void;
  /** Diagnostics that are reported in the agent's status. */
  readonly account: { problem: string | undefined; wastedDials: number };
}

/** Marks a tunnel as closing and emits the effect that closes it. */
export function closeTunnel(parts: LeafParts, tunnel: Tunnel, reason: LeafCloseReason, deadline?: Instant): void {
  tunnel.role = 'closing';
  parts.emit({ type: 'closeTunnel', tunnel: tunnel.id, reason, deadline });
}
