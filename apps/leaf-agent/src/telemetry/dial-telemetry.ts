import type { DialVerdict } from '@xylem/agent/grants/issuer';
import { DIAL_DENIAL_CAUSES, isVisitor } from '@xylem/agent/trust/dial-authenticator';
import type { DialDenialCause, DialRefusal } from '@xylem/agent/trust/dial-authenticator';
import { describeGrant } from '@xylem/audit';
import type { AuditLog } from '@xylem/audit';
import { ATTRIBUTE, EVENT, METRIC, SPAN } from '@xylem/service';
import type { CounterBy, Metrics, SpanHandle, Telemetry } from '@xylem/service';
import {
  DIAL_OUTCOMES,
  RESET_REASONS,
  USER_ERROR_OUTCOMES,
  isStandbyRequest,
  memoryBudgetUsed,
} from '@xylem/connection';
import type { Connection, ConnectionResult, DialOutcome } from '@xylem/connection';
import { formatTarget, portNumber, formatPort } from '@xylem/base';
import type { carry } from '@xylem/wire';
import type { SessionFacts, SiteObserver } from './site-observer.ts';

/** A connection's log fields and byte counts, which are handed over to the agent's next process. */
export interface ConnectionIdentity {
  readonly fields: Readonly<Record<string, string | number>>;
  /** Undefined for a standby channel. */
  readonly session?: SessionFacts | undefined;
  readonly upBytes: number;
  readonly downBytes: number;
}

export interface ConnectionObserver {
  opened(carried: Connection): void;
  closed(carried: Connection, end: ConnectionResult): void;
  identify(carried: Connection): ConnectionIdentity;
}

/** Records telemetry for one dial. The span ends with the outcome; logs and counters also cover the connection. */
export interface DialObserver extends ConnectionObserver {
  /** Trace context of the dial's span. */
  readonly traceparent: string;
  /** Records the authorization result. Called before `outcome`, and only if the dial reached authorization. */
  judged(verdict: DialVerdict, port: number): void;
  /** Records the outcome. `cancelled` means that the dial was aborted before it completed. */
  outcome(outcome: DialOutcome | 'cancelled', detail: string, grant?: carry.Grant): void;
}

type AuditFields = Readonly<Record<string, string | boolean>>;

/** Records spans, metrics, logs and audit events for the agent's dials and connections. */
export class DialTelemetry {
  readonly #telemetry: Telemetry;
  readonly #audit: Pick<AuditLog, 'record'>;
  readonly #site: SiteObserver;
  readonly #unauthenticatedDials: CounterBy<DialDenialCause>;
  readonly #counters: ReturnType<typeof createCounters>;
  readonly #open = new Set<Connection>();
  #endedUpBytes = 0;
  #endedDownBytes = 0;

  constructor(telemetry: Telemetry, audit: Pick<AuditLog, 'record'>, site: SiteObserver) {
    this.#site = site;
    this.#telemetry = telemetry;
    this.#audit = audit;
    this.#unauthenticatedDials = telemetry.metrics.counterBy(METRIC.dialsUnproven, DIAL_DENIAL_CAUSES);
    this.#counters = createCounters(telemetry.metrics);
    telemetry.metrics.observe(METRIC.openConnections, () => this.#open.size);
    telemetry.metrics.observe(METRIC.memoryBudgetUsed, memoryBudgetUsed);
    telemetry.metrics.observe(METRIC.carriedBytes, () => this.#bytes());
  }

  start(request: carry.Open, proxy: string, isSealed = false): DialObserver {
    const startedAt = performance.now();
    const { target } = request;
    const connection = getConnectionId(request);
    const node = target?.node ?? '';
    const span: SpanHandle = this.#telemetry.tracing.startSpan(SPAN.nodeConnect, {
      traceparent: request.traceparent,
      kind: 'client',
      attributes: {
        [ATTRIBUTE.connection]: connection,
        [ATTRIBUTE.serverAddress]: `${node}.${target?.leaf ?? ''}`,
        [ATTRIBUTE.serverPort]: portNumber(target?.port ?? 0),
        [ATTRIBUTE.proxy]: proxy,
      },
    });
    const port = formatPort(target?.port ?? 0);
    const fields: Record<string, string | number> = { connection, proxy, node, port, ...traceFields(span.traceparent) };
    let log = this.#telemetry.log.child(fields);
    // Attribute the dial to the root proxy until the user has been authenticated.
    let actor = `proxy/${proxy}`;
    let judgement: { readonly verdict: DialVerdict; readonly port: number } | undefined;
    let session: SessionFacts | undefined;
    return {
      traceparent: span.traceparent,
      judged: (verdict, resolvedPort) => {
        judgement = { verdict, port: resolvedPort };
        const { user } = verdict.kind === 'refused' ? verdict : verdict.requester;
        if (verdict.kind === 'refused') this.#refused(connection, proxy, verdict);
        if (verdict.kind === 'refused' && verdict.cause === 'stale') {
          log.warn(EVENT.connectionRefused, { outcome: 'denied', cause: verdict.cause, detail: verdict.detail });
        } else if (verdict.kind === 'refused' && user === undefined)
          this.#recordUnauthenticated(request, proxy, verdict);
        if (user === undefined) return;
        actor = `user/${user}`;
        span.setAttribute(ATTRIBUTE.user, user);
        log = log.child({ user });
        fields['user'] = user;
      },
      outcome: (outcome, detail, grant) => {
        if (outcome === 'cancelled' || USER_ERROR_OUTCOMES.has(outcome))
          span.setAttribute(ATTRIBUTE.errorType, outcome);
        else if (outcome !== 'connected') span.fail(outcome, detail);
        span.end();
        this.#counters.dials.add(outcome);
        this.#counters.dialSeconds.record({ outcome }, (performance.now() - startedAt) / 1_000);
        if (outcome !== 'connected') log.debug(EVENT.connectionRefused, { outcome, detail });
        session = this.#site.dialled(request, { ...judgement, outcome, detail });
        const admitted = judgement?.verdict.kind === 'granted' ? judgement.verdict : undefined;
        const delegation = judgement?.verdict.requester?.delegation;
        const client = { actor, isVisitor: isVisitor(judgement?.verdict.requester ?? {}) };
        this.#auditDial(request, proxy, client, {
          outcome,
          detail,
          by: admitted?.requester.by ?? 'nobody',
          ...(delegation && { delegate: delegation.name }),
          ...(isSealed && { sealed: true }),
          ...(request.grantOnly === true && { grantOnly: true }),
          ...(grant?.isProbe === true && { probe: true }),
          ...(isStandbyRequest(request.resume) && { standby: true }),
          ...describeGrant(grant),
        });
      },
      ...this.#observe({ fields, upBytes: 0, downBytes: 0 }, () => ({ log, session }), true),
    };
  }

  /**
   * Records a dial that has no valid connection ID. It goes only to the site log, because the other logs need the ID.
   */
  recordMalformed(request: carry.Open, detail: string): void {
    this.#site.dialled(request, { outcome: 'invalid', detail });
  }

  /** Continues the record of a connection that the agent's previous process opened. */
  restore(identity: ConnectionIdentity): ConnectionObserver {
    const log = this.#telemetry.log.child(identity.fields);
    return this.#observe(identity, () => ({ log, session: identity.session }), false);
  }

  /** @param before Holds the byte counts from previous processes, which are added to logs but not to metrics. */
  #observe(
    before: ConnectionIdentity,
    known: () => { readonly log: Telemetry['log']; readonly session: SessionFacts | undefined },
    isNew: boolean,
  ): ConnectionObserver {
    const total = ({ upBytes, downBytes }: Pick<Connection, 'upBytes' | 'downBytes'>) => ({
      upBytes: before.upBytes + upBytes,
      downBytes: before.downBytes + downBytes,
    });
    return {
      opened: (carried) => {
        this.#open.add(carried);
        const { log, session } = known();
        if (session !== undefined) this.#site.follow(carried, () => ({ ...session, ...total(carried) }));
        if (isNew) log.debug(EVENT.connectionOpened);
      },
      closed: (carried, end) => {
        this.#open.delete(carried);
        this.#counters.ends.add(end.reason ?? 'clean');
        this.#endedUpBytes += end.upBytes;
        this.#endedDownBytes += end.downBytes;
        this.#site.ended(carried, { ...total(end), detail: end.detail });
        known().log.debug(EVENT.connectionClosed, {
          reason: end.reason ?? end.kind,
          detail: end.detail,
          ...total(end),
        });
      },
      identify: (carried) => ({ fields: before.fields, session: known().session, ...total(carried) }),
    };
  }

  #refused(connection: string, proxy: string, refusal: DialRefusal): void {
    if (refusal.cause === 'stale') return;
    const cause = refusal.cause === 'unasked' ? 'missing' : refusal.cause;
    this.#counters.grantsRefused.add(cause);
    this.#telemetry.log.warn(EVENT.grantRefused, { connection, proxy, cause, detail: refusal.detail });
  }

  #auditDial(
    request: carry.Open,
    proxy: string,
    client: { readonly actor: string; readonly isVisitor: boolean },
    fields: { readonly outcome: string } & AuditFields,
  ): void {
    const { outcome } = fields;
    const denied = outcome === 'denied';
    this.#audit.record({
      kind: denied ? 'dial.denied' : 'dial.allowed',
      ...client,
      subject: targetText(request),
      outcome: denied ? 'denied' : outcome === 'connected' ? 'done' : 'failed',
      details: { connection: getConnectionId(request), source: `proxy/${proxy}`, ...fields },
    });
  }

  /** Records a dial that an honest root proxy would not have requested. */
  #recordUnauthenticated(
    request: carry.Open,
    proxy: string,
    { cause, detail }: { readonly cause: DialDenialCause; readonly detail: string },
  ): void {
    const connection = getConnectionId(request);
    this.#unauthenticatedDials.add(cause);
    this.#telemetry.log.warn(EVENT.dialUnproven, { connection, proxy, cause, detail });
    this.#audit.record({
      kind: 'dial.unproven',
      actor: `proxy/${proxy}`,
      subject: targetText(request),
      outcome: 'denied',
      details: { connection, cause, detail },
    });
  }

  /** Returns the total bytes forwarded in each direction. `up` is from the user to the node. */
  #bytes(): { readonly labels: { readonly direction: string }; readonly value: number }[] {
    let up = this.#endedUpBytes;
    let down = this.#endedDownBytes;
    for (const carried of this.#open) {
      up += carried.upBytes;
      down += carried.downBytes;
    }
    return [
      { labels: { direction: 'up' }, value: up },
      { labels: { direction: 'down' }, value: down },
    ];
  }
}

function createCounters(metrics: Metrics) {
  const causes = DIAL_DENIAL_CAUSES.map((cause) => (cause === 'unasked' ? 'missing' : cause));
  return {
    dials: metrics.counterBy(METRIC.dials, [...DIAL_OUTCOMES, 'cancelled']),
    dialSeconds: metrics.labelledHistogram(METRIC.dialSeconds),
    ends: metrics.counterBy(METRIC.connectionEnds, ['clean', ...RESET_REASONS]),
    grantsRefused: metrics.counterBy(METRIC.grantsRefused, causes),
  };
}

function targetText({ target }: carry.Open): string {
  return formatTarget(target ?? { node: '', leaf: '', port: 0 });
}

function getConnectionId({ claim }: carry.Open): string {
  return claim?.connection ?? '';
}

const TRACEPARENT = /^[0-9a-f]{2}-([0-9a-f]{32})-([0-9a-f]{16})-[0-9a-f]{2}$/;

/**
 * Converts a W3C traceparent to log fields, for lines logged outside the span. Returns no fields if the traceparent is
 * invalid.
 */
export function traceFields(traceparent: string): Readonly<Record<string, string>> {
  const [, traceId, spanId] = TRACEPARENT.exec(traceparent) ?? [];
  return traceId === undefined || spanId === undefined ? {} : { trace_id: traceId, span_id: spanId };
}
