import { Deadlines } from '@xylem/base';
import type { AgentId, FencingToken, Incarnation, LeafId, ProxyId } from '@xylem/base';
import type { DiscoveryContext } from '../agent/context.ts';
import { DialPlanner } from '../agent/dial-planner.ts';
import { MembershipView } from '../agent/membership-view.ts';
import type { PoolPhase } from '../agent/phase.ts';
import { ProxyPool } from '../agent/pool.ts';
import type { LeafDeadline } from '../agent/pool.ts';
import { MEMBERSHIP_EXPIRY_MS, defaultLeafConfig } from '../agent/types.ts';
import type { LeafConfig, LeafEffect } from '../agent/types.ts';
import { fixedRandom } from './random.ts';

/** Returns an agent's state at time 0, with root proxies in the given phases. Random delays take their mean. */
export function createAgentContext(
  phases: Readonly<Record<string, PoolPhase>>,
  config: Partial<LeafConfig> = {},
): DiscoveryContext & { readonly planner: DialPlanner; readonly effects: LeafEffect[] } {
  const deadlines = new Deadlines<LeafDeadline>();
  const pool = new ProxyPool(deadlines);
  for (const [name, phase] of Object.entries(phases)) {
    const { proxy } = pool.add(name as ProxyId, phase);
    const tunnel = { proxy, incarnation: 5n as Incarnation, token: 0n as FencingToken, via: undefined };
    if ('tunnel' in phase) pool.tunnels.set(phase.tunnel, { ...tunnel, id: phase.tunnel, role: 'current' });
  }
  const effects: LeafEffect[] = [];
  const context: DiscoveryContext = {
    config: { ...defaultLeafConfig('berlin' as LeafId, 'a1' as AgentId), ...config },
    random: fixedRandom(0.5),
    membership: new MembershipView(MEMBERSHIP_EXPIRY_MS),
    pool,
    deadlines,
    emit: (effect) => effects.push(effect),
    diagnostics: { problem: undefined, wastedDials: 0 },
  };
  return { ...context, planner: new DialPlanner(context, 0), effects };
}
