/** What the package `xylem-discovery` exports: greedy discovery and claims, for a service with its own transport. */
export { Driver } from '@xylem/base';
export type { AgentId, Clock, DialId, FencingToken, Incarnation, InstanceNonce } from '@xylem/base';
export type { Instant, LeafId, ProxyId, Random, TunnelId } from '@xylem/base';
export { GreedyDiscovery } from './agent/greedy-discovery.ts';
export { defaultLeafConfig } from './agent/types.ts';
export type { LeafConfig, LeafEffect, LeafEvent, LeafStatus } from './agent/types.ts';
export { RootDiscovery } from './proxy/root-discovery.ts';
export { defaultRootConfig } from './proxy/types.ts';
export type { RootConfig, RootEffect, RootEvent, RootStatus } from './proxy/types.ts';
export type { MembershipSnapshot, ProxyRecord } from './shared/gossip.ts';
