export { DialFence } from './agent/dial-fence.ts';
export type { FenceMark } from './agent/dial-fence.ts';
export { LeafDiscovery } from './agent/leaf-discovery.ts';
export { AgentRunner } from './agent/runner.ts';
export type { AgentHost } from './agent/runner.ts';
export { defaultLeafConfig } from './agent/types.ts';
export type {
  DialFailure,
  LeafCloseReason,
  LeafConfig,
  LeafEffect,
  LeafEvent,
  LeafStatus,
  PoolEntryStatus,
} from './agent/types.ts';
export { HandshakeAdmission } from './proxy/admission.ts';
export { RegistryLink } from './proxy/registry-link.ts';
export type {
  ClaimKey,
  LinkEffect,
  LinkEvent,
  Member,
  MemberClaim,
  RegistryLinkStatus,
  RegistryRefusal,
  View,
  ViewDelta,
} from './proxy/registry-types.ts';
export { RegistryView } from './proxy/registry-view.ts';
export type { Holder } from './proxy/registry-view.ts';
export { RootDiscovery } from './proxy/root-discovery.ts';
export { ProxyRunner, isClaimAnswer } from './proxy/runner.ts';
export type { Introduction, ProxySession, SessionHost, TunnelEffect, TunnelHost } from './proxy/runner.ts';
export { defaultRootConfig } from './proxy/types.ts';
export type {
  ClaimAnswer,
  RecordedClaim,
  RootCloseReason,
  RootConfig,
  RootEffect,
  RootEvent,
  RootStatus,
  RootTunnelStatus,
} from './proxy/types.ts';
export { PREFIX, PREFIX_END, decodeClaim, decodeMember, parseKey } from './registry/records.ts';
export { RegistryCore } from './registry/registry-core.ts';
export { RegistryRunner } from './registry/runner.ts';
export type { RegistryHost, SessionPort } from './registry/runner.ts';
export { DEFAULT_REGISTRY_CONFIG } from './registry/types.ts';
export type {
  CloseReason,
  Hello,
  RecordRequest,
  RegistryConfig,
  RegistryEffect,
  RegistryEvent,
  RegistryReport,
  RegistryStatus,
  ReleaseRequest,
  SessionIdentity,
  SessionReply,
  SessionRequest,
} from './registry/types.ts';
export { canonicalText, normalise } from './shared/gossip-view.ts';
export type { ProxyRecord, Snapshot } from './shared/gossip.ts';
export { Liveness, quietDeadAfterMs } from './shared/liveness.ts';
export type { LivenessConfig } from './shared/liveness.ts';
export { Pings } from './shared/pings.ts';
export type { PingHost } from './shared/pings.ts';
export { destinationOf, proxyOfServerName, serverNameFor } from './shared/steering.ts';
