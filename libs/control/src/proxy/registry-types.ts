/** Events and effects of RegistryLink: one for one the messages of proto/xylem/registry/v1, as core types. */
import type { ProxyRecord, Snapshot, Statement } from '../shared/gossip.ts';
import type { AgentId, FencingToken, Incarnation, InstanceNonce, LeafId, ProxyId } from '@xylem/base';

/** A root proxy as the registry knows it. */
export interface Member {
  readonly record: ProxyRecord;
  /** host:port of its peer service. */
  readonly peerAddress: string;
  /** host:port that steered tunnels are relayed to. */
  readonly tunnelAddress: string;
  readonly instanceNonce: InstanceNonce;
  readonly software: string;
}

export interface ClaimKey {
  readonly leaf: LeafId;
  readonly proxy: ProxyId;
}

export interface MemberClaim extends ClaimKey {
  readonly agent: AgentId;
  /** Of the grant that it records. */
  readonly nonce: string;
  readonly incarnation: Incarnation;
  readonly token: FencingToken;
}

/** The exact membership and claims as of `revision`. */
export interface View {
  readonly revision: bigint;
  readonly members: readonly Member[];
  readonly claims: readonly MemberClaim[];
  /** Of the members as of `revision`; absent where the registry signs nothing. */
  readonly statement?: Statement;
}

export interface ViewDelta {
  readonly from: bigint;
  readonly to: bigint;
  readonly members: readonly Member[];
  readonly removedMembers: readonly ProxyId[];
  readonly claims: readonly MemberClaim[];
  readonly removedClaims: readonly ClaimKey[];
  /** Of the members as of `to`; absent when they are as before and what was signed about them stays good. */
  readonly statement?: Statement;
}

export type RegistryRefusal = 'version' | 'duplicate-id' | 'invalid' | 'denied' | 'store-unavailable' | 'shutdown';

/** What a registry says on a session, but for answers about claims: those are events of RootDiscovery. */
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
  | { readonly type: 'viewReceived'; readonly view: View }
  | { readonly type: 'viewDeltaReceived'; readonly delta: ViewDelta }
  | { readonly type: 'drainAnswered'; readonly recorded: boolean }
  | { readonly type: 'left' };

/** Events of a session carry its number; those of a session that is over are ignored. */
export type LinkEvent =
  | ({ readonly session: number } & RegistryReply)
  /** The stream is over, or never came up. */
  | { readonly type: 'sessionEnded'; readonly session: number; readonly detail: string }
  /** This proxy drains (RootDiscovery's `deregister`): its member record has to say so. */
  | { readonly type: 'drainRequested' }
  /** This proxy is about to end: remove its records. Answered by `reportLeft` within `deadlineMs`. */
  | { readonly type: 'leaveRequested'; readonly deadlineMs: number }
  | { readonly type: 'timeout' };

export type LinkEffect =
  /**
   * Open a Session stream to `registry` and send the hello with this incarnation, the proxy's names and addresses.
   * Answered by `welcomed`, `refused` or `sessionEnded`.
   */
  | {
      readonly type: 'openSession';
      readonly session: number;
      readonly registry: string;
      /** The last that this instance was given; 0n for none. */
      readonly incarnation: Incarnation;
    }
  | { readonly type: 'closeSession'; readonly session: number; readonly detail: string }
  | { readonly type: 'sendHeartbeat'; readonly session: number; readonly sequence: bigint }
  | { readonly type: 'sendDrain'; readonly session: number }
  | { readonly type: 'sendLeave'; readonly session: number }
  /** Claims can be recorded on this session now: tell RootDiscovery `registryConnected`. */
  | { readonly type: 'reportConnected'; readonly session: number; readonly incarnation: Incarnation }
  /** Tell RootDiscovery `registryLost`. */
  | { readonly type: 'reportLost' }
  /** The members changed: tell RootDiscovery `membershipChanged`. */
  | { readonly type: 'reportMembership'; readonly snapshot: Snapshot }
  /**
   * Claims in the registry's records changed, anybody's: tell RootDiscovery `claimsObserved`, which keeps to its own.
   * `complete`: these are all there are; otherwise only what changed.
   */
  | {
      readonly type: 'reportClaims';
      readonly revision: bigint;
      readonly claims: readonly MemberClaim[];
      readonly removed: readonly ClaimKey[];
      readonly complete: boolean;
    }
  /** Our records are gone, or the deadline for that passed. The last effect. */
  | { readonly type: 'reportLeft'; readonly clean: boolean };

export interface RegistryLinkStatus {
  /**
   * `connected`: a session is up. `reconnecting`: none; tunnels go on, though others may take this proxy for dead.
   * `leaving`, `left`: on the way out.
   */
  readonly state: 'connected' | 'reconnecting' | 'leaving' | 'left';
  readonly registry: string | undefined;
  readonly incarnation: Incarnation;
  /** What a person has to mend, e.g. a second instance with this proxy's id; undefined when nothing. */
  readonly problem: string | undefined;
  /** Of the newest view. */
  readonly revision: bigint | undefined;
}
