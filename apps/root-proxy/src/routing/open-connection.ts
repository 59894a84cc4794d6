import { formatTarget } from '@xylem/base';
import type { Explanation } from '@xylem/base';
import {
  classifyResumeFailure,
  Connection,
  ResumableClientEndpoint,
  ResumableEndpoint,
  STANDBY_CONNECTION,
} from '@xylem/connection';
import type {
  ConnectionResult,
  DialOutcome,
  Endpoint,
  Lane,
  ReadThrottleFactory,
  ResetReason,
  ResumeFailure,
  ResumePath,
  ResumeRequest,
  ResumeResult,
  ResumeScheduler,
  Share,
} from '@xylem/connection';
import type { DenialReason } from '@xylem/policy';
import type { carry } from '@xylem/wire';
import { now } from '@xylem/proxy/clock';
import type { Tunnel } from '../tunnels/tunnel.ts';
import type { Activity } from './activity-watch.ts';
import type { SealedRoute } from './sealed-route.ts';
import type { GrantedSealedDial } from './sealed-routes.ts';
import type { LaneRoute } from './select-route.ts';
import type { RouterDialRequest, TrackedConnection } from '@xylem/proxy/routing/types';
import { principalOf } from './quotas.ts';

/** Timeout of one attempt to resume a connection on another route. */
const RESUME_MS = 3_000;

export interface AbortCause {
  readonly reason: ResetReason;
  readonly detail: string;
}

/** A dial that the node has accepted. */
interface ConnectedDial {
  readonly id: string;
  readonly request: RouterDialRequest;
  /** The resolved port, even if the request specified none. */
  readonly port: number;
  readonly agent: string;
  /** For a resumed connection, the number of bytes that the agent has received. */
  readonly receivedBytes: bigint | undefined;
  /** The agent's access decision. Undefined if the agent or a peer on the route is too old to report it. */
  readonly grant: carry.Grant | undefined;
  readonly releaseQuota: () => void;
  readonly share: Share;
  /** Set if the agent granted a sealed lane and has not dialled the node yet. */
  readonly sealed: Pick<GrantedSealedDial, 'span' | 'startedAt' | 'via' | 'ticket'> | undefined;
}

export type RoutedDialResult = Readonly<Pick<carry.Outcome, 'earlyDataToken' | 'siteProof' | 'legs'>> &
  (
    | { readonly outcome: 'connected'; readonly via: readonly string[]; readonly connection: OpenConnection }
    | {
        readonly outcome: Exclude<DialOutcome, 'connected'>;
        readonly detail: string;
        readonly reason?: DenialReason | undefined;
        readonly explanation?: Explanation | undefined;
        readonly via: readonly string[];
        /** Whether the request may have reached an agent whose answer is unknown. */
        readonly isInDoubt?: boolean;
      }
  );

/** The router that tracks an open connection and can reroute it. */
export interface ConnectionOwner {
  readonly aborted: AbortCause | undefined;
  readonly resumes: ResumeScheduler;
  dial(request: RouterDialRequest): { readonly answer: Promise<RoutedDialResult> };
  createReadThrottle(request: RouterDialRequest): ReadThrottleFactory;
  createSealedRoute(open: OpenConnection, user: Lane): SealedRoute;
  transferRoute(open: OpenConnection, next: OpenConnection): void;
  closed(open: OpenConnection, end: ConnectionResult): void;
}

/** A connection that the node has accepted. The caller must call `carry`, or `seal` for a sealed lane, exactly once. */
export class OpenConnection {
  readonly dial: ConnectedDial;
  readonly openedAt = now();
  /** The route and the lane change when the connection is resumed. */
  route: LaneRoute;
  lane: Lane;
  /** The byte counts that the router has already reported as traffic. */
  reported = { upBytes: 0, downBytes: 0 };
  /** Set if the answer to the original dial was lost, and the connection was recovered by resuming it. */
  isRecovered = false;
  /** Applies to a connection that terminates on this root proxy. */
  onOutage: ResumePath['onOutage'];
  readonly #router: ConnectionOwner;
  #carried: Connection | undefined;
  #sealed: SealedRoute | undefined;
  #cut: AbortCause | undefined;
  #isUsersEnd = false;

  constructor(router: ConnectionOwner, dial: ConnectedDial, route: LaneRoute, lane: Lane) {
    this.#router = router;
    this.dial = dial;
    this.route = route;
    this.lane = lane;
  }

  /** The tunnel that the connection currently uses, or undefined if it is routed through a peer. */
  get tunnel(): Tunnel | undefined {
    return this.route.kind === 'tunnel' ? this.route.tunnel : undefined;
  }

  /** Whether the agent has asked that this connection get no new requests. */
  get isRetired(): boolean {
    return this.#carried?.isRetired === true;
  }

  /**
   * Returns the resumable endpoint that faces the node, for a connection that terminates on this root proxy. Call it at
   * most once.
   */
  usersEnd(): Endpoint {
    this.#isUsersEnd = true;
    const { request, port, agent } = this.dial;
    const resume = this.isRecovered ? request.resume : undefined;
    const recovered = resume && { attempt: resume.attempt, receivedBytes: Number(this.dial.receivedBytes ?? 0n) };
    const connection = resume?.connection ?? request.userRequest.signature?.nonce ?? Buffer.alloc(0);
    const path: ResumePath = {
      connection,
      route: `${request.user} ${request.login ?? ''} ${request.leaf}/${agent}`,
      group: `${formatTarget({ ...request, port })} ${request.path} ${request.userRequest.app} ${request.isRecorded === true}`,
      resume: (from) => this.#resume(connection, from),
      openStandby: (channel) => this.#openStandby(channel),
      onOutage: (detail) => this.onOutage?.(detail),
    };
    return new ResumableClientEndpoint(this.lane, path, this.#router.resumes, recovered);
  }

  /** Forwards bytes between the two sides until both have closed. */
  carry(user: Endpoint, node: Endpoint = this.usersEnd()): Connection {
    const { request } = this.dial;
    const carried = new Connection(user, node, this.#router.createReadThrottle(request));
    carried.assignTo(principalOf(request), this.dial.share);
    this.#carried = carried;
    const early = this.#cut ?? this.#router.aborted;
    if (early !== undefined) carried.abort(early.reason, early.detail);
    void carried.closed.then((end) => this.#router.closed(this, end));
    return carried;
  }

  /** Sets up the sealed lane that the agent granted. `user` becomes its control lane. */
  seal(user: Lane): void {
    this.#sealed = this.#router.createSealedRoute(this, user);
    this.#sealed.start();
    const early = this.#cut ?? this.#router.aborted;
    if (early !== undefined) this.#sealed.cut(early.reason, early.detail);
  }

  /** Resets both ends of the connection, immediately or as soon as forwarding starts. */
  cut(reason: ResetReason, detail: string): void {
    this.#cut = { reason, detail };
    this.#sealed?.cut(reason, detail);
    this.#carried?.abort(reason, detail);
  }

  /** Handles shutdown. A client that can resume is redirected to another root proxy, and other clients are reset. */
  redirectOrReset(reason: ResetReason, detail: string): void {
    if (this.#isUsersEnd) this.#carried?.abort(reason, detail);
    else this.lane.fail('tunnel-lost', detail);
  }

  /** Returns undefined for a connection that its client can resume. */
  activity(): Activity | undefined {
    if (!this.#isUsersEnd || this.#carried === undefined) return undefined;
    const { upBytes, downBytes, isBlocked, awaitsAnswer } = this.#carried;
    const state = isBlocked ? 'blocked' : awaitsAnswer ? 'waiting' : 'open';
    const { id, request } = this.dial;
    const isApp = request.path === 'web-app' || request.path === 'published-host';
    return { id, bytes: upBytes + downBytes, state, isApp };
  }

  /** The agent's grant. For a sealed lane, this is the grant of the lane's current connection. */
  get grant(): carry.Grant | undefined {
    return this.#sealed?.connection?.grant ?? this.dial.grant;
  }

  /** Returns undefined for a sealed lane that has no connection at the moment. */
  snapshot(): TrackedConnection | undefined {
    const { request, port } = this.dial;
    const isSealed = this.dial.sealed !== undefined;
    const current = this.#sealed?.connection;
    if (isSealed && current === undefined) return undefined;
    const { id, openedAt } = current ?? { id: this.dial.id, openedAt: this.openedAt };
    const { user, delegation, key, leaf, node, source, hops } = request;
    const { upBytes = 0, downBytes = 0 } = current ?? this.#carried ?? {};
    const { who, wantsHostKey } = request.userRequest;
    const isEndToEndSsh = who?.$case === 'certificate' && (wantsHostKey === true || this.grant?.resumesSsh === true);
    const ageMs = now() - openedAt;
    const actor = { user, delegation, key };
    return { id, ...actor, leaf, node, port, source, hops, ageMs, upBytes, downBytes, isSealed, isEndToEndSsh };
  }

  /** Resumes the connection over another route to the same agent. */
  async #resume(connection: Buffer, from: ResumeRequest): Promise<ResumeResult> {
    const next = await requestResume(this.#router, this.dial, connection, from);
    if (!(next instanceof OpenConnection)) return next;
    this.#router.transferRoute(this, next);
    return { kind: 'connected', lane: this.lane, receivedBytes: Number(next.dial.receivedBytes ?? 0n) };
  }

  async #openStandby(channel: Endpoint): Promise<ResumeFailure | undefined> {
    const opened = await requestResume(this.#router, this.dial, STANDBY_CONNECTION, { attempt: 1, receivedBytes: 0 });
    if (!(opened instanceof OpenConnection)) return opened;
    opened.carry(channel, new ResumableEndpoint(opened.lane));
    return undefined;
  }
}

/** Requests a new lane from the dial's agent, on which to resume the connection with the ID `connection`. */
export async function requestResume(
  router: ConnectionOwner,
  { request, agent }: Pick<ConnectedDial, 'request' | 'agent'>,
  connection: Buffer,
  { attempt, receivedBytes }: ResumeRequest,
): Promise<OpenConnection | ResumeFailure> {
  if (router.aborted !== undefined) return { kind: 'over', ...router.aborted };
  const { leaf, node, port, reauthorize } = request;
  const renewed = await reauthorize?.({ leaf, node, port, resumes: { connection, attempt } });
  if (renewed === undefined)
    return {
      kind: 'over',
      reason: 'tunnel-lost',
      detail: 'only the client that opened the connection can resume it',
    };
  if ('kind' in renewed) {
    const { cause, detail } = renewed;
    return cause === 'token' ? { kind: 'over', reason: 'denied', detail } : { kind: 'retryable', detail };
  }
  const resume = { connection, agent, attempt, receivedBytes: BigInt(receivedBytes) };
  const answer = await router.dial({
    ...request,
    userRequest: renewed,
    resume,
    earlyData: undefined,
    timeoutMs: RESUME_MS,
  }).answer;
  return answer.outcome === 'connected'
    ? answer.connection
    : classifyResumeFailure(answer.outcome, answer.detail, answer.earlyDataToken);
}
