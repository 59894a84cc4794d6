/**
 * Control plane logic for discovery, claims and membership.
 *
 * - `agent/` decides which root proxies a leaf agent dials. Start with `agent/greedy-discovery.ts`.
 * - `proxy/` grants claims, sends gossip and maintains a root proxy's registry session.
 * - `registry/` maintains membership and claims in the store.
 * - `shared/` holds gossip ordering, liveness checks and routing by TLS server name.
 *
 * Each core is a state machine that performs no I/O and reads no clock. A runner feeds it events and passes its effects
 * to a host, which is either a real service or the simulator.
 */
export { DialFence } from './agent/dial-fence.ts';
export type { FenceMark } from './agent/dial-fence.ts';
export { GreedyDiscovery } from './agent/greedy-discovery.ts';
export { AgentRunner } from './agent/runner.ts';
export type { AgentCore, AgentHost } from './agent/runner.ts';
export { defaultLeafConfig, defaultSiteConfig } from './agent/types.ts';
export type {
  DialFailure,
  LeafCloseReason,
  LeafConfig,
  LeafEffect,
  LeafEvent,
  LeafStatus,
  PoolEntryStatus,
} from './agent/types.ts';
export { HandshakeScheduler } from './proxy/handshake-scheduler.ts';
export type { HandshakeClass } from './proxy/handshake-scheduler.ts';
export { RegistryLink } from './proxy/registry-link.ts';
export type {
  ClaimKey,
  LinkEffect,
  LinkEvent,
  Member,
  MemberClaim,
  RegistryLinkStatus,
  RegistryRefusal,
  MembershipAndClaims,
  ViewDelta,
} from './proxy/registry-types.ts';
export { RegistryView } from './proxy/registry-view.ts';
export type { ClaimingProxy } from './proxy/registry-view.ts';
export { RootDiscovery } from './proxy/root-discovery.ts';
export { ProxyRunner, isClaimResponse } from './proxy/runner.ts';
export type { ProxyRegistrationInfo, ProxySession, SessionHost, TunnelEffect, TunnelHost } from './proxy/runner.ts';
export { defaultRootConfig } from './proxy/types.ts';
export type {
  ClaimResponse,
  RecordedClaim,
  RootCloseReason,
  RootConfig,
  RootEffect,
  RootEvent,
  RootStatus,
  RootTunnelStatus,
} from './proxy/types.ts';
export {
  MEMBERSHIP_PREFIX,
  MEMBERSHIP_PREFIX_END,
  SITE_PREFIX,
  decodeClaim,
  decodeMember,
  parseKey,
} from './registry/records.ts';
export { RegistryCore } from './registry/registry-core.ts';
export { RegistryRunner } from './registry/runner.ts';
export type { RegistryHost, SessionTransport } from './registry/runner.ts';
export { DEFAULT_REGISTRY_CONFIG } from './registry/types.ts';
export type {
  CloseReason,
  RegistryHello,
  RecordRequest,
  RegistryConfig,
  RegistryEffect,
  RegistryEvent,
  RegistryReport,
  ViewTransition,
  RegistryStatus,
  ReleaseRequest,
  SessionIdentity,
  SessionReply,
  SessionRequest,
} from './registry/types.ts';
export { serializeProxyRecords, normaliseProxyRecords } from './shared/gossip-view.ts';
export { joinStatement, splitStatement } from './shared/gossip.ts';
export type { ProxyRecord, MembershipSnapshot, SiteList, SiteProxyRecord } from './shared/gossip.ts';
export { IdleTimeoutSearch, MAX_IDLE_MS } from './shared/idle-timeout-search.ts';
export { Liveness, idleDeadAfterMs } from './shared/liveness.ts';
export type { LivenessConfig } from './shared/liveness.ts';
export { derivePlacement, rankProxies } from './shared/placement.ts';
export { PingRunner } from './shared/pings.ts';
export type { PingHost } from './shared/pings.ts';
export { routeByServerName, parseProxyServerName, serverNameFor } from './shared/server-names.ts';
export { ROLLBACK_REMEDY } from './registry/reactor.ts';
export { describeUnbound } from './registry/hello-check.ts';
