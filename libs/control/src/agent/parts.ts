import type { Deadlines, Instant, Random } from '@xylem/base';
import type { Knowledge } from './knowledge.ts';
import type { LeafDeadline, Pool, Tunnel } from './pool.ts';
import type { LeafCloseReason, LeafConfig, LeafEffect } from './types.ts';

/** What the parts of LeafDiscovery share. */
export interface LeafParts {
  readonly config: LeafConfig;
  readonly random: Random;
  readonly knowledge: Knowledge;
  readonly pool: Pool;
  readonly deadlines: Deadlines<LeafDeadline>;
  readonly emit: (effect: LeafEffect) => void;
  /** What an operator is shown besides the pool. */
  readonly account: { problem: string | undefined; wastedDials: number };
}

/** Tells a tunnel to go. From now on it serves nobody; only its end is awaited. */
export function closeTunnel(parts: LeafParts, tunnel: Tunnel, reason: LeafCloseReason, deadline?: Instant): void {
  tunnel.role = 'closing';
  parts.emit({ type: 'closeTunnel', tunnel: tunnel.id, reason, deadline });
}
