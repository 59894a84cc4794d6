import { errorMessage, formatTarget, formatPort } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import type { ClaimResponse, RecordRequest, ReleaseRequest } from '@xylem/discovery';
import { publicationLoginId } from '@xylem/api';
import type { AuditLog } from '@xylem/audit';
import type { ServerFault } from '@xylem/grpc';
import { isShareSite } from '@xylem/policy';
import { ATTRIBUTE, EVENT, SPAN } from '@xylem/service';
import type { SpanHandle, Telemetry, Tracing } from '@xylem/service';
import type { ConnectionResult, DialOutcome } from '@xylem/connection';
import { now } from '@xylem/proxy/clock';
import { createProxyCounters, PLANE_OF_PORT } from './counters.ts';
import type { ProxyCounters } from './counters.ts';
import { describeDial } from '@xylem/proxy/routing/dial-details';
import type { DialContext, DialDetails, DialSummary } from '@xylem/proxy/routing/dial-details';
import type {
  ConnectionRejectionCause,
  EnrolmentRelayResult,
  HttpRejectionCause,
  RouteSummary,
  TunnelSummary,
  TunnelEnd,
} from './events.ts';
import type { DeniedRequest } from '@xylem/proxy/operations/callers';
import { RecentOverloads } from './overloads.ts';

/**
 * Marks the audit event for a tunnel that was denied, as when the hello names a different agent than the certificate.
 */
const MAX_UNSUPPORTED_AGENTS = 10_000;
const CROSS_TENANT = 'cross_tenant';

const MAX_FAILURES = 100;

/**
 * Turns the events of a root proxy into log lines, metrics, spans and audit records.
 *
 * These log fields are stable: leaf, agent, tunnel, source, via, token, connection, target, user, outcome, cause,
 * detail, proxy, registry, incarnation and trace_id. Counts and durations end in their unit.
 *
 * Label values come from closed sets such as outcomes, causes and states. Node and user names are never labels.
 */
export class ProxyRecorder {
  dialContext: DialContext = { labels: undefined, approvedRequests: [] };
  /** Called for each connection that reaches a site. */
  onConnected: ((leaf: string) => void) | undefined;
  readonly overloads = new RecentOverloads();
  readonly #dialDetails = new WeakMap<object, DialDetails>();
  readonly #telemetry: Telemetry;
  readonly #audit: AuditLog;
  readonly #tracing: Tracing;
  readonly #counters: ProxyCounters;
  /**
   * The open `attach` spans, by tunnel ID. A span lasts from the hello until the claim is recorded, another agent turns
   * out to hold it, or the tunnel closes.
   */
  readonly #attachSpans = new Map<string, SpanHandle>();
  /** The open `attach` spans, by leaf cluster, for granted claims that the registry has not recorded yet. */
  readonly #claiming = new Map<string, SpanHandle>();
  /** Unanswered claim requests to the registry. */
  readonly #claimRequests = new Map<number, { readonly leaf: string; readonly sentAt: number }>();
  /** Registry session failures that were logged since this root proxy last connected to a registry. */
  readonly #failedSessions = new Set<string>();
  /** The warnings about unsupported agents that have been logged. */
  readonly #unsupported = new BoundedMap<string, true>(MAX_UNSUPPORTED_AGENTS);

  constructor(telemetry: Telemetry, audit: AuditLog) {
    this.#telemetry = telemetry;
    this.#audit = audit;
    this.#tracing = telemetry.tracing;
    this.#counters = createProxyCounters(telemetry.metrics);
  }

  // ---- tunnels and claims ------------------------------------------------------------------------------------------

  tunnelRefused(source: string, identity: string, cause: string, detail: string): void {
    this.#telemetry.log.warn(EVENT.tunnelRefused, { source, agent: identity, cause, detail });
    this.#counters.claimDecisions.add({ result: `refused-${cause}` });
    const [leaf = '', agent = ''] = identity.split('/');
    // A share's agent retries until it learns that its share has ended.
    if (cause !== 'denied' || isShareSite(leaf)) return;
    const details = { source, detail, rule: CROSS_TENANT };
    const actor = `leaf/${leaf}/agent/${agent}`;
    this.#audit.record({ kind: 'request.denied', actor, subject: 'attach', outcome: 'denied', details });
  }

  requestDenied({ actor, delegate, subject, source, detail }: DeniedRequest): void {
    const details = { source, detail, ...(delegate !== undefined && { delegate }) };
    this.#telemetry.log.warn(EVENT.requestRejected, { actor, method: subject, ...details });
    this.#audit.record({ kind: 'request.denied', actor, subject, outcome: 'denied', details });
  }

  tunnelAttached(tunnel: TunnelSummary): void {
    const { leaf, agent, traceparent, software, source, via } = tunnel;
    const attributes = {
      [ATTRIBUTE.leaf]: leaf,
      [ATTRIBUTE.agent]: agent,
      [ATTRIBUTE.tunnel]: tunnel.id,
      [ATTRIBUTE.via]: via ?? '',
    };
    this.#attachSpans.set(tunnel.id, this.#tracing.startSpan(SPAN.attach, { kind: 'server', traceparent, attributes }));
    this.#telemetry.log.info(EVENT.tunnelAttached, { ...tunnelFields(tunnel), source, via, software });
    this.#counters.tunnelsOpened.add();
  }

  /** Warns once, however often the agent connects. `detail` names the agent. */
  agentUnsupported(detail: string): void {
    if (this.#unsupported.has(detail)) return;
    this.#unsupported.set(detail, true);
    this.#telemetry.log.warn(EVENT.agentsUnsupported, { count: 1, detail });
  }

  granted(tunnel: TunnelSummary): void {
    this.#telemetry.log.info(EVENT.claimGranted, tunnelFields(tunnel));
    this.#counters.claimDecisions.add({ result: 'granted' });
    const span = this.#attachSpans.get(tunnel.id);
    if (span !== undefined) this.#claiming.set(tunnel.leaf, span);
  }

  held(tunnel: TunnelSummary, holder: string): void {
    this.#telemetry.log.info(EVENT.claimHeld, { ...tunnelFields(tunnel), holder });
    this.#counters.claimDecisions.add({ result: 'held' });
    this.#endAttach(tunnel, 'held');
  }

  recorded(tunnel: TunnelSummary, token: bigint): void {
    this.#telemetry.log.info(EVENT.claimRecorded, { ...tunnelFields(tunnel), token: Number(token) });
    this.#endAttach(tunnel);
    const { leaf, agent } = tunnel;
    if (isShareSite(leaf)) return;
    const actor = `leaf/${leaf}/agent/${agent}`;
    const details = { token: String(token) };
    this.#audit.record({ kind: 'claim.granted', actor, subject: leaf, outcome: 'done', details });
  }

  gossipSent(tunnel: TunnelSummary): void {
    this.#telemetry.log.debug(EVENT.gossipSent, { ...tunnelFields(tunnel), kind: 'snapshot' });
    this.#counters.gossipMessages.add('snapshot');
  }

  pinged(roundTripMs: number): void {
    this.#counters.pingSeconds.record(roundTripMs / 1_000);
  }

  rejected(tunnel: TunnelSummary, detail: string): void {
    this.#telemetry.log.warn(EVENT.requestRejected, { ...tunnelFields(tunnel), detail });
  }

  tunnelClosed(tunnel: TunnelSummary, end: TunnelEnd): void {
    const log = end.graceful ? 'info' : 'warn';
    this.#telemetry.log[log](EVENT.tunnelClosed, {
      ...tunnelFields(tunnel),
      ...end,
      ageMs: Math.round(now() - tunnel.openedAt),
    });
    this.#counters.tunnelsClosed.add({ reason: end.cause });
    if (end.cause === 'silent') this.#counters.livenessLosses.add();
    this.#endAttach(tunnel, end.cause);
  }

  /**
   * Tracks a claim request and returns the trace context to propagate, which is empty if no attach is waiting for it.
   */
  claimRequested({ type, leaf, request }: RecordRequest | ReleaseRequest): string {
    this.#claimRequests.set(request, { leaf, sentAt: now() });
    return type === 'recordClaim' ? (this.#claiming.get(leaf)?.traceparent ?? '') : '';
  }

  claimAnswered(answer: ClaimResponse): void {
    const order = this.#claimRequests.get(answer.request);
    if (order === undefined) return;
    const { leaf, sentAt } = order;
    this.#claimRequests.delete(answer.request);
    if (answer.type === 'claimReleased') {
      this.#telemetry.log.info(EVENT.claimReleased, { leaf });
      if (isShareSite(leaf)) return;
      this.#audit.record({ kind: 'claim.released', actor: `leaf/${leaf}`, subject: leaf, outcome: 'done' });
    } else if (answer.type === 'claimRecorded') {
      this.#counters.claimRecordSeconds.record((now() - sentAt) / 1_000);
    } else {
      const cause = answer.type === 'claimRefused' ? answer.cause : 'unknown-outcome';
      this.#telemetry.log.warn(EVENT.claimLost, { leaf, cause });
    }
  }

  // ---- connections -------------------------------------------------------------------------------------------------

  dialAnswered(
    order: DialSummary,
    connection: string,
    outcome: DialOutcome,
    detail: string,
    way: RouteSummary,
    durationMs: number,
  ): void {
    // A share's machine may sleep at any time, which must not raise an alert.
    const isCounted = order.hops === 0 && !isShareSite(order.leaf);
    if (isCounted) this.#counters.dials.add(outcome);
    if (isCounted && outcome === 'connected') this.#counters.dialSeconds.record({ outcome }, durationMs / 1_000);
    if (outcome === 'connected') this.onConnected?.(order.leaf);
    if (isCounted && outcome === 'overloaded') this.overloads.record(order.leaf, detail);
    if (way.kind === 'peer') this.#counters.peerForwards.add(outcome);
    const fields = {
      ...dialFields(order),
      connection,
      outcome,
      way: formatRoute(way),
      durationMs: Math.round(durationMs),
    };
    // A client in a retry loop can cause thousands of `overloaded` results per second, so they are not audited.
    if (outcome === 'overloaded') return this.#telemetry.log.debug(EVENT.connectionRefused, { ...fields, detail });
    if (outcome === 'connected') this.#telemetry.log.info(EVENT.connectionOpened, fields);
    else this.#telemetry.log.info(EVENT.connectionRefused, { ...fields, detail });
    const by = order.userRequest.who?.$case ?? 'nothing';
    this.#auditDial(order, outcome, {
      connection,
      outcome,
      detail,
      way: formatRoute(way),
      by,
      ...this.#describeDial(order),
    });
  }

  connectionClosed(order: DialSummary, connection: string, summary: ConnectionResult, durationMs: number): void {
    const { kind, reason, detail, upBytes, downBytes } = summary;
    if (order.hops === 0) this.#usersConnectionClosed(order, summary, durationMs);
    this.#telemetry.log.info(EVENT.connectionClosed, {
      ...dialFields(order),
      connection,
      kind,
      reason,
      detail,
      upBytes,
      downBytes,
      durationMs: Math.round(durationMs),
    });
    this.#audit.record({
      kind: 'dial.closed',
      isVisitor: isVisit(order),
      actor: formatActor(order),
      subject: formatTarget(order),
      // Browsers and the connection pool of web apps close with a reset; that is not a failure.
      outcome: kind === 'clean' || (summary.lostSide === 'user' && reason === 'peer-reset') ? 'done' : 'failed',
      details: {
        connection,
        reason: reason ?? kind,
        ...(detail !== '' && { detail }),
        upBytes,
        downBytes,
        durationMs: Math.round(durationMs),
        ...this.#describeDial(order),
      },
    });
  }

  /**
   * Returns a dial's audit details. They are cached so that the close event matches the open event, even if the access
   * request has expired in between.
   */
  #describeDial(order: DialSummary): DialDetails {
    if (order.grant === undefined) return describeDial(order, this.dialContext);
    return this.#dialDetails.getOrInsertComputed(order.grant, () => describeDial(order, this.dialContext));
  }

  #usersConnectionClosed({ traceparent }: DialSummary, end: ConnectionResult, durationMs: number): void {
    const { reason, detail, lostSide, upBytes, downBytes } = end;
    this.#counters.ends.add(lostSide === 'user' ? 'user-left' : (reason ?? 'clean'));
    const attributes = { [ATTRIBUTE.upBytes]: upBytes, [ATTRIBUTE.downBytes]: downBytes };
    const span = this.#tracing.startSpan(SPAN.connection, { traceparent, attributes, startedMsAgo: durationMs });
    if (lostSide === 'user') span.setAttribute(ATTRIBUTE.errorType, 'user-left');
    else if (reason !== undefined) span.fail(reason, detail);
    span.end();
  }

  #auditDial(order: DialSummary, outcome: DialOutcome, details: Readonly<Record<string, string | boolean>>): void {
    const denied = outcome === 'denied';
    // A peer could forge the user name of a forwarded dial, so the name is trusted only after the agent verified it.
    const isProven = order.hops === 0 || outcome === 'connected';
    this.#audit.record({
      kind: denied ? 'dial.denied' : 'dial.allowed',
      isVisitor: isVisit(order),
      actor: isProven ? formatActor(order) : order.source,
      subject: formatTarget(order),
      outcome: denied ? 'denied' : outcome === 'connected' ? 'done' : 'failed',
      details,
    });
  }

  connectAnswered({ source }: { readonly source: string }, user: string, status: number, reason: string): void {
    this.#counters.httpAnswers.add({ status: String(status) });
    if (status === 403 || status === 407)
      this.#telemetry.log.warn(EVENT.requestRejected, { source, user, status, detail: reason });
  }

  httpRejected(source: string, cause: HttpRejectionCause, detail: string): void {
    this.#counters.httpAnswers.add({ status: cause });
    this.#telemetry.log.debug(EVENT.requestRejected, { source, cause, detail });
  }

  // ---- relays and peers --------------------------------------------------------------------------------------------

  relayStarted(proxy: string, source: string): void {
    this.#counters.relays.add('relayed');
    this.#telemetry.log.info(EVENT.tunnelRelayed, { source, proxy });
  }

  relayEnded(proxy: string, source: string, end: ConnectionResult): void {
    const { kind, reason, detail, upBytes, downBytes } = end;
    this.#telemetry.log.debug(EVENT.tunnelRelayed, {
      source,
      proxy,
      ended: kind,
      cause: reason,
      detail,
      upBytes,
      downBytes,
    });
  }

  enrolmentRelayed(source: string, registry: string, end: EnrolmentRelayResult): void {
    // Clients close the connection abruptly after reading the response.
    const level = end.kind === 'clean' || end.lostSide === 'user' ? 'info' : 'warn';
    const cause = enrolmentResult(registry, end);
    this.#counters.enrolmentsRelayed.add(cause);
    this.#telemetry.log[level](EVENT.enrolmentRelayed, { source, registry, cause, detail: end.detail });
  }

  connectionRejected(
    source: string,
    cause: ConnectionRejectionCause,
    detail: string,
    port: 'public' | 'peer' = 'public',
  ): void {
    if (cause === 'unreachable' || cause === 'relay-limit') this.#counters.relays.add(cause);
    else this.#counters.handshakesRefused.add({ plane: PLANE_OF_PORT[port], cause });
    // These causes are logged at debug level. A reconnect storm causes thousands of rejections per second, and a
    // rejected ticket is normal, because an endpoint presents its ticket again if the first attempt is slow.
    const log = ['gone', 'busy', 'limit', 'ticket', 'source', 'on-hold'].includes(cause) ? 'debug' : 'warn';
    this.#telemetry.log[log](EVENT.handshakeFailed, { source, cause, detail });
  }

  attachTimedOut(source: string): void {
    this.#counters.handshakesRefused.add({ plane: PLANE_OF_PORT.public, cause: 'no-attach' });
    const detail = 'the agent did not open a tunnel in time';
    this.#telemetry.log.warn(EVENT.handshakeFailed, { source, cause: 'no-attach', detail });
  }

  leafPolicyFailed(leaf: string, detail: string): void {
    this.#telemetry.log.warn(EVENT.leafPolicyFailed, { leaf, detail });
  }

  policyChanged(version: bigint, cut: number): void {
    this.#telemetry.log.info(EVENT.policyChanged, { version, cut });
  }

  peerConnected(proxy: string): void {
    this.#telemetry.log.info(EVENT.peerConnected, { proxy });
  }

  peerLost(proxy: string, detail: string): void {
    this.#telemetry.log.warn(EVENT.peerLost, { proxy, detail });
  }

  // ---- registry ----------------------------------------------------------------------------------------------------

  registryConnected(incarnation: bigint, registry: string): void {
    this.#failedSessions.clear();
    this.#telemetry.log.info(EVENT.registryConnected, { incarnation: Number(incarnation), registry });
  }

  registryLost(): void {
    this.#claimRequests.clear();
    this.#telemetry.log.warn(EVENT.registryLost, {
      detail:
        'tunnels and connections stay open; new claims are granted locally and will be stored when a registry is reachable',
    });
  }

  /** Logs a failed registry session. Reconnects happen every second or two, so each distinct failure is logged once. */
  sessionFailed(registry: string, detail: string): void {
    const failure = `${registry} ${detail}`;
    if (this.#failedSessions.has(failure)) return;
    if (this.#failedSessions.size >= MAX_FAILURES) this.#failedSessions.clear();
    this.#failedSessions.add(failure);
    this.#telemetry.log.warn(EVENT.sessionClosed, { registry, detail });
  }

  // ---- servers -----------------------------------------------------------------------------------------------------

  fault(plane: 'public' | 'peer', { kind, where, cause }: ServerFault): void {
    const detail = errorMessage(cause);
    if (kind === 'handler') {
      this.#telemetry.log.error(EVENT.internalError, { plane, where, error: cause });
      return;
    }
    this.#counters.handshakesRefused.add({ plane: PLANE_OF_PORT[plane], cause: kind });
    this.#telemetry.log.warn(EVENT.handshakeFailed, { plane, source: where, cause: kind, detail });
  }

  /** Ends the attach span of a tunnel. `problem` is the reason why the agent did not get the claim. */
  #endAttach({ id, leaf }: TunnelSummary, problem?: string): void {
    const span = this.#attachSpans.get(id);
    if (span === undefined) return;
    if (problem !== undefined) span.setAttribute(ATTRIBUTE.errorType, problem);
    span.end();
    this.#attachSpans.delete(id);
    if (this.#claiming.get(leaf) === span) this.#claiming.delete(leaf);
  }
}

function enrolmentResult(
  registry: string,
  { kind, lostSide }: EnrolmentRelayResult,
): 'done' | 'left' | 'unreachable' | 'reset' {
  if (registry === '') return 'unreachable';
  if (kind === 'clean') return 'done';
  return lostSide === 'user' ? 'left' : 'reset';
}

function tunnelFields(tunnel: TunnelSummary): {
  readonly leaf: string;
  readonly agent: string;
  readonly tunnel: string;
} {
  return { leaf: tunnel.leaf, agent: tunnel.agent, tunnel: tunnel.id };
}

function dialFields({
  leaf,
  node,
  port,
  user,
  delegation,
  key,
  traceparent,
}: DialSummary): Readonly<Record<string, unknown>> {
  const traceId = /^00-([0-9a-f]{32})-/.exec(traceparent)?.[1];
  const actor = { user, ...(delegation && { delegate: delegation.name }), ...(key && { publishedKey: key.name }) };
  return { leaf, node, port: formatPort(port), ...actor, ...(traceId === undefined ? {} : { trace_id: traceId }) };
}

function isVisit({ login = '' }: DialSummary): boolean {
  return login.startsWith(publicationLoginId(''));
}

function formatActor({ user }: DialSummary): string {
  return `user/${user}`;
}

function formatRoute(way: RouteSummary): string {
  switch (way.kind) {
    case 'none':
      return '';
    case 'tunnel':
      return way.agent;
    case 'peer':
      return `peer ${way.proxy}`;
  }
}
