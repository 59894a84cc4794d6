import type { Target, Delegation } from '@xylem/base';
import type { Lane } from '@xylem/connection';
import type { AccessPath } from '@xylem/policy';
import type { carry } from '@xylem/wire';
import type { ReauthorizeDial } from '../auth/principal.ts';

export interface EarlyDataRecipient {
  readonly agent: string;
  readonly token: string;
}

export interface EarlyDataSender {
  /** The agent that may have delivered early data to the node, if any. Set when sending stops. */
  readonly sentTo: EarlyDataRecipient | undefined;
  /**
   * Starts sending early data on a lane whose `open` message is still unanswered. Returns a function that stops
   * sending.
   */
  start(lane: Lane, recipient: EarlyDataRecipient | undefined): (() => void) | undefined;
}

/** A request for a connection. The user is already authenticated, and the names are valid DNS labels. */
export interface RouterDialRequest extends Target {
  readonly user: string;
  readonly delegation?: Delegation | undefined;
  /** The access path that the user chose, or `peer` if another root proxy forwarded the dial. */
  readonly path: AccessPath | 'peer';
  /** Set to ask for a grant without a connection to the node. */
  readonly grantOnly?: boolean | undefined;
  /** Set to time each leg of the route, for `xylem ping`. */
  readonly probe?: boolean | undefined;
  /** Whether the root proxy that the user connected to records this session. */
  readonly isRecorded?: boolean | undefined;
  /** Login ID of the access token, if one was used. Revoking the login closes the connection. */
  readonly login?: string;
  /** The host name that the visitor of a wildcard app has chosen. */
  readonly appHost?: string | undefined;
  /** The key that the client of a published host presented. */
  readonly key?: { readonly name: string; readonly hash: string } | undefined;
  /**
   * The revocation list's name for the root CA that signed the access token. Distrusting that CA closes the connection.
   */
  readonly tokenRoot?: string | undefined;
  /** The user's signature over this dial, for the leaf agent. */
  readonly userRequest: carry.UserRequest;
  /** Signs the dial again for a retry or resume. Undefined if the client signs for itself or cannot resume. */
  readonly reauthorize?: ReauthorizeDial;
  /** Set if the client asks for a sealed lane. Cleared if an older agent or peer connects without sealing. */
  readonly seal?: carry.Seal | undefined;
  readonly earlyData?: EarlyDataSender | undefined;
  /** The number of lanes to open for dials that will probably follow. If it is set, idle lanes are also kept longer. */
  readonly spareLanes?: number | undefined;
  /** Set if the dial resumes an existing connection. */
  readonly resume?: carry.Resume | undefined;
  /** The client address or the forwarding root proxy, for logs and audit events. */
  readonly source: string;
  /** The addresses of a published port's client, which the agent may pass to the node in a PROXY header. */
  readonly publishedClient?: carry.PublishedClient | undefined;
  /** Number of root proxies that forwarded the dial. */
  readonly hops: number;
  /** Timeout in milliseconds, or 0 for the default. */
  readonly timeoutMs: number;
  /** W3C trace context from the client, later replaced by that of the dial's span. Empty if there is none. */
  readonly traceparent: string;
}

/** A snapshot of an open connection, for display. */
export interface TrackedConnection extends Pick<
  RouterDialRequest,
  'user' | 'delegation' | 'key' | 'leaf' | 'node' | 'port' | 'source' | 'hops'
> {
  readonly id: string;
  readonly ageMs: number;
  readonly upBytes: number;
  readonly downBytes: number;
  readonly isSealed: boolean;
  /**
   * Whether SSH runs end to end from the user's client. False for web terminals and the SSH gateway, where the root
   * proxy is the SSH client.
   */
  readonly isEndToEndSsh: boolean;
}
