import type { ProxyId } from '@xylem/base';
import type { LeaseId, StoreNotification, StoreOperation, StoreOutcome } from '@xylem/store/types';
import type { ClaimResponse } from '../proxy/types.ts';
import type { RegistryRefusal, RegistryReply, SiteListsReply } from '../proxy/registry-types.ts';

/** Identity of a session's peer, from its verified certificate. */
export type SessionIdentity =
  /** `site` is the leaf cluster to which the identity is bound, if any. */
  | { readonly kind: 'proxy'; readonly proxy: string; readonly site?: string | undefined }
  /** The certificate is not a root proxy's. `detail` describes the identity that it has instead. */
  | { readonly kind: 'denied'; readonly detail: string };

/** An unvalidated message from a root proxy, as defined in xylem.registry.v1. */
export type SessionRequest =
  | ({ readonly type: 'hello' } & RegistryHello)
  | { readonly type: 'heartbeat'; readonly sequence: bigint }
  | RecordRequest
  | ReleaseRequest
  | { readonly type: 'drain' }
  | { readonly type: 'leave' };

export interface RegistryHello {
  readonly minVersion: number;
  readonly maxVersion: number;
  readonly proxy: string;
  readonly instanceNonce: string;
  readonly peerAddress: string;
  readonly tunnelAddress: string;
  readonly software: string;
  /** The instance's most recent incarnation, or zero if it has never registered. */
  readonly incarnation: bigint;
  /** Highest store revision that the instance has seen, or zero if it has seen none. */
  readonly newestRevision: bigint;
  readonly zone?: string | undefined;
  /** Whether the root proxy can route dials without receiving the claims of other root proxies. */
  readonly locatesSites?: boolean | undefined;
  /** Whether the root proxy is configured as a site proxy. Its identity decides for which site. */
  readonly isSiteProxy?: boolean | undefined;
  readonly readsSiteLists?: boolean | undefined;
}

/** Request to record a claim. It matches RootDiscovery's `recordClaim` effect. */
export interface RecordRequest {
  readonly type: 'recordClaim';
  readonly request: number;
  readonly leaf: string;
  readonly agent: string;
  readonly nonce: string;
}

/** Request to release a claim. It matches RootDiscovery's `releaseClaim` effect. */
export interface ReleaseRequest {
  readonly type: 'releaseClaim';
  readonly request: number;
  readonly leaf: string;
  readonly token: bigint;
}

/** A message to a root proxy. `refused`, `evicted` and `left` each end the session. */
export type SessionReply = RegistryReply | ClaimResponse | SiteListsReply;

/** Input to RegistryCore. The host reports each occurrence as exactly one event. */
export type RegistryEvent =
  | {
      readonly type: 'sessionOpened';
      readonly session: SessionId;
      readonly identity: SessionIdentity;
      /** Remote address, as host:port. */
      readonly address: string;
      /** Current wall clock time, for display. */
      readonly since: string;
    }
  | { readonly type: 'messageReceived'; readonly session: SessionId; readonly message: SessionRequest }
  /** The stream is under backpressure. View updates are paused until `sessionFlowing`. */
  | { readonly type: 'sessionStalled'; readonly session: SessionId }
  | { readonly type: 'sessionFlowing'; readonly session: SessionId }
  /** Either side closed the stream. This is a session's last event. */
  | { readonly type: 'sessionClosed'; readonly session: SessionId }
  /** The outcome of a `request` effect. Each request gets exactly one. */
  | { readonly type: 'storeReplied'; readonly operation: number; readonly outcome: StoreOutcome }
  | StoreNotification
  /** The member list must be signed again. Every up-to-date session receives an empty delta with the new statement. */
  | { readonly type: 'attestationDue' }
  /** The host has found that the store lost writes. The replica stops serving. */
  | { readonly type: 'storeRolledBack'; readonly detail: string }
  /** The process is shutting down, so sessions must move to other replicas. */
  | { readonly type: 'shutdownRequested' }
  | { readonly type: 'timeout' };

/** An action for the host to perform. The host must perform effects in the order in which it polls them. */
export type RegistryEffect =
  | { readonly type: 'send'; readonly session: SessionId; readonly message: SessionReply }
  /** Close the stream after flushing it. The host then reports `sessionClosed`. */
  | {
      readonly type: 'closeSession';
      readonly session: SessionId;
      readonly reason: CloseReason;
      readonly detail: string;
    }
  /** Run the operation once, without retrying. The host responds with `storeReplied` within `timeoutMs`. */
  | {
      readonly type: 'request';
      readonly operation: number;
      readonly request: StoreOperation;
      readonly timeoutMs: number;
    }
  /** Send one keepalive. It may go unanswered; the core decides when to send the next. */
  | { readonly type: 'keepAlive'; readonly lease: LeaseId }
  /** Watch all registry keys, starting at this revision. At most one watch is open at a time. */
  | { readonly type: 'openWatch'; readonly watch: number; readonly fromRevision: bigint }
  /** Cancel the watch and deliver no more of its events. */
  | { readonly type: 'closeWatch'; readonly watch: number }
  | { readonly type: 'report'; readonly report: RegistryReport };

export type CloseReason =
  /** A refusal, an eviction or `left` was sent, and that message contains the reason. */
  | 'answered'
  /** The same instance has a newer session, here or at another replica. */
  | 'superseded'
  /** No message arrived within the session timeout. */
  | 'silent'
  /** A store operation that the session depended on failed. */
  | 'store-unavailable'
  /** The root proxy closed the stream. */
  | 'closed';

/** Events for the log, the audit log and the history of the mesh. */
export type RegistryReport =
  /** What changed in the store, through any replica. Every replica reports this, except for its first list. */
  | { readonly type: 'viewChanged'; readonly transitions: readonly ViewTransition[]; readonly revision: bigint }
  | {
      readonly type: 'registered';
      readonly proxy: ProxyId;
      readonly incarnation: bigint;
      readonly resumed: boolean;
      readonly tookMs: number;
    }
  | { readonly type: 'sessionEnded'; readonly proxy: string; readonly reason: CloseReason; readonly detail: string }
  | {
      readonly type: 'refused';
      readonly proxy: string;
      readonly address: string;
      readonly code: RegistryRefusal;
      readonly detail: string;
    }
  | { readonly type: 'evicted'; readonly proxy: ProxyId; readonly incarnation: bigint; readonly detail: string }
  | { readonly type: 'left'; readonly proxy: ProxyId; readonly incarnation: bigint }
  | { readonly type: 'drained'; readonly proxy: ProxyId; readonly incarnation: bigint }
  /** A root proxy's record expired without a prior drain. Every replica reports this. */
  | { readonly type: 'lost'; readonly proxy: ProxyId }
  | {
      readonly type: 'claimed';
      readonly leaf: string;
      readonly proxy: ProxyId;
      readonly agent: string;
      readonly token: bigint;
    }
  | {
      readonly type: 'released';
      readonly leaf: string;
      readonly proxy: ProxyId;
      readonly token: bigint;
    }
  | { readonly type: 'storeAnswers'; readonly revision: bigint }
  | { readonly type: 'storeFailing'; readonly detail: string }
  /** The store was restored from an older backup, and this replica has stopped serving. */
  | { readonly type: 'storeWentBack'; readonly detail: string }
  | { readonly type: 'relisted'; readonly why: string }
  | { readonly type: 'malformedRecord'; readonly key: string };

export interface MemberTransition {
  readonly kind: 'joined' | 'draining' | 'left' | 'lost';
  readonly proxy: string;
  /** Identifies one registration of one process, and is the same at every replica. */
  readonly registration: string;
}

/** A change of one member or claim. The `agent` of a claim is its new holder, or else the one that held it. */
export type ViewTransition =
  | MemberTransition
  | { readonly kind: 'claimed' | 'released'; readonly proxy: string; readonly leaf: string; readonly agent: string };

/** Settings of a registry replica. See DEFAULT_REGISTRY_CONFIG for the defaults. */
export interface RegistryConfig {
  readonly registry: string;
  /** Random ID generated at process start. */
  readonly boot: string;
  /** Name of the store in error messages, such as its endpoints. */
  readonly storeName: string;
  /** Lease TTL, within which a dead root proxy's claims expire (guarantee S4). The store may grant a longer TTL. */
  readonly leaseTtlMs: number;
  /** Heartbeat interval that the welcome tells root proxies to use. */
  readonly heartbeatIntervalMs: number;
  /** Time without a message after which a session is closed. The default is three heartbeat intervals. */
  readonly sessionTimeoutMs: number;
  readonly maxSessions: number;
  /** Maximum number of claim and release requests per session that may be waiting for the store. */
  readonly maxPendingPerSession: number;
  /** Maximum number of concurrent store operations. Further operations are queued. */
  readonly maxOperations: number;
  /** Maximum number of claim records per leaf cluster, across all root proxies. */
  readonly maxClaimsPerLeaf: number;
  readonly listPageSize: number;
  /** Number of root proxies to which each agent connects. Undefined means all. */
  readonly tunnelsPerAgent?: number | undefined;
}

export const DEFAULT_REGISTRY_CONFIG: Omit<RegistryConfig, 'registry' | 'boot' | 'storeName'> = {
  leaseTtlMs: 10_000,
  heartbeatIntervalMs: 2_500,
  sessionTimeoutMs: 7_500,
  maxSessions: 1_000,
  maxPendingPerSession: 2_048,
  maxOperations: 256,
  maxClaimsPerLeaf: 4_096,
  listPageSize: 1_000,
};

export interface RegistryStatus {
  /** Whether the replica can serve views and record claims. */
  readonly ready: boolean;
  /** Reason why the replica is not ready. Empty if it is ready. */
  readonly why: string;
  readonly revision: bigint | undefined;
  readonly members: number;
  /** Omits the sessions of site proxies. */
  readonly sessions: readonly { readonly address: string; readonly isMember: boolean }[];
  /** Number of times that all keys were listed from the store. */
  readonly lists: number;
}

/** ID that the host assigns to a session stream, unique within the replica's process. */
export type SessionId = string;

const ADDRESS = /^(?:[A-Za-z0-9.-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\]):([0-9]{1,5})$/;

/** Reports whether `text` is `host:port` or `[v6]:port`, with a port from 1 to 65535. */
export function isAddress(text: string): boolean {
  const port = Number(ADDRESS.exec(text)?.[1] ?? 0);
  return port >= 1 && port <= 65_535;
}
