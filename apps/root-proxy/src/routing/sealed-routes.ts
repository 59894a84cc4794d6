import type { Duplex } from 'node:stream';
import { TICKET_TTL_MS } from '@xylem/connection';
import type { ConnectionResult, Lane, ReadThrottleFactory } from '@xylem/connection';
import { ATTRIBUTE } from '@xylem/service';
import type { SpanHandle, Tracing } from '@xylem/service';
import { now } from '@xylem/proxy/clock';
import type { PeerPool } from '../peers/peers.ts';
import type { RouteSummary } from '../telemetry/events.ts';
import type { ProxyRecorder } from '../telemetry/recorder.ts';
import { SealedRoute } from './sealed-route.ts';
import type { SealedConnection, SealedDialResult, SealedRouteHost } from './sealed-route.ts';
import { endDialSpan, startDialSpan } from './span.ts';
import { TicketTable } from './tickets.ts';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';

/** A dial for which the agent has granted a sealed lane. Its span stays open until the first connection is reported. */
export interface GrantedSealedDial extends Pick<SealedRouteHost, 'admitNext' | 'denial' | 'closed' | 'ticket'> {
  readonly id: string;
  readonly request: RouterDialRequest;
  readonly span: SpanHandle;
  readonly startedAt: number;
  readonly route: RouteSummary;
  readonly via: readonly string[];
  readonly throttle: ReadThrottleFactory;
  /** Adds the bytes of a closed connection to the router's totals. */
  readonly count: (end: ConnectionResult) => void;
}

interface SealedRoutesDeps {
  readonly peers: PeerPool;
  readonly tracing: Tracing;
  readonly recorder: ProxyRecorder;
}

/** The sealed lanes through this root proxy. Their connections are logged, audited and traced like any other. */
export class SealedRoutes {
  readonly tickets = new TicketTable();
  readonly #deps: SealedRoutesDeps;
  readonly #all = new Set<SealedRoute>();
  /** Lanes without a connection, longest idle first. */
  readonly #idle = new Map<SealedRoute, RouterDialRequest>();
  /** Log and audit records that wait for the end of the tick, oldest first. */
  readonly #deferredRecords: (() => void)[] = [];

  constructor(deps: SealedRoutesDeps) {
    this.#deps = deps;
  }

  get idleCount(): number {
    return this.#idle.size;
  }

  /** Creates the route between two control lanes. The caller must start it. */
  create(dial: GrantedSealedDial, user: Lane, agent: Lane): SealedRoute {
    const { id, request, route: next } = dial;
    const route: SealedRoute = new SealedRoute(id, request, user, agent, {
      tickets: this.tickets,
      ticket: dial.ticket,
      throttle: dial.throttle,
      openPeerStream: next.kind === 'peer' ? () => this.#openPeerStream(next.proxy, request.source) : undefined,
      admitNext: dial.admitNext,
      denial: dial.denial,
      dialled: (result) => this.#recordDial(dial, result),
      connectionClosed: (connection, end) => this.#recordClose(dial, connection, end),
      setIdle: (isIdle) => (isIdle ? this.#idle.set(route, request) : this.#idle.delete(route)),
      closed: (released) => {
        this.#all.delete(route);
        this.#idle.delete(route);
        // Write deferred records now, because a draining process may exit as soon as its last lane has closed.
        this.#flushRecords();
        dial.closed(released);
      },
    });
    this.#all.add(route);
    return route;
  }

  /**
   * Withdraws the permits that the policy now denies. Call it when the policy changes. Otherwise an agent with an
   * outdated policy could use its permit and send early data to the node before reporting the dial to this root proxy.
   */
  retireDenied(): void {
    for (const route of this.#all) route.retireIfDenied();
  }

  /**
   * Closes the matching lane that has been idle the longest, and returns whether there was one. Idle lanes count
   * against the connection limits, so closing one makes room for a new dial.
   */
  evictIdle(matches: (request: RouterDialRequest) => boolean): boolean {
    for (const [route, request] of this.#idle) {
      if (!matches(request)) continue;
      route.cut('tunnel-lost', 'the idle sealed lane was closed to make room for another connection');
      return true;
    }
    return false;
  }

  async #openPeerStream(proxy: string, source: string): Promise<Duplex | undefined> {
    const lane = await this.#deps.peers.takeLane(proxy, TICKET_TTL_MS);
    lane?.send({ $case: 'relay', value: { source, lane: true, page: false } });
    return lane?.release();
  }

  #recordDial(dial: GrantedSealedDial, result: SealedDialResult): RouterDialRequest {
    const { id, outcome, detail, traceparent, grant } = result;
    const isFirst = id === dial.id;
    const tookMs = isFirst ? now() - dial.startedAt : result.durationMs;
    const span = isFirst ? dial.span : startDialSpan(this.#deps.tracing, { ...dial.request, traceparent }, tookMs);
    const request = { ...dial.request, traceparent: span.traceparent };
    span.setAttribute(ATTRIBUTE.via, dial.via.join());
    endDialSpan(span, outcome, detail);
    this.#defer(() => this.#deps.recorder.dialAnswered({ ...request, grant }, id, outcome, detail, dial.route, tookMs));
    return request;
  }

  #recordClose(
    dial: GrantedSealedDial,
    { id, request, grant, openedAt }: SealedConnection,
    end: ConnectionResult,
  ): void {
    dial.count(end);
    const durationMs = now() - openedAt;
    this.#defer(() => this.#deps.recorder.connectionClosed({ ...request, grant }, id, end, durationMs));
  }

  /**
   * Defers writing a log or audit record, so that it does not delay the ciphertext that arrived with the agent's
   * report.
   */
  #defer(record: () => void): void {
    if (this.#deferredRecords.push(record) === 1) setImmediate(() => this.#flushRecords());
  }

  #flushRecords(): void {
    for (const record of this.#deferredRecords.splice(0)) record();
  }
}
