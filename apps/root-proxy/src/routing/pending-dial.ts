import type { DialOutcome, Lane, Share } from '@xylem/connection';
import { isName } from '@xylem/base';
import type { Explanation } from '@xylem/base';
import type { SpanHandle } from '@xylem/service';
import type { DenialReason } from '@xylem/policy';
import type { carry } from '@xylem/wire';
import { principalOf } from './quotas.ts';
import type { DialRoute } from './select-route.ts';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';

/** Maximum length of a reported path, counting root proxies and the agent. */
const MAX_VIA = 4;

/** The result of a dial attempt. The outcome is `cancelled` if the caller abandoned it. */
export interface AttemptResult {
  readonly outcome: DialOutcome | 'cancelled';
  readonly detail: string;
  /** Set if the outcome is `denied`. */
  readonly reason?: DenialReason | undefined;
  /** Set if this root proxy has denied the dial by the policy. */
  readonly explanation?: Explanation | undefined;
}

export const CANCELLED: AttemptResult = { outcome: 'cancelled', detail: '' };

/** The state of a dial that has no result yet. */
export interface PendingDial {
  readonly id: string;
  readonly request: RouterDialRequest;
  readonly startedAt: number;
  readonly span: SpanHandle;
  readonly share: Share;
  readonly releaseQuota: () => void;
  /** Ends the dial early, without waiting for the agent or peer. */
  readonly end: (result: AttemptResult) => void;
  /** Deadline on the monotonic clock, or 0 while the dial is queued. */
  deadline: number;
  isOver: boolean;
  /** The requested port, replaced by the resolved port once a tunnel is selected. */
  port: number;
  /** The route that is being tried. */
  route: DialRoute;
  /** The lane of the outstanding or successful open request. */
  lane: Lane | undefined;
  /** The last response of an agent or peer. */
  response: carry.Outcome | undefined;
  /**
   * Whether the node may have received the dial's early data. It is set when the request is sent, and cleared when the
   * agent answers or resets the request, or a peer reports that no node received the data.
   */
  isInDoubt?: boolean;
  /** The ticket that was sent to an agent with the request for a sealed lane. */
  ticket?: string | undefined;
  /** For a probe, the measured legs of the route that answered last. */
  legs?: carry.Legs | undefined;
  /** Set while early data may follow the request. */
  stopEarlyData?: (() => void) | undefined;
}

export function stopEarlyData(pending: PendingDial): void {
  pending.stopEarlyData?.();
  pending.stopEarlyData = undefined;
}

/** Names the node only if the dial was sent to its agent, or to a peer. */
export function explainTimeout({ request, route, lane }: PendingDial): string {
  const { node, leaf } = request;
  if (route.kind !== 'tunnel' || lane !== undefined) return `node ${node}.${leaf} did not respond in time`;
  const { hello, laneFailure } = route.tunnel;
  // The agent's error may name hosts of the site, which visitors must not learn.
  const cause = laneFailure === undefined || principalOf(request).isAnonymous ? ' in time' : `: ${laneFailure.detail}`;
  return `agent ${leaf}/${hello.agent} could not open a connection to the root proxy${cause}`;
}

/** Returns the names of the hops after this root proxy. */
export function downstreamHops({ route, response }: PendingDial): readonly string[] {
  if (route.kind === 'none') return [];
  if (route.kind === 'tunnel') return [route.tunnel.hello.agent];
  const peerVia = response?.via.filter(isName).slice(0, MAX_VIA) ?? [];
  return peerVia.length > 0 ? peerVia : [route.proxy];
}
