import type { ProxyRunner } from '@xylem/discovery';
import type { PeerPool } from '../peers/peers.ts';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import type { TokenSessions } from '../auth/token-sessions.ts';
import type { AgentInventory } from '../tunnels/agent-inventory.ts';
import type { AgentLanePool } from '../tunnels/lane-pool.ts';
import type { Tunnel } from '../tunnels/tunnel.ts';

/** The components that the router uses to authorise a dial and to reach the next hop. */
export interface DialRouterDeps {
  readonly authorizer: DialAuthorizer;
  readonly sessions: TokenSessions;
  /** Open tunnels by leaf cluster, maintained by TunnelServer. */
  readonly tunnels: ReadonlyMap<string, ReadonlySet<Tunnel>>;
  /** Tracks the claims on this and other root proxies. */
  readonly runner: ProxyRunner;
  readonly peers: PeerPool;
  readonly lanePool: AgentLanePool;
  readonly findOffline?: AgentInventory['findOffline'];
  /** Whether a site is that of a share that has just started, so that its agent is still connecting. */
  readonly isStarting?: (leaf: string) => boolean;
  /** Receives the payload bytes that have passed through a tunnel since the last call. */
  readonly onTraffic?: (tunnel: Tunnel, upBytes: number, downBytes: number) => void;
}
