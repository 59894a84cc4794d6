/** Events and effects of RegistryLink. They mirror the messages in proto/xylem/registry/v1. */
import type { ProxyRecord, MembershipSnapshot, SiteList, Statement } from '../shared/gossip.ts';
import type { MemberPlacement } from '../shared/placement.ts';
import type { AgentId, FencingToken, Incarnation, InstanceNonce, LeafId, ProxyId } from '@xylem/base';

export interface Member extends MemberPlacement {
  readonly record: ProxyRecord;
  /** Address (host:port) of the root proxy's peer service. */
  readonly peerAddress: string;
  /** Address (host:port) to which other root proxies relay tunnels that are addressed to this one. */
  readonly tunnelAddress: string;
  readonly instanceNonce: InstanceNonce;
  readonly software: string;
  /** Set for a site proxy, which appears only in its own view. */
  readonly site?: LeafId | undefined;
}

export interface ClaimKey {
  readonly leaf: LeafId;
  readonly proxy: ProxyId;
}

export interface MemberClaim extends ClaimKey {
  readonly agent: AgentId;
  /** Nonce of the grant that this record is for. */
  readonly nonce: string;
  readonly incarnation: Incarnation;
  readonly token: FencingToken;
}

/** The exact membership and claims as of `revision`. */
export interface MembershipAndClaims {
  readonly revision: bigint;
  readonly members: readonly Member[];
  readonly claims: readonly MemberClaim[];
  /** The registry's signature over the members at `revision`, if any. */
  readonly statement?: Statement;
}

export interface ViewDelta {
  readonly from: bigint;
  readonly to: bigint;
  readonly members: readonly Member[];
  readonly removedMembers: readonly ProxyId[];
  readonly claims: readonly MemberClaim[];
  readonly removedClaims: readonly ClaimKey[];
  /** The registry's signature over the members at `to`. Absent if the previous statement still applies. */
  readonly statement?: Statement;
}

export type RegistryRefusal = 'version' | 'duplicate-id' | 'invalid' | 'denied' | 'store-unavailable' | 'shutdown';

/** A message from the registry on a session. Claim responses are separate, because RootDiscovery handles them. */
export type RegistryReply =
  | {
      readonly type: 'welcomed';
      readonly registry: string;
      readonly incarnation: Incarnation;
      readonly leaseTtlMs: number;
      readonly heartbeatIntervalMs: number;
    }
  | { readonly type: 'refused'; readonly code: RegistryRefusal; readonly detail: string }
  | { readonly type: 'heartbeatAcked'; readonly sequence: bigint }
  | { readonly type: 'evicted'; readonly detail: string }
  | { readonly type: 'viewReceived'; readonly view: MembershipAndClaims }
  | { readonly type: 'viewDeltaReceived'; readonly delta: ViewDelta }
  | { readonly type: 'drainAnswered'; readonly recorded: boolean }
  | { readonly type: 'left' };

/** The site proxies of every leaf cluster that has one, or that had one until recently. It replaces all earlier lists. */
export interface SiteListsReply {
  readonly type: 'siteListsReceived';
  readonly lists: readonly SiteList[];
}

/** Input to RegistryLink. Session events carry the session number, and those of a closed session are ignored. */
export type LinkEvent =
  | ({ readonly session: number } & RegistryReply)
  /** The stream closed or failed to open. */
  | { readonly type: 'sessionEnded'; readonly session: number; readonly detail: string }
  /** This root proxy is draining (RootDiscovery emitted `deregister`), so its member record must be updated. */
  | { readonly type: 'drainRequested' }
  /** This root proxy is exiting, so its records must be removed. `reportLeft` follows within `deadlineMs`. */
  | { readonly type: 'leaveRequested'; readonly deadlineMs: number }
  | { readonly type: 'timeout' };

export type LinkEffect =
  /**
   * Open a Session stream to `registry` and send a hello with this incarnation and the root proxy's name and addresses.
   * The host responds with `welcomed`, `refused` or `sessionEnded`.
   */
  | {
      readonly type: 'openSession';
      readonly session: number;
      readonly registry: string;
      /** This process's most recent incarnation, or zero if it has never registered. */
      readonly incarnation: Incarnation;
    }
  | { readonly type: 'closeSession'; readonly session: number; readonly detail: string }
  | { readonly type: 'sendHeartbeat'; readonly session: number; readonly sequence: bigint }
  | { readonly type: 'sendDrain'; readonly session: number }
  | { readonly type: 'sendLeave'; readonly session: number }
  /** Claims can now be recorded on this session. Forward to RootDiscovery as `registryConnected`. */
  | { readonly type: 'reportConnected'; readonly session: number; readonly incarnation: Incarnation }
  /** The session was lost. Forward to RootDiscovery as `registryLost`. */
  | { readonly type: 'reportLost' }
  /** The membership changed. Forward to RootDiscovery as `membershipChanged`. */
  | { readonly type: 'reportMembership'; readonly snapshot: MembershipSnapshot }
  /**
   * The recorded claims of any root proxy changed. Forward to RootDiscovery as `claimsObserved`. If `complete` is true,
   * `claims` is the full set; otherwise it holds only the changes.
   */
  | {
      readonly type: 'reportClaims';
      readonly revision: bigint;
      readonly claims: readonly MemberClaim[];
      readonly removed: readonly ClaimKey[];
      readonly complete: boolean;
    }
  /** Deregistration has ended. `clean` is true if this root proxy's records were removed. No further effects follow. */
  | { readonly type: 'reportLeft'; readonly clean: boolean };

export interface RegistryLinkStatus {
  /**
   * `connected` means that a session is open. While `reconnecting`, tunnels keep working, but other root proxies may
   * consider this one dead. `leaving` and `left` occur during shutdown.
   */
  readonly state: 'connected' | 'reconnecting' | 'leaving' | 'left';
  readonly registry: string | undefined;
  readonly incarnation: Incarnation;
  /** A problem that an operator must fix, such as a duplicate root proxy ID. */
  readonly problem: string | undefined;
  /** Revision of the newest view. */
  readonly revision: bigint | undefined;
}
