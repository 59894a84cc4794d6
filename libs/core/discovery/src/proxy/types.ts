import type { MembershipSnapshot } from '../shared/gossip.ts';
import type { ClaimRecord } from '../registry/records.ts';
import type { AgentId, FencingToken, Incarnation, InstanceNonce, LeafId, ProxyId, TunnelId } from '@xylem/base';
import type { ClaimKey, MemberClaim } from './registry-types.ts';

export type RootEvent =
  /** An agent's hello passed the version and identity checks, and its tunnel is requesting the claim. */
  | {
      readonly type: 'attachRequested';
      readonly tunnel: TunnelId;
      readonly leaf: LeafId;
      readonly agent: AgentId;
      readonly nonce: InstanceNonce;
      /** An existing tunnel of the same agent process, whose claim the new tunnel takes over. */
      readonly replaces: TunnelId | undefined;
    }
  /** The agent responded to a `challengeTunnel` PING. */
  | { readonly type: 'challengeAnswered'; readonly tunnel: TunnelId }
  /** The agent is draining. Its claim is reassigned immediately, and its open connections may finish. */
  | { readonly type: 'agentDraining'; readonly tunnel: TunnelId }
  /** The tunnel closed, which immediately frees its claim. This is the last event of a tunnel that has asked to attach. */
  | { readonly type: 'tunnelClosed'; readonly tunnel: TunnelId }
  /** A registry session was established with this incarnation. A new incarnation invalidates all fencing tokens. */
  | { readonly type: 'registryConnected'; readonly incarnation: Incarnation }
  | { readonly type: 'registryLost' }
  | { readonly type: 'claimRecorded'; readonly request: number; readonly token: FencingToken }
  /** The claim is already recorded for another holder, or this root proxy's incarnation is stale. */
  | {
      readonly type: 'claimRefused';
      readonly request: number;
      readonly cause: 'held' | 'stale-incarnation';
      /** The existing record, if the cause is `held` and the registry returned it. */
      readonly holder?: RecordedClaim | undefined;
    }
  /** The outcome of the write is unknown, so it must be retried. */
  | { readonly type: 'claimUnknown'; readonly request: number }
  | { readonly type: 'claimReleased'; readonly request: number }
  | { readonly type: 'releaseUnknown'; readonly request: number }
  /**
   * The registry's view of the claims at `revision`, delivered in order. Unwanted records of this root proxy, such as
   * a write that was applied after being abandoned, are released. Missing records are written again.
   */
  | {
      readonly type: 'claimsObserved';
      readonly revision: bigint;
      readonly claims: readonly MemberClaim[];
      readonly removed: readonly ClaimKey[];
      /** Whether `claims` is the full set rather than only the changes. */
      readonly complete: boolean;
    }
  /** The registry's newest exact membership. */
  | { readonly type: 'membershipChanged'; readonly snapshot: MembershipSnapshot }
  /** This root proxy is shutting down. It announces the drain first and closes tunnels at the deadline. */
  | { readonly type: 'drainRequested'; readonly spreadMs: number; readonly deadlineMs: number }
  | { readonly type: 'timeout' };

/** A registry's response to `recordClaim` or `releaseClaim`. */
export type ClaimResponse = Extract<
  RootEvent,
  { readonly type: 'claimRecorded' | 'claimRefused' | 'claimUnknown' | 'claimReleased' | 'releaseUnknown' }
>;

export interface RecordedClaim extends ClaimRecord {
  readonly incarnation: Incarnation;
  readonly token: FencingToken;
}

export type RootEffect =
  | { readonly type: 'grantClaim'; readonly tunnel: TunnelId }
  /** The claim was recorded. From now on, dials on this tunnel include the claim's fencing token. */
  | {
      readonly type: 'confirmClaim';
      readonly tunnel: TunnelId;
      readonly token: FencingToken;
      readonly incarnation: Incarnation;
    }
  | { readonly type: 'reportHeld'; readonly tunnel: TunnelId; readonly holder: AgentId }
  | { readonly type: 'sendGossip'; readonly tunnel: TunnelId; readonly snapshot: MembershipSnapshot }
  /** Ping this tunnel to check that its agent is alive. The host reports `challengeAnswered` or `tunnelClosed`. */
  | { readonly type: 'challengeTunnel'; readonly tunnel: TunnelId }
  /** Send Refused or GOODBYE with the reason, then close. */
  | {
      readonly type: 'closeTunnel';
      readonly tunnel: TunnelId;
      readonly reason: RootCloseReason;
      /** Human-readable reason, on one line. For a conflict it names both parties. */
      readonly detail: string;
    }
  | {
      readonly type: 'announceDrain';
      readonly tunnel: TunnelId;
      readonly spreadMs: number;
      readonly deadlineMs: number;
    }
  /**
   * Write the claim to the store. `nonce` is unique to this grant. The host responds with `claimRecorded`,
   * `claimRefused` or `claimUnknown`.
   */
  | {
      readonly type: 'recordClaim';
      readonly request: number;
      readonly leaf: LeafId;
      readonly agent: AgentId;
      readonly nonce: string;
    }
  | {
      readonly type: 'releaseClaim';
      readonly request: number;
      readonly leaf: LeafId;
      readonly token: FencingToken;
    }
  /** Mark the member record as draining. This effect precedes the first `announceDrain`. */
  | { readonly type: 'deregister' }
  /** All tunnels have closed or the deadline has passed, so the process may deregister and exit. */
  | { readonly type: 'drained' };

export type RootCloseReason =
  | 'duplicate-id'
  | 'replaced'
  | 'drain-deadline'
  /** This root proxy is shutting down and accepts no new tunnels. */
  | 'draining'
  | 'standby-unwanted'
  /** The provisional claim lost a race: the store has it recorded for a later incarnation or an unknown holder. */
  | 'claim-lost'
  | 'overloaded';

export interface RootConfig {
  readonly proxy: ProxyId;
  readonly maxStandbysPerLeaf: number;
}

export interface RootTunnelStatus {
  readonly tunnel: TunnelId;
  readonly leaf: LeafId;
  readonly agent: AgentId;
  readonly state: 'claimed' | 'provisional' | 'standby' | 'waiting' | 'draining';
  readonly token: FencingToken;
}

export interface RootStatus {
  readonly incarnation: Incarnation;
  readonly registryConnected: boolean;
  readonly draining: boolean;
  readonly revision: bigint | undefined;
  readonly tunnels: readonly RootTunnelStatus[];
  /** Number of records in the store that do not yet match the claims in memory. */
  readonly unrecorded: number;
}

export function defaultRootConfig(proxy: ProxyId): RootConfig {
  return { proxy, maxStandbysPerLeaf: 256 };
}
