import { randomUUID } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import {
  FairScheduler,
  MEMORY_COST,
  READ_BUDGET,
  ResumeScheduler,
  START_BUDGET,
  chargeMemory,
} from '@xylem/connection';
import type { ConnectionResult, Lane, ReadThrottleFactory } from '@xylem/connection';
import { assert } from '@xylem/base';
import { recentSocketRefusal } from '@xylem/net';
import { DISTRUSTED_CODE } from '@xylem/pki';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '@xylem/platform';
import { ATTRIBUTE } from '@xylem/service';
import type { SpanHandle, Tracing } from '@xylem/service';
import type { peer } from '@xylem/wire/peer';
import { now } from '@xylem/proxy/clock';
import type { ProxyRecorder } from '../telemetry/recorder.ts';
import type { Tunnel } from '../tunnels/tunnel.ts';
import type { Activity } from './activity-watch.ts';
import { findCloseCause } from './close-cause.ts';
import { recoverRoutedDial } from './early-data.ts';
import { OpenConnection } from './open-connection.ts';
import type { AbortCause, ConnectionOwner, RoutedDialResult } from './open-connection.ts';
import { findAgentRefusal } from './unsupported-agents.ts';
import { releaseRoute, summarizeRoute } from './select-route.ts';
import { turnKey, userQuotaKey } from './quotas.ts';
import type { SealedRoute } from './sealed-route.ts';
import { SealedRoutes } from './sealed-routes.ts';
import { endDialSpan, startDialSpan } from './span.ts';
import type { RouterDialRequest, TrackedConnection } from '@xylem/proxy/routing/types';
import type { TunnelEnd } from '../telemetry/events.ts';
import { CANCELLED, downstreamHops, explainTimeout, stopEarlyData } from './pending-dial.ts';
import type { AttemptResult, PendingDial } from './pending-dial.ts';
import { describeDialThrough, NextHopDialler } from './next-hop.ts';
import type { DialRouterDeps } from './deps.ts';
import { RouteFinder } from './route-finder.ts';
import { DialAdmission } from './admission.ts';
import type { DialAdmissionOptions } from './admission.ts';
import { watchForStalls } from './stalled-agents.ts';

/** Upper bound on the requested timeout, because a pending dial holds memory on up to three hosts. */
const MAX_TIMEOUT_MS = 60_000;
/** Grace period in which the last bytes of a gracefully closed tunnel can still reach users. */
const TUNNEL_FLUSH_MS = 1_000;

export interface DialHandle {
  /** Never rejects, and never settles after `abandon`. */
  readonly answer: Promise<RoutedDialResult>;
  /** Cancels the dial. Has no effect once the result is available. */
  abandon(): void;
}

export interface DialRouterLimits extends Pick<
  DialAdmissionOptions,
  'quotas' | 'maxOpen' | 'requiredAudit' | 'findCutOff'
> {
  /** Timeout for requests that specify none. */
  readonly defaultTimeoutMs: number;
}

interface DialRouterOptions {
  readonly self: string;
  readonly limits: DialRouterLimits;
  readonly deps: DialRouterDeps;
  readonly tracing: Tracing;
  readonly recorder: ProxyRecorder;
}

/**
 * Routes every dial on this root proxy and owns the resulting connections. A dial takes these steps:
 *
 * 1. `#startAttempt` starts the span, runs the checks and registers the pending dial.
 * 2. DialAdmission applies the quotas, before the policy is checked.
 * 3. `#rejectDial` ends a dial that fails either check.
 * 4. `#runWithDeadline` waits for the rate limiter and starts the timeout.
 * 5. RouteFinder selects routes until one gives a final result. If none is left, it asks all peers.
 * 6. NextHopDialler sends the request on a lane to the agent or peer and reads the response.
 * 7. `#completeDial` records the result and creates the OpenConnection.
 */
export class DialRouter implements ConnectionOwner {
  readonly sealed: SealedRoutes;
  readonly resumes = new ResumeScheduler(SYSTEM_CLOCK, SYSTEM_RANDOM);
  readonly #self: string;
  readonly #admission: DialAdmission;
  readonly #stopWatching: () => void;
  readonly #finder: RouteFinder;
  readonly #nextHop: NextHopDialler;
  readonly #deps: DialRouterDeps;
  readonly #tracing: Tracing;
  readonly #limits: DialRouterLimits;
  readonly #recorder: ProxyRecorder;
  /** Schedules reads fairly across leaf clusters. */
  readonly #reads = new FairScheduler(READ_BUDGET);
  readonly #starts = new FairScheduler(START_BUDGET);
  readonly #pending = new Map<string, PendingDial>();
  readonly #open = new Map<string, OpenConnection>();
  /** The open connections that wait in a pool, oldest first, each with the function that removes it from its pool. */
  readonly #pooled = new Map<OpenConnection, () => void>();
  /** Byte totals of closed connections. */
  readonly #ended = { upBytes: 0, downBytes: 0 };
  /** The dials that may get a second attempt. Between their attempts, they are not in `#pending`. */
  #repeatable = 0;
  #whenIdle: (() => void)[] = [];
  /** Set on shutdown, so that connections that open later are aborted too. */
  #aborted: AbortCause | undefined;

  constructor({ self, limits, deps, tracing, recorder }: DialRouterOptions) {
    this.#self = self;
    this.#limits = limits;
    this.#tracing = tracing;
    this.#deps = deps;
    this.#recorder = recorder;
    this.sealed = new SealedRoutes({ peers: deps.peers, tracing, recorder });
    const count = () => ({ open: this.#open.size, pending: this.#pending.size });
    this.#admission = new DialAdmission({
      ...limits,
      self,
      authorizer: deps.authorizer,
      sealed: this.sealed,
      count,
      evictPooled: (matches) => this.#evictPooled(matches),
    });
    this.#stopWatching = watchForStalls({ tunnels: deps.tunnels, pending: this.#pending, open: this.#open });
    this.#nextHop = new NextHopDialler(deps, this.sealed.tickets);
    this.#finder = new RouteFinder(self, deps, this.#nextHop);
  }

  /** Marks leaf clusters as known, so that dials to them fail with `leaf-offline` while they are disconnected. */
  rememberLeaves(leaves: Iterable<string>): void {
    this.#finder.rememberLeaves(leaves);
  }

  /** Fails the pending dials and open lanes of a tunnel that has closed. */
  tunnelClosed(tunnel: Tunnel, { cause, graceful, detail: closeDetail }: TunnelEnd): void {
    if (cause === 'goodbye' || cause === 'lost') this.#finder.expectBack(tunnel);
    const detail = `the tunnel to site ${tunnel.hello.leaf} was lost while connecting`;
    for (const { route, end } of this.#pending.values()) {
      if (route.kind === 'tunnel' && route.tunnel === tunnel) end({ outcome: 'tunnel-lost', detail });
    }
    // An agent closes every connection before it sends GOODBYE, but the last bytes may still be in flight to users.
    const failLanes = (): void => this.#failLanes(tunnel, 'tunnel-lost', 'the tunnel to the agent was lost');
    if (cause === 'cut') this.#failLanes(tunnel, 'denied', closeDetail);
    else if (cause === DISTRUSTED_CODE) this.#failLanes(tunnel, 'tunnel-lost', closeDetail);
    else if (!graceful) failLanes();
    else if (cause !== 'goodbye') setTimeout(failLanes, TUNNEL_FLUSH_MS).unref();
  }

  /**
   * Fails all lanes of a tunnel without waiting for them to close. If `reason` is `tunnel-lost`, their connections try
   * to resume on another route. `denied` means that the agent is no longer trusted.
   */
  #failLanes(tunnel: Tunnel, reason: 'tunnel-lost' | 'denied', detail: string): void {
    for (const { route, lane } of [...this.#open.values()]) {
      if (route.kind === 'tunnel' && route.tunnel === tunnel) lane.fail(reason, detail);
    }
  }

  status(): { readonly openConnections: number; readonly knownLeaves: number } {
    return { openConnections: this.openConnections, knownLeaves: this.#finder.knownLeaves };
  }

  /** Returns the total payload bytes of all open and closed connections. */
  carriedTotals(): { readonly upBytes: number; readonly downBytes: number } {
    let { upBytes, downBytes } = this.#ended;
    for (const open of this.live()) {
      upBytes += open.upBytes;
      downBytes += open.downBytes;
    }
    return { upBytes, downBytes };
  }

  /** Reports the new traffic of all open connections to `onTraffic`. */
  reportTraffic(): void {
    for (const open of this.#open.values()) this.#reportTrafficOf(open);
  }

  /** Reports a connection's traffic if its tunnel is on this root proxy, so that forwarded traffic is counted once. */
  #reportTrafficOf(open: OpenConnection, end?: ConnectionResult): void {
    const { upBytes, downBytes } = end ?? open.snapshot() ?? open.reported;
    const [up, down] = [upBytes - open.reported.upBytes, downBytes - open.reported.downBytes];
    open.reported = { upBytes, downBytes };
    if (open.tunnel !== undefined && up + down > 0) this.#deps.onTraffic?.(open.tunnel, up, down);
  }

  get aborted(): AbortCause | undefined {
    return this.#aborted;
  }

  get openConnections(): number {
    return this.#open.size - this.sealed.idleCount;
  }

  get pendingDials(): number {
    return this.#pending.size;
  }

  /** Total time that reads were paused, by cause. */
  heldBackMs(): Readonly<Record<'user' | 'leaf' | 'turn', number>> {
    return { ...this.#limits.quotas.bytes.heldBackMs(), turn: this.#reads.heldBackMs };
  }

  /** Creates the read throttle of one connection, which combines fair scheduling with the bandwidth limits. */
  createReadThrottle(request: RouterDialRequest): ReadThrottleFactory {
    return this.#limits.quotas.bytes.limit(userQuotaKey(request), request.leaf, (go) =>
      this.#reads.throttle(turnKey(request), go),
    );
  }

  /** Returns the open connections, newest first. */
  live(): readonly TrackedConnection[] {
    return [...this.#open.values()].flatMap((open) => open.snapshot() ?? []).toReversed();
  }

  /** Lists the pending dials, and the connections that terminate here and are not idle in a pool. */
  listActivity(): readonly Activity[] {
    const dials = [...this.#pending.values()].filter(({ request }) => request.resume === undefined);
    return [
      ...dials.map(({ id }) => ({ id, bytes: 0, state: 'waiting' }) as const),
      ...[...this.#open.values()].flatMap((open) => (this.#pooled.has(open) ? [] : (open.activity() ?? []))),
    ];
  }

  /** Resets one open connection at both ends. */
  end(id: string, detail: string): void {
    [...this.#open.values()].find((open) => open.snapshot()?.id === id)?.cut('cancelled', detail);
  }

  /** Starts a dial. It completes within its timeout, unless it is abandoned or this root proxy stops. */
  dial(request: RouterDialRequest): DialHandle {
    let current = this.#startAttempt(request);
    const { leaf, node, port, reauthorize, resume } = request;
    if (reauthorize === undefined || resume !== undefined) return current;
    let isAbandoned = false;
    const answer = async (): Promise<RoutedDialResult> => {
      const first = await current.answer;
      // Retry after `mfa-required`, because the user may have a newer second-factor proof than this root proxy has
      // cached.
      const needsMfa = first.outcome === 'denied' && first.reason === 'mfa-required';
      if (first.outcome !== 'tunnel-lost' && !needsMfa) return first;
      const recipient = needsMfa || first.isInDoubt !== true ? undefined : request.earlyData?.sentTo;
      const recovered = recipient && (await recoverRoutedDial(this, request, recipient, this.#limits.defaultTimeoutMs));
      if (recovered !== undefined) return recovered;
      // The node has received no data and the connection terminates here, so one retry is safe.
      const userRequest = await reauthorize({ leaf, node, port }, needsMfa);
      if ('kind' in userRequest || isAbandoned) return first;
      if (needsMfa && userRequest.mfaProof === request.userRequest.mfaProof) return first;
      current = this.#startAttempt({ ...request, userRequest: { ...request.userRequest, ...userRequest } });
      return current.answer;
    };
    const abandon = (): void => {
      isAbandoned = true;
      current.abandon();
    };
    const settled = (): void => {
      this.#repeatable -= 1;
      this.#notifyIfIdle();
    };
    this.#repeatable += 1;
    const handle = { answer: answer(), abandon };
    handle.answer.then(settled, settled);
    return handle;
  }

  #startAttempt(original: RouterDialRequest): DialHandle {
    const span = startDialSpan(this.#tracing, original);
    const request = { ...original, traceparent: span.traceparent };
    const connection = randomUUID();
    const admission = this.#admission.admit(request, () => this.#deps.authorizer.refusal(request) === undefined);
    if (admission.kind === 'refused')
      return this.#rejectDial(request, connection, { outcome: 'overloaded', detail: admission.detail }, span);
    // Authorise before any lookup, so that an unauthorised user cannot learn whether the node exists.
    const denial = this.#deps.authorizer.refusal(request);
    if (denial !== undefined) {
      admission.leave();
      return this.#rejectDial(request, connection, { outcome: 'denied', ...denial }, span);
    }
    const ended = Promise.withResolvers<AttemptResult>();
    const pending: PendingDial = {
      id: connection,
      request,
      startedAt: now(),
      span,
      releaseQuota: admission.leave,
      share: admission.share,
      end: (result) => {
        pending.isOver = true;
        ended.resolve(result);
      },
      deadline: 0,
      isOver: false,
      port: request.port,
      route: { kind: 'none' },
      lane: undefined,
      response: undefined,
    };
    this.#pending.set(connection, pending);
    chargeMemory(MEMORY_COST.dial);
    const answer = new Promise<RoutedDialResult>((resolve) => {
      void Promise.race([ended.promise, this.#runWithDeadline(pending, admission.waitMs)]).then((result) =>
        this.#completeDial(pending, result, resolve),
      );
    });
    return { answer, abandon: () => pending.end(CANCELLED) };
  }

  /** Waits for the rate limiter, then tries routes until the deadline. */
  async #runWithDeadline(pending: PendingDial, waitMs: number): Promise<AttemptResult> {
    const { request, end } = pending;
    if (waitMs > 0) await delay(waitMs, undefined, { ref: false });
    await new Promise<void>((go) => this.#starts.begin(turnKey(request), go));
    if (pending.isOver) return CANCELLED;
    const timeoutMs = Math.min(request.timeoutMs || this.#limits.defaultTimeoutMs, MAX_TIMEOUT_MS);
    pending.deadline = now() + timeoutMs;
    const late = (): void => {
      // If this root proxy recently ran out of sockets, it may have refused the agent's lane. Report overload, not a
      // timeout.
      const shortage = recentSocketRefusal(timeoutMs);
      if (shortage !== undefined) return end({ outcome: 'overloaded', detail: `root proxy ${this.#self} ${shortage}` });
      // The user chooses the timeout, so the agent is marked as unresponsive only if the timeout was long enough.
      const hadTime = timeoutMs >= this.#limits.defaultTimeoutMs / 2;
      if (hadTime && pending.route.kind === 'tunnel') pending.route.tunnel.recordDialResult(false);
      end({ outcome: 'timed-out', detail: explainTimeout(pending) });
    };
    const timer = setTimeout(late, timeoutMs);
    const result = await this.#finder.route(pending, timeoutMs);
    clearTimeout(timer);
    return result;
  }

  /** While this root proxy is isolated from the registries, dials prefer a peer to a local tunnel. */
  setIsolated(isIsolated: boolean): void {
    this.#finder.isIsolated = isIsolated;
  }

  /** Tells a peer whether a tunnel here leads to a target. */
  locate(request: peer.LocateRequest): peer.LocateResponse {
    return this.#finder.locate(request);
  }

  #rejectDial(
    request: RouterDialRequest,
    id: string,
    { outcome, detail, reason, explanation }: AttemptResult & { readonly outcome: 'overloaded' | 'denied' },
    span: SpanHandle,
  ): DialHandle {
    endDialSpan(span, outcome, detail);
    this.#recorder.dialAnswered(request, id, outcome, detail, { kind: 'none' }, 0);
    const answer = Promise.resolve({ outcome, detail, reason, explanation, via: [this.#self] });
    return { answer, abandon: () => undefined };
  }

  /** Resolves when there are no open connections or pending dials. */
  idle(): Promise<void> {
    const idle = new Promise<void>((resolve) => this.#whenIdle.push(resolve));
    this.#notifyIfIdle();
    return idle;
  }

  /** Resets connections that terminate here and redirects the others. Also applies to connections that open later. */
  abortAll(reason: 'drain-deadline' | 'shutdown', detail: string): void {
    this.#aborted = { reason, detail };
    this.resumes.close(reason, detail);
    for (const open of [...this.#open.values()]) open.redirectOrReset(reason, detail);
  }

  /**
   * Closes the connections and pending dials that the current policy denies, and returns their number.
   *
   * @param isAffected Limits the check to some leaf clusters.
   */
  closeDenied(isAffected: (leaf: string) => boolean = () => true): number {
    let total = 0;
    for (const entry of [...this.#open.values()]) {
      if (!isAffected(entry.dial.request.leaf)) continue;
      const dial = describeDialThrough(entry.tunnel, entry.dial.request, entry.dial.port);
      const denial = findCloseCause(this.#deps.authorizer, dial, entry.grant) ?? this.#findAgentRefusal(entry);
      if (denial === undefined) continue;
      if (entry.snapshot() !== undefined) total += 1;
      entry.cut('denied', denial);
    }
    for (const { request, port, end } of this.#pending.values()) {
      if (!isAffected(request.leaf)) continue;
      const denial = this.#deps.authorizer.refusal({ ...request, port });
      if (denial === undefined) continue;
      end({ outcome: 'denied', ...denial });
      total += 1;
    }
    return total;
  }

  /** Returns why the connection's agent no longer serves its user, who may have ceased to be an administrator. */
  #findAgentRefusal({ tunnel, dial }: OpenConnection): string | undefined {
    return tunnel && findAgentRefusal(tunnel.hello, dial.request, this.#deps.authorizer)?.detail;
  }

  /** Closes the connections and pending dials of a user or a login, except those of `keptLogins`. Returns their number. */
  closeAllFor(of: 'user' | 'login', name: string, detail: string, keptLogins: readonly string[] = []): number {
    return this.closeMatching((request) => request[of] === name && !keptLogins.includes(request.login ?? ''), detail);
  }

  /** Closes the connections and pending dials whose request matches, and returns their number. */
  closeMatching(isEnded: (request: RouterDialRequest) => boolean, detail: string): number {
    const open = [...this.#open.values()].filter(({ dial }) => isEnded(dial.request));
    const connections = open.filter((entry) => entry.snapshot() !== undefined);
    for (const entry of open) entry.cut('denied', detail);
    const waiting = [...this.#pending.values()].filter(({ request }) => isEnded(request));
    for (const { end } of waiting) end({ outcome: 'denied', detail });
    return connections.length + waiting.length;
  }

  /** Marks a connection as idle in a pool, so that it gives way to new dials. Without `onEvicted`, it is in use. */
  setPooled(open: OpenConnection, onEvicted: (() => void) | undefined): void {
    if (onEvicted !== undefined && this.#open.has(open.dial.id)) this.#pooled.set(open, onEvicted);
    else this.#pooled.delete(open);
  }

  #evictPooled(matches: (request: RouterDialRequest) => boolean): boolean {
    for (const [open, onEvicted] of this.#pooled) {
      if (!matches(open.dial.request)) continue;
      open.cut('cancelled', 'the idle connection was closed to make room for another');
      onEvicted();
      this.#remove(open);
      return true;
    }
    return false;
  }

  /** Moves a resumed connection to the route and lane of `next`. */
  transferRoute(open: OpenConnection, next: OpenConnection): void {
    this.#reportTrafficOf(open);
    this.#open.delete(next.dial.id);
    next.dial.releaseQuota();
    // The user may have disconnected during the resume.
    releaseRoute(this.#open.has(open.dial.id) ? open.route : next.route);
    [open.route, open.lane] = [next.route, next.lane];
  }

  /** Releases the resources of a connection and records its end. Called once for every connection. */
  closed(open: OpenConnection, end: ConnectionResult): void {
    this.#nextHop.releaseLane(open.route, open.lane);
    this.#count(open, end);
    const { request, grant, id } = open.dial;
    this.#recorder.connectionClosed({ ...request, grant }, id, end, now() - open.openedAt);
    this.#remove(open);
  }

  /** Creates the route of a sealed lane. Each later connection on the lane is checked like a new dial. */
  createSealedRoute(open: OpenConnection, user: Lane): SealedRoute {
    const { id, request, port, sealed } = open.dial;
    const { route, lane } = open;
    assert(sealed !== undefined, `dial ${id} was not granted a sealed lane`);
    const denial = (): string | undefined =>
      this.#deps.authorizer.denial(describeDialThrough(open.tunnel, request, port)) ?? this.#findAgentRefusal(open);
    const admitNext = (): number | undefined => {
      if (open.tunnel?.isDraining === true || denial() !== undefined) return undefined;
      const admission = this.#admission.check(request);
      if (admission.kind === 'refused') return undefined;
      // Release the new reservation, because the sealed lane already counts against the connection limits.
      admission.leave();
      return admission.waitMs;
    };
    const closed = (released: Promise<void>): void => {
      void released.then(() => this.#nextHop.releaseLane(route, lane));
      this.#remove(open);
    };
    const count = (end: ConnectionResult): void => this.#count(open, end);
    const throttle = this.createReadThrottle(request);
    const dial = { ...sealed, id, request, route: summarizeRoute(route), throttle, admitNext, denial, count, closed };
    return this.sealed.create(dial, user, lane);
  }

  #count(open: OpenConnection, end: ConnectionResult): void {
    this.#reportTrafficOf(open, end);
    open.reported = { upBytes: 0, downBytes: 0 };
    this.#ended.upBytes += end.upBytes;
    this.#ended.downBytes += end.downBytes;
  }

  #remove(open: OpenConnection): void {
    if (!this.#open.delete(open.dial.id)) return;
    this.#pooled.delete(open);
    open.dial.releaseQuota();
    releaseRoute(open.route);
    this.#notifyIfIdle();
  }

  stop(): void {
    this.#stopWatching();
    this.#aborted ??= { reason: 'shutdown', detail: 'the root proxy has stopped' };
    this.resumes.close(this.#aborted.reason, this.#aborted.detail);
    for (const { end } of this.#pending.values()) end(CANCELLED);
  }

  #notifyIfIdle(): void {
    if (this.#open.size > 0 || this.#pending.size > 0 || this.#repeatable > 0) return;
    for (const resolve of this.#whenIdle.splice(0)) resolve();
  }

  /** Records the result of an admitted dial and delivers it to the caller. Called once for every such dial. */
  #completeDial(
    pending: PendingDial,
    { outcome, detail, reason, explanation }: AttemptResult,
    answer: (answer: RoutedDialResult) => void,
  ): void {
    const { id, request, port, startedAt, span, route, lane, ticket, releaseQuota: leave } = pending;
    const { receivedBytes, grant, earlyDataToken, siteProof } = pending.response ?? {};
    stopEarlyData(pending);
    pending.isOver = true;
    this.#pending.delete(id);
    chargeMemory(-MEMORY_COST.dial);
    const tookMs = now() - startedAt;
    const via = [this.#self, ...downstreamHops(pending)];
    span.setAttribute(ATTRIBUTE.via, via.join());
    const sealed = outcome === 'connected' && request.seal !== undefined ? { span, startedAt, via, ticket } : undefined;
    if (sealed === undefined && ticket !== undefined) this.sealed.tickets.cancel(ticket);
    if (sealed === undefined) endDialSpan(span, outcome, detail);
    if (outcome === 'connected') {
      assert(
        lane !== undefined && route.kind !== 'none',
        `connection ${id} was reported as established, but has no lane to carry its data`,
      );
      const agent = via.at(-1) ?? '';
      const connection = new OpenConnection(
        this,
        { id, request, port, agent, receivedBytes, grant, releaseQuota: leave, share: pending.share, sealed },
        route,
        lane,
      );
      this.#open.set(id, connection);
      pending.share.allowEviction((cause) => connection.cut('overloaded', cause));
      answer({ outcome, via, connection, earlyDataToken, siteProof, legs: pending.legs });
      if (sealed !== undefined) return;
      // Log after responding, to keep logging off the latency path.
      setImmediate(() =>
        this.#recorder.dialAnswered({ ...request, grant }, id, outcome, detail, summarizeRoute(route), tookMs),
      );
      return;
    }
    // A lane with an unanswered request cannot be reused.
    lane?.close();
    releaseRoute(route);
    leave();
    if (outcome !== 'cancelled') {
      this.#recorder.dialAnswered(request, id, outcome, detail, summarizeRoute(route), tookMs);
      answer({ outcome, detail, reason, explanation, via, earlyDataToken, isInDoubt: pending.isInDoubt === true });
    }
    this.#notifyIfIdle();
  }
}
