import type { AgentId, FencingToken, Incarnation, InstanceNonce, LeafId, ProxyId, TunnelId } from '@xylem/base';
import type { Snapshot, RootCloseReason } from '@xylem/control';

/** What travels both ways on the control stream of a tunnel. */
export type PingMessage =
  | { readonly type: 'ping'; readonly nonce: bigint }
  | { readonly type: 'pong'; readonly nonce: bigint };

/** What travels from agent to root proxy; the fields that decide anything, as in tunnel.proto. */
export type AgentMessage =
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

/** What travels from root proxy to agent. */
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
  | { readonly type: 'gossip'; readonly snapshot: Snapshot }
  | { readonly type: 'drain'; readonly spreadMs: number; readonly deadlineMs: number }
  | { readonly type: 'goodbye'; readonly reason: string; readonly said: RootCloseReason }
  | { readonly type: 'dial'; readonly dial: number; readonly incarnation: Incarnation; readonly token: FencingToken };

/** Intervals that the welcome states in production; one value for every simulated tunnel. */
export const LIVENESS = { intervalMs: 5_000, deadAfterMs: 10_000 } as const;

export const DOMAIN = 'xylem.internal';
