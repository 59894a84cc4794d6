import type { AgentId, FencingToken, Incarnation, InstanceNonce, LeafId, ProxyId, TunnelId } from '@xylem/base';
import type { MembershipSnapshot, RootCloseReason, SiteList } from '@xylem/discovery';

/** Liveness messages, sent in both directions on a tunnel's control stream. */
export type PingMessage =
  | { readonly type: 'ping'; readonly nonce: bigint }
  | { readonly type: 'pong'; readonly nonce: bigint };

/** Messages from agent to root proxy, reduced to the fields of tunnel.proto that affect decisions. */
export type SimulatedAgentMessage =
  | {
      readonly type: 'hello';
      readonly leaf: LeafId;
      readonly agent: AgentId;
      readonly nonce: InstanceNonce;
      readonly tunnel: TunnelId;
      readonly replaces: TunnelId | undefined;
    }
  | PingMessage
  | { readonly type: 'goodbye'; readonly reason: string }
  | { readonly type: 'dialServed'; readonly dial: number };

/** Messages from root proxy to agent. */
export type ProxyMessage =
  | {
      readonly type: 'welcome';
      readonly proxy: ProxyId;
      readonly incarnation: Incarnation;
      readonly via: ProxyId | undefined;
    }
  | PingMessage
  | { readonly type: 'granted' }
  | { readonly type: 'recorded'; readonly token: FencingToken; readonly incarnation: Incarnation }
  | { readonly type: 'held'; readonly holder: AgentId }
  | { readonly type: 'gossip'; readonly snapshot: MembershipSnapshot }
  | { readonly type: 'siteList'; readonly list: SiteList }
  | { readonly type: 'drain'; readonly spreadMs: number; readonly deadlineMs: number }
  | { readonly type: 'goodbye'; readonly reason: string; readonly closeReason: RootCloseReason }
  | { readonly type: 'dial'; readonly dial: number; readonly incarnation: Incarnation; readonly token: FencingToken };

/** Production liveness settings, used for every simulated tunnel. */
export const LIVENESS = { intervalMs: 5_000, deadAfterMs: 10_000 } as const;

export const DOMAIN = 'xylem.internal';
