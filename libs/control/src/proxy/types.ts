import type { Snapshot } from '../shared/gossip.ts';
import type { ClaimRecord } from '../registry/records.ts';
import type { AgentId, FencingToken, Incarnation, InstanceNonce, LeafId, ProxyId, TunnelId } from '@xylem/base';
import type { ClaimKey, MemberClaim } from './registry-types.ts';

/** Everything a root proxy's claims and gossip can be told. */
export type RootEvent =
  /** An agent's hello was accepted by version and identity; the tunnel now asks for its claim. */
  | {
      readonly type: 'attachRequested';
      readonly tunnel: TunnelId;
      readonly leaf: LeafId;
      readonly agent: AgentId;
      readonly nonce: InstanceNonce;
      /** The tunnel of the same instance whose claim this one takes over. */
      readonly replaces: TunnelId | undefined;
    }
  /** The agent answered the challenge that `challengeTunnel` asked for. */
  | { readonly type: 'challengeAnswered'; readonly tunnel: TunnelId }
  /** The agent leaves in order: no new dials to it; its claim passes on at once, its open connections finish. */
  | { readonly type: 'agentDraining'; readonly tunnel: TunnelId }
  /** The tunnel is over, for whatever reason; its last event. Frees its claim in the same turn. */
  | { readonly type: 'tunnelClosed'; readonly tunnel: TunnelId }
  /** A registry session is up: this is our incarnation now. A changed incarnation voids every token. */
  | { readonly type: 'registryConnected'; readonly incarnation: Incarnation }
  | { readonly type: 'registryLost' }
  | { readonly type: 'claimRecorded'; readonly request: number; readonly token: FencingToken }
  /** The record exists for somebody else, or our incarnation is stale. */
  | {
      readonly type: 'claimRefused';
      readonly request: number;
      readonly cause: 'held' | 'stale-incarnation';
      /** With `held`: what the record says, where the registry told. */
      readonly holder?: RecordedClaim | undefined;
    }
  /** Nobody knows whether it was written: asked again. */
  | { readonly type: 'claimUnknown'; readonly request: number }
  | { readonly type: 'claimReleased'; readonly request: number }
  | { readonly type: 'releaseUnknown'; readonly request: number }
  /**
   * What the registry's view says of claims as of `revision`, in the order in which it came. A record of ours that nobody
   * wants (a write that was applied long after it was given up) is released; one that is missing is written again.
   */
  | {
      readonly type: 'claimsObserved';
      readonly revision: bigint;
      readonly claims: readonly MemberClaim[];
      readonly removed: readonly ClaimKey[];
      /** These are all claims there are; otherwise only what changed. */
      readonly complete: boolean;
    }
  /** The registry's newest exact membership. */
  | { readonly type: 'membershipChanged'; readonly snapshot: Snapshot }
  /** This proxy is about to stop: announce first, close later. */
  | { readonly type: 'drainRequested'; readonly spreadMs: number; readonly deadlineMs: number }
  | { readonly type: 'timeout' };

/** What a registry answers to `recordClaim` and `releaseClaim`. */
export type ClaimAnswer = Extract<
  RootEvent,
  { readonly type: 'claimRecorded' | 'claimRefused' | 'claimUnknown' | 'claimReleased' | 'releaseUnknown' }
>;

/** A claim as the store has it, with the token that the store gave it. */
export interface RecordedClaim extends ClaimRecord {
  readonly incarnation: Incarnation;
  readonly token: FencingToken;
}

export type RootEffect =
  | { readonly type: 'grantClaim'; readonly tunnel: TunnelId }
  /** The grant has its token; dials on this tunnel carry it from now on. */
  | {
      readonly type: 'confirmClaim';
      readonly tunnel: TunnelId;
      readonly token: FencingToken;
      readonly incarnation: Incarnation;
    }
  | { readonly type: 'reportHeld'; readonly tunnel: TunnelId; readonly holder: AgentId }
  | { readonly type: 'sendGossip'; readonly tunnel: TunnelId; readonly snapshot: Snapshot }
  /** Ping this (older) tunnel now: is its instance still there? Answer with `challengeAnswered` or `tunnelClosed`. */
  | { readonly type: 'challengeTunnel'; readonly tunnel: TunnelId }
  /** Send Refused or GOODBYE with the reason, then close. */
  | {
      readonly type: 'closeTunnel';
      readonly tunnel: TunnelId;
      readonly reason: RootCloseReason;
      /** One line for a person, naming both parties where there are two. */
      readonly detail: string;
    }
  | {
      readonly type: 'announceDrain';
      readonly tunnel: TunnelId;
      readonly spreadMs: number;
      readonly deadlineMs: number;
    }
  /** Write the claim. `nonce` is unique to this grant. Answered by claimRecorded, claimRefused or claimUnknown. */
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
  /** Mark the member record draining. Comes before the first `announceDrain`. */
  | { readonly type: 'deregister' }
  /** Every tunnel has gone, or the deadline came: the process may leave the registry and end. */
  | { readonly type: 'drained' };

export type RootCloseReason =
  | 'duplicate-id'
  | 'replaced'
  | 'drain-deadline'
  /** This proxy is about to stop and takes no new tunnels. */
  | 'draining'
  | 'standby-unwanted'
  /** The record of a later incarnation, or of one that was not told, has this claim: the provisional claim lost its race. */
  | 'claim-lost'
  | 'overloaded';

export interface RootConfig {
  readonly proxy: ProxyId;
  /** Standby tunnels kept per leaf cluster: one agent on each of so many servers. */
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
  /** Records in etcd that still differ from the claims in memory. */
  readonly unrecorded: number;
}

export function defaultRootConfig(proxy: ProxyId): RootConfig {
  return { proxy, maxStandbysPerLeaf: 256 };
}
