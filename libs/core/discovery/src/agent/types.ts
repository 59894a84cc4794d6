import type { MembershipSnapshot } from '../shared/gossip.ts';
import type { RootCloseReason } from '../proxy/types.ts';
import type { AgentId, DialId, FencingToken, Incarnation, LeafId, ProxyId, TunnelId, Instant } from '@xylem/base';

/** Input to a leaf agent's discovery. The host reports each transport occurrence as exactly one event. */
export type LeafEvent =
  /** A dial succeeded: the TLS and gRPC handshakes completed and the root proxy sent its welcome. */
  | {
      readonly type: 'tunnelEstablished';
      readonly dial: DialId;
      readonly tunnel: TunnelId;
      readonly proxy: ProxyId;
      readonly incarnation: Incarnation;
      /** The root proxy that relays the tunnel. Undefined for a direct tunnel. */
      readonly via: ProxyId | undefined;
    }
  /** A dial failed before the welcome was received. */
  | {
      readonly type: 'dialFailed';
      readonly dial: DialId;
      readonly reason: DialFailure;
      /** Minimum retry delay that the peer requested, or 0 if it requested none. */
      readonly retryAfterMs: number;
    }
  | { readonly type: 'gossipReceived'; readonly tunnel: TunnelId; readonly snapshot: MembershipSnapshot }
  /** Gossip that arrived on a tunnel of another discovery. This is how an agent learns of its site proxies. */
  | { readonly type: 'listReceived'; readonly snapshot: MembershipSnapshot }
  /** The claim was granted, either initially or by promotion from standby. */
  | { readonly type: 'claimGranted'; readonly tunnel: TunnelId }
  /** The claim was written to the store and has a fencing token. */
  | {
      readonly type: 'claimRecorded';
      readonly tunnel: TunnelId;
      readonly token: FencingToken;
      readonly incarnation: Incarnation;
    }
  /** Another agent of this leaf cluster holds the claim. */
  | { readonly type: 'claimHeld'; readonly tunnel: TunnelId; readonly holder: AgentId }
  | {
      readonly type: 'drainAnnounced';
      readonly tunnel: TunnelId;
      readonly spreadMs: number;
      readonly deadlineMs: number;
    }
  /**
   * The control stream closed. This is a tunnel's last event. `graceful` is true after a GOODBYE, and `reason` then
   * starts with the root proxy's RootCloseReason, if it sent one.
   */
  | {
      readonly type: 'tunnelClosed';
      readonly tunnel: TunnelId;
      readonly graceful: boolean;
      /** Human-readable reason, on one line. */
      readonly reason: string;
      /** Reason code in the root proxy's GOODBYE, if it sent one. */
      readonly closeReason?: RootCloseReason | undefined;
    }
  /** The agent is shutting down, so it must stop dialling and drain every tunnel. */
  | { readonly type: 'leaveRequested'; readonly deadlineMs: number }
  | { readonly type: 'timeout' };

export type DialFailure =
  /** The TCP connection to the load balancer failed. */
  | 'unreachable'
  /** A stage of the dial timed out. */
  | 'timeout'
  /** The TLS handshake failed, or the certificate belongs to a different root proxy than the target. */
  | 'handshake'
  /**
   * The root proxy or its relay rejected the tunnel because of the agent's version or identity, or because a limit was
   * reached.
   */
  | 'refused'
  /** Another running agent has the same ID. */
  | 'duplicate-id'
  /** The connection was lost before the welcome message arrived. */
  | 'lost';

/** An action for the host to perform. The host must perform effects in the order in which it polls them. */
export type LeafEffect =
  /**
   * Open exactly one TCP connection to the load balancer and attach. The host must report exactly one
   * `tunnelEstablished` or `dialFailed` event by `deadline`.
   */
  | {
      readonly type: 'dial';
      readonly dial: DialId;
      /** Root proxy to request in the TLS server name. Undefined lets the load balancer choose. */
      readonly target: ProxyId | undefined;
      /**
       * The tunnel that the new one replaces, if any. It leads from this agent to the same root proxy, and is either a
       * relayed tunnel or a lost tunnel that the root proxy may still consider open.
       */
      readonly replaces: TunnelId | undefined;
      readonly deadline: Instant;
    }
  /** Abort a dial in flight. The host must still report `dialFailed`. */
  | { readonly type: 'cancelDial'; readonly dial: DialId }
  /** The tunnel's relay seems to be dead. Ping the tunnel, and report `tunnelClosed` unless it answers promptly. */
  | { readonly type: 'challengeTunnel'; readonly tunnel: TunnelId }
  /** Drain the tunnel's connections until `deadline`, then send GOODBYE with the reason and close it. */
  | {
      readonly type: 'closeTunnel';
      readonly tunnel: TunnelId;
      readonly reason: LeafCloseReason;
      /** Time by which open connections must finish. Undefined closes the tunnel immediately. */
      readonly deadline: Instant | undefined;
    };

export type LeafCloseReason =
  /** This agent already has a tunnel to the same root proxy. */
  | 'duplicate'
  /** A better tunnel to the same root proxy replaced this one. */
  | 'replaced'
  /**
   * The root proxy is draining, and either the other root proxies have answered this agent's claims or the drain
   * deadline is near.
   */
  | 'drained'
  /** The agent has enough tunnels to root proxies that it prefers. */
  | 'surplus'
  /** A newer incarnation of this proxy has been seen. */
  | 'stale-incarnation'
  /** The proxy did not answer the claim in time. */
  | 'claim-timeout'
  /** The agent is shutting down. */
  | 'leaving';

/** Discovery settings of a leaf agent. See `defaultLeafConfig` for the defaults. */
export interface LeafConfig {
  readonly leaf: LeafId;
  readonly agent: AgentId;
  /** Maximum number of concurrent dials. */
  readonly maxPermits: number;
  /** Initial and maximum ceilings of the full-jitter backoff after failed or redundant dials. */
  readonly backoffMinMs: number;
  readonly backoffMaxMs: number;
  /** Total deadline of one dial. */
  readonly dialTimeoutMs: number;
  /** Minimum interval between probes while no root proxy needs dialling. */
  readonly probeIntervalMs: number;
  /** Keeps one direct tunnel, to whichever root proxy the load balancer picks. */
  readonly singleTunnel?: boolean;
  /** There is no load balancer, so the agent dials only the root proxies that it knows of, each at its own address. */
  readonly isDirect?: boolean;
}

/** Returns the settings of the agent's second discovery, which keeps the tunnels to its site proxies. */
export function defaultSiteConfig(leaf: LeafId, agent: AgentId): LeafConfig {
  return { ...defaultLeafConfig(leaf, agent), isDirect: true };
}

/** Time after which an unconnected entry is removed unless gossip refreshes it. */
export const MEMBERSHIP_EXPIRY_MS = 180_000;
/** Time allowed between the welcome and the claim response before the tunnel is closed. */
export const CLAIM_TIMEOUT_MS = 5_000;

/** Status of one root proxy in the agent's pool, used by logs, metrics, the status matrix and the simulator. */
export interface PoolEntryStatus {
  readonly proxy: ProxyId;
  readonly incarnation: Incarnation;
  readonly state: 'seeking' | 'claimed' | 'backoff' | 'standby' | 'draining' | 'gone';
  /** Human-readable reason why the root proxy is not claimed. Empty if it is claimed. */
  readonly why: string;
  readonly via: ProxyId | undefined;
  readonly tunnel: TunnelId | undefined;
  readonly token: FencingToken;
}

export interface LeafStatus {
  readonly entries: readonly PoolEntryStatus[];
  readonly revision: bigint | undefined;
  /** Number of root proxies to which the agent keeps tunnels. Absent if it connects to all. */
  readonly tunnelLimit?: number | undefined;
  /** Number of entries that need a dial. */
  readonly wanted: number;
  readonly claimed: number;
  readonly dialsInFlight: number;
  readonly dialsTotal: number;
  /** Number of dials that reached an already connected root proxy or targeted one that had left the cluster. */
  readonly wastedDialsTotal: number;
  readonly nextDialAt: Instant | undefined;
  /** A problem that an operator must fix before the agent can work, such as a duplicate agent ID. */
  readonly problem: string | undefined;
}

export function defaultLeafConfig(leaf: LeafId, agent: AgentId): LeafConfig {
  return {
    leaf,
    agent,
    maxPermits: 8,
    backoffMinMs: 100,
    backoffMaxMs: 8_000,
    dialTimeoutMs: 10_000,
    probeIntervalMs: 60_000,
  };
}
