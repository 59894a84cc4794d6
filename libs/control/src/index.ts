export { DialFence } from './agent/dial-fence.ts';
export type { Admission, FenceMark } from './agent/dial-fence.ts';
export { LeafDiscovery } from './agent/leaf-discovery.ts';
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
export { RootDiscovery } from './proxy/root-discovery.ts';
export { defaultRootConfig } from './proxy/types.ts';
export type {
  ClaimAnswer,
  ClaimRecord,
  RootCloseReason,
  RootConfig,
  RootEffect,
  RootEvent,
  RootStatus,
  RootTunnelStatus,
} from './proxy/types.ts';
export { decodeClaim, decodeMember, parseKey, PREFIX, PREFIX_END } from './registry/records.ts';
export { RegistryCore } from './registry/registry-core.ts';
export type {
  Compare,
  KeyValue,
  StoreEvent,
  StoreFailure,
  StoreHeader,
  StoreOperation,
  StoreOutcome,
  StoreResult,
  TxnOperation,
  TxnResult,
  TxnStep,
} from './registry/store.ts';
export { DEFAULT_REGISTRY_CONFIG } from './registry/types.ts';
export type {
  CloseReason,
  LeaseId,
  RegistryConfig,
  RegistryEffect,
  RegistryEvent,
  RegistryReport,
  RegistryStatus,
  SessionId,
  SessionIdentity,
  SessionReply,
  SessionRequest,
} from './registry/types.ts';
export { MAX_CLIENT_HELLO_BYTES, peekClientHello } from './shared/client-hello.ts';
export type { ClientHello } from './shared/client-hello.ts';
export { canonicalText, normalise } from './shared/gossip-view.ts';
export type { ProxyRecord, Snapshot } from './shared/gossip.ts';
export { Liveness, quietDeadAfterMs } from './shared/liveness.ts';
export type { LivenessConfig, LivenessEffect, LivenessEvent } from './shared/liveness.ts';
export { destinationOf, serverNameFor } from './shared/steering.ts';
