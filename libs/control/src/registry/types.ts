import type { ProxyId } from '@xylem/base';
import type { LeaseId, StoreNews, StoreOperation, StoreOutcome } from '@xylem/store/types';
import type { ClaimAnswer } from '../proxy/types.ts';
import type { RegistryRefusal, RegistryReply } from '../proxy/registry-types.ts';

/** Who the other end of a session is, from its verified certificate. */
export type SessionIdentity =
  | { readonly kind: 'proxy'; readonly proxy: string }
  /** The detail says what the certificate is for instead. */
  | { readonly kind: 'denied'; readonly detail: string };

/** What a root proxy says on its session, as in xylem.registry.v1. Nothing here is checked yet. */
export type SessionRequest =
  | ({ readonly type: 'hello' } & Hello)
  | { readonly type: 'heartbeat'; readonly sequence: bigint }
  | RecordRequest
  | ReleaseRequest
  | { readonly type: 'drain' }
  | { readonly type: 'leave' };

export interface Hello {
  readonly minVersion: number;
  readonly maxVersion: number;
  readonly proxy: string;
  readonly instanceNonce: string;
  readonly peerAddress: string;
  readonly tunnelAddress: string;
  readonly software: string;
  /** The last that the instance was given; 0n for none. */
  readonly incarnation: bigint;
  /** The newest that the instance has seen; 0n for none. */
  readonly newestRevision: bigint;
}

/** RootDiscovery's effect of this name. */
export interface RecordRequest {
  readonly type: 'recordClaim';
  readonly request: number;
  readonly leaf: string;
  readonly agent: string;
  readonly nonce: string;
}

/** RootDiscovery's effect of this name. */
export interface ReleaseRequest {
  readonly type: 'releaseClaim';
  readonly request: number;
  readonly leaf: string;
  readonly token: bigint;
}

/** What a root proxy hears, in the words of its cores. `refused`, `evicted` and `left` are the last message of a session. */
export type SessionReply = RegistryReply | ClaimAnswer;

/** Everything a registry replica can be told. The host maps each fact to exactly one event. */
export type RegistryEvent =
  | {
      readonly type: 'sessionOpened';
      readonly session: SessionId;
      readonly identity: SessionIdentity;
      /** host:port of the other end. */
      readonly address: string;
      /** Now on the wall clock, for people. */
      readonly since: string;
    }
  | { readonly type: 'messageReceived'; readonly session: SessionId; readonly message: SessionRequest }
  /** What was sent is not being read: nothing more than answers until `sessionFlowing`. */
  | { readonly type: 'sessionStalled'; readonly session: SessionId }
  | { readonly type: 'sessionFlowing'; readonly session: SessionId }
  /** The stream is over, whoever ended it; the last event of a session. */
  | { readonly type: 'sessionClosed'; readonly session: SessionId }
  /** The outcome of a `request`; exactly one each. */
  | { readonly type: 'storeReplied'; readonly operation: number; readonly outcome: StoreOutcome }
  | StoreNews
  /** What was signed about the members has to be signed again: every session that is up to date gets a delta without changes. */
  | { readonly type: 'attestationDue' }
  /** The process is about to end: sessions move elsewhere. Nothing else is left to do. */
  | { readonly type: 'shutdownRequested' }
  | { readonly type: 'timeout' };

/** What the host must do, in the order polled. */
export type RegistryEffect =
  | { readonly type: 'send'; readonly session: SessionId; readonly message: SessionReply }
  /** End the stream after what was sent. Answered by `sessionClosed`. */
  | {
      readonly type: 'closeSession';
      readonly session: SessionId;
      readonly reason: CloseReason;
      readonly detail: string;
    }
  /** Run the operation once: no retry in the host. Answered by `storeReplied` within `timeoutMs`. */
  | {
      readonly type: 'request';
      readonly operation: number;
      readonly request: StoreOperation;
      readonly timeoutMs: number;
    }
  /** Send one keepalive. Not every one is answered; the next one is sent when the core finds it due. */
  | { readonly type: 'keepAlive'; readonly lease: LeaseId }
  /** Watch every key of the registry from this revision on. At most one watch is open. */
  | { readonly type: 'openWatch'; readonly watch: number; readonly fromRevision: bigint }
  /** No events of this watch any more. */
  | { readonly type: 'closeWatch'; readonly watch: number }
  | { readonly type: 'report'; readonly report: RegistryReport };

export type CloseReason =
  /** A refusal, an eviction or `left` was sent; that says why. */
  | 'answered'
  /** The same instance has a newer session, here or at another replica. */
  | 'superseded'
  /** No message for longer than the deadline. */
  | 'silent'
  /** The store did not do what the session waited for. */
  | 'store-unavailable'
  /** The other end closed first. */
  | 'closed';

/** Facts for logs and the audit trail. */
export type RegistryReport =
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
  /** The record of a root proxy lapsed, and it had not announced its end. Every replica reports it. */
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
  /** The store was put back to an older backup: this replica does nothing more. */
  | { readonly type: 'storeWentBack'; readonly detail: string }
  | { readonly type: 'relisted'; readonly why: string }
  | { readonly type: 'malformedRecord'; readonly key: string };

/** All times in milliseconds. */
export interface RegistryConfig {
  /** Name of this replica. */
  readonly registry: string;
  /** Random, made at process start. */
  readonly boot: string;
  /** What a person calls the store, e.g. its endpoints; appears in refusals. */
  readonly storeName: string;
  /** TTL of every lease. Default 10_000: a lost host's claims lapse within it (S4). The store may raise it. */
  readonly leaseTtlMs: number;
  /** Stated in the welcome. Default 2_500. */
  readonly heartbeatIntervalMs: number;
  /** A session without any message for this long is closed. Default 7_500: three heartbeats. */
  readonly sessionTimeoutMs: number;
  /** Sessions in all. Default 1_000. */
  readonly maxSessions: number;
  /** Acquires and releases of one session that wait for the store. Default 2_048. */
  readonly maxPendingPerSession: number;
  /** Store operations in flight. Default 256; more wait in line. */
  readonly maxOperations: number;
  /** Claim records of one leaf cluster over all proxies. Default 4_096. */
  readonly maxClaimsPerLeaf: number;
  /** Keys per page of a list. Default 1_000. */
  readonly listPageSize: number;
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
  /** Views can be given and claims recorded. */
  readonly ready: boolean;
  /** Why not; empty when ready. */
  readonly why: string;
  readonly revision: bigint | undefined;
  readonly members: number;
  readonly sessions: readonly { readonly address: string; readonly isMember: boolean }[];
  /** How often everything was read from the store. */
  readonly lists: number;
}

/** The host's name of one session stream, unique within the replica's process. */
export type SessionId = string;

const ADDRESS = /^(?:[A-Za-z0-9.-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\]):([0-9]{1,5})$/;

/** `host:port`, `[v6]:port`; port 1 to 65535. */
export function isAddress(text: string): boolean {
  const port = Number(ADDRESS.exec(text)?.[1] ?? 0);
  return port >= 1 && port <= 65_535;
}
