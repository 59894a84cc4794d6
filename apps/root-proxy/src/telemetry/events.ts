import type { Target } from '@xylem/base';
import type { ConnectionEnd } from '@xylem/connection';
import type { carry } from '@xylem/wire';

/** The attributes of a tunnel that appear in logs and spans. */
export interface TunnelSummary {
  readonly id: string;
  readonly leaf: string;
  readonly agent: string;
  readonly software: string;
  readonly traceparent: string;
  /** Agent address as host:port. */
  readonly source: string;
  /** The root proxy that relays the tunnel, if any. */
  readonly via: string | undefined;
  /** Monotonic time in milliseconds. */
  readonly openedAt: number;
}

/** The attributes of a dial that appear in logs, spans and the audit log. */
export interface DialSummary extends Target {
  readonly user: string;
  readonly userRequest: Pick<carry.UserRequest, 'who'>;
  /** Client address, or the root proxy that forwarded the dial. */
  readonly source: string;
  /** Number of root proxies that forwarded the dial. */
  readonly hops: number;
  readonly traceparent: string;
}

/** The next hop that a dial was routed to. */
export type RouteSummary =
  | { readonly kind: 'none' }
  | { readonly kind: 'tunnel'; readonly agent: string }
  | { readonly kind: 'peer'; readonly proxy: string };

/** The user who performed an audited action. */
export interface AuditedUser {
  readonly user: string;
  /** Client address as host:port. */
  readonly source: string;
}

/** How a tunnel ended. */
export interface TunnelEnd {
  /** A GOODBYE was said, by either side. */
  readonly graceful: boolean;
  /** `lost`, `silent`, or why a GOODBYE was said. */
  readonly cause: string;
  /** One line for a person. */
  readonly detail: string;
}

/** Why a client was turned away before it had asked for a connection. Bounded: it labels a metric. */
export type HttpRejectionCause = 'deadline' | 'plaintext' | 'malformed' | 'method' | 'handshake';

/** A caller that asked for something outside its role. */
export interface DeniedRequest {
  /** As in certificates, or `anonymous`. */
  readonly actor: string;
  readonly subject: string;
  readonly source: string;
  readonly detail: string;
}

/** How one ended. */
export type EnrolmentRelayResult = Pick<ConnectionEnd, 'kind' | 'detail' | 'lostSide'>;

/** Why a connection was closed before anything served it. Bounded: it labels a metric. */
export type ConnectionRejectionCause =
  | 'limit'
  | 'malformed'
  | 'too-long'
  | 'deadline'
  | 'gone'
  | 'relay-limit'
  /** More handshakes at once than this process begins. */
  | 'busy'
  | 'unreachable';

/** What is said of a recorded shell. */
export interface RecordedShell {
  readonly user: string;
  /** The user's name on the node. */
  readonly login: string;
  /** `web.berlin:22` */
  readonly address: string;
}

/** A file that is about to move between a browser and a node. */
export interface FileTransferEvent {
  readonly kind: 'file.uploaded' | 'file.downloaded';
  /** `web.berlin:22` */
  readonly address: string;
  /** The user's name on the node. */
  readonly login: string;
  /** Ends in `/` for a folder. */
  readonly path: string;
  readonly bytes: number;
  /** The policy wants nothing unseen there. */
  readonly isRecorded: boolean;
}
