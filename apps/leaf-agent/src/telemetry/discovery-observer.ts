/**
 * Records discovery activity as logs and metrics. The event names and fields below are a stable interface. `proxy` is
 * always a root proxy ID, and durations are in milliseconds.
 *
 *   event                          level  fields
 *   root.unreachable               error  root, attempts, detail, remedy? (1st, 10th, 100th... failed dial with no tunnel)
 *   root.reached                   info   root, attempts? (first tunnel after startup or an outage; at every log level)
 *   discovery.dial_started         info   dial, target? (absent: unsteered), replaces? (debug after root.unreachable)
 *   discovery.dial_succeeded       info   dial, tunnel, proxy, target?, incarnation, via?, tookMs
 *   discovery.dial_failed          info   dial, target?, reason, detail, retryAfterMs, tookMs (debug after root.unreachable)
 *   discovery.proxy_found          info   proxy
 *   discovery.proxy_state_changed  info   proxy, from, to, why
 *   discovery.proxy_gone           info   proxy (removed from the pool)
 *   discovery.mesh_completed       info   claimed, standbys, dials, tookMs (no root proxy is left to dial)
 *   tunnel.closed                  info   tunnel, proxy, graceful, reason
 *   claim.granted                  info   tunnel, proxy, moved? (from a replaced tunnel; provisional until claim.recorded)
 *   claim.recorded                 info   tunnel, proxy, token, incarnation
 *   claim.held                     info   tunnel, proxy, holder (another agent of the leaf cluster)
 *   claim.lost                     info   tunnel, proxy, reason (not if the claim has moved to another tunnel)
 *   standby.kept                   info   tunnel, proxy (the tunnel stays open as a standby)
 *   standby.promoted               info   tunnel, proxy (a standby got the claim)
 *   gossip.received                info   proxy (the sender), kind, revision, proxies, changed (debug when nothing changed)
 *   gossip.ignored                 info   proxy (the sender), revision, proxies, newestRevision
 *   gossip.rejected                warn   proxy (the sender), detail
 *   proxy.revoked                  warn   tunnel, proxy, detail (the tunnel is closed next)
 *   drain.started                  info   by ("proxy" or "agent"), proxy?, deadlineMs
 *   drain.finished                 info   (the agent has closed all tunnels)
 *   peer.silent                    warn   tunnel, proxy, silentMs
 */
import type { ConnectError } from '@xylem/net';
import type { LeafEffect, LeafEvent, LeafStatus, PoolEntryStatus, DialFailure } from '@xylem/discovery';
import type { ProxyId, TunnelId } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { DISTRUSTED_CODE } from '@xylem/pki';
import { EVENT } from '@xylem/service';
import type { LogFields, Telemetry, Log } from '@xylem/service';
import { traceFields } from './dial-telemetry.ts';
import { DiscoveryMetrics } from './discovery-metrics.ts';

type EventOf<Type extends LeafEvent['type']> = Extract<LeafEvent, { type: Type }>;

export interface DiscoveryDialDetails {
  readonly target: ProxyId | undefined;
  readonly tookMs: number;
  readonly traceparent: string;
}

interface KnownTunnel {
  readonly proxy: ProxyId;
  readonly via: ProxyId | undefined;
  claimed: boolean;
  standby: boolean;
}

/** Records discovery events, effects and pool changes as logs, metrics and audit events. */
export class DiscoveryObserver {
  readonly metrics: DiscoveryMetrics;
  readonly #telemetry: Telemetry;
  readonly #audit: Pick<AuditLog, 'record'>;
  readonly #tunnels = new Map<TunnelId, KnownTunnel>();
  #status: LeafStatus;
  #wantingSince: number | undefined;
  readonly #outage: OutageLogger;

  /** @param root Returns the host:port that the agent dials. */
  constructor(telemetry: Telemetry, audit: Pick<AuditLog, 'record'>, status: LeafStatus, root: () => string) {
    this.#telemetry = telemetry;
    this.#outage = new OutageLogger(telemetry.log, root);
    this.#audit = audit;
    this.#status = status;
    this.#wantingSince = performance.now();
    this.metrics = new DiscoveryMetrics(
      telemetry.metrics,
      () => this.#status,
      () => [...this.#tunnels.values()],
    );
  }

  effect(effect: LeafEffect): void {
    if (effect.type === 'dial')
      this.#dial(EVENT.dialStarted, { dial: effect.dial, target: effect.target, replaces: effect.replaces });
    if (effect.type === 'closeTunnel' && effect.reason === 'replaced') this.#moveClaim(effect.tunnel);
  }

  /** A root proxy moves a claim to the tunnel that replaces its holder, which is the newest one to that root proxy. */
  #moveClaim(from: TunnelId): void {
    const old = this.#tunnels.get(from);
    const successor = [...this.#tunnels.values()].findLast(({ proxy }) => proxy === old?.proxy);
    if (old === undefined || successor === undefined) return;
    [old.claimed, successor.claimed] = [false, old.claimed];
  }

  dialFailed(
    { dial, reason, retryAfterMs }: EventOf<'dialFailed'>,
    details: DiscoveryDialDetails,
    { detail, error }: { readonly detail: string; readonly error?: ConnectDiagnosis },
  ): void {
    this.metrics.dialFailed(reason);
    if (this.#tunnels.size === 0) this.#outage.dialFailed(reason, detail, error);
    this.#dial(EVENT.dialFailed, { dial, ...toLogFields(details), reason, detail, retryAfterMs });
  }

  #dial(event: typeof EVENT.dialStarted | typeof EVENT.dialFailed, fields: LogFields): void {
    const { log } = this.#telemetry;
    if (this.#outage.isKnown) log.debug(event, fields);
    else log.info(event, fields);
  }

  established(
    { dial, tunnel, proxy, incarnation, via }: EventOf<'tunnelEstablished'>,
    details: DiscoveryDialDetails,
  ): void {
    this.#outage.over();
    this.#tunnels.set(tunnel, { proxy, via, claimed: false, standby: false });
    this.metrics.tunnelOpened(via ?? proxy);
    this.#telemetry.log.info(EVENT.dialSucceeded, { dial, tunnel, proxy, incarnation, via, ...toLogFields(details) });
  }

  /** Records a discovery event that has no dedicated method. */
  event(event: LeafEvent): void {
    switch (event.type) {
      case 'claimGranted':
        return this.#granted(event);
      case 'claimRecorded':
        return this.#telemetry.log.info(EVENT.claimRecorded, {
          ...this.#named(event.tunnel),
          token: event.token,
          incarnation: event.incarnation,
        });
      case 'claimHeld':
        return this.#held(event);
      case 'drainAnnounced':
        return this.#telemetry.log.info(EVENT.drainStarted, {
          by: 'proxy',
          ...this.#named(event.tunnel),
          deadlineMs: event.deadlineMs,
        });
      case 'leaveRequested':
        return this.#telemetry.log.info(EVENT.drainStarted, { by: 'agent', deadlineMs: event.deadlineMs });
      case 'tunnelClosed':
        return this.#closed(event);
      default:
        return;
    }
  }

  /** Records accepted gossip. Call it before discovery handles the event, so that a new revision can be detected. */
  gossip(event: EventOf<'gossipReceived'>): void {
    const changed = this.#status.revision === undefined || event.snapshot.revision > this.#status.revision;
    const fields = { ...this.#describeGossip(event), kind: 'snapshot', changed };
    this.metrics.gossipAccepted();
    if (changed) this.#telemetry.log.info(EVENT.gossipReceived, fields);
    else this.#telemetry.log.debug(EVENT.gossipReceived, fields);
  }

  /** Records a list that has arrived late. Call it after discovery has handled the event. */
  gossipHandled(event: EventOf<'gossipReceived'>): void {
    const newest = this.#status.revision ?? 0n;
    if (event.snapshot.revision < newest)
      this.#telemetry.log.info(EVENT.gossipIgnored, { ...this.#describeGossip(event), newestRevision: Number(newest) });
  }

  #describeGossip({ tunnel, snapshot: { revision, proxies } }: EventOf<'gossipReceived'>): LogFields {
    return {
      proxy: this.#tunnels.get(tunnel)?.proxy,
      revision: Number(revision),
      proxies: proxies.map(({ id }) => id),
    };
  }

  gossipRefused(tunnel: TunnelId, detail: string): void {
    const { proxy } = this.#named(tunnel);
    this.metrics.gossipRefused.add('refused');
    this.#telemetry.log.warn(EVENT.gossipRejected, { proxy, detail });
    this.#audit.record({
      kind: 'gossip.refused',
      actor: `proxy/${proxy ?? ''}`,
      subject: 'membership',
      outcome: 'denied',
      details: { detail },
    });
  }

  /**
   * Records that a tunnel is closing because its root proxy was revoked, or because the CA named by `root` is
   * distrusted. `actor` is this agent's identity.
   */
  revoked(tunnel: TunnelId, proxy: string, actor: string, detail: string, root: string | undefined): void {
    this.#telemetry.log.warn(EVENT.proxyRevoked, { tunnel, proxy, detail });
    this.#audit.record({
      kind: 'identity.cut',
      actor,
      subject: `proxy/${proxy}`,
      outcome: 'done',
      details: { tunnel, ...(root !== undefined && { reason: DISTRUSTED_CODE, root }) },
    });
  }

  /** Logs the changes in the pool since the previous call. */
  changed(status: LeafStatus): void {
    const before = new Map(this.#status.entries.map((entry) => [entry.proxy, entry]));
    for (const entry of status.entries) {
      this.#entryChanged(before.get(entry.proxy), entry);
      before.delete(entry.proxy);
    }
    for (const { proxy } of before.values()) this.#telemetry.log.info(EVENT.proxyGone, { proxy });
    if (status.problem !== undefined && status.problem !== this.#status.problem) {
      this.#telemetry.log.error(EVENT.dialFailed, { reason: 'duplicate-id', detail: status.problem });
    }
    this.#status = status;
    this.#mesh(status);
  }

  #entryChanged(before: PoolEntryStatus | undefined, { proxy, state, why }: PoolEntryStatus): void {
    const { log } = this.#telemetry;
    if (before === undefined) log.info(EVENT.proxyFound, { proxy });
    if (before?.state !== state)
      log.info(EVENT.proxyStateChanged, { proxy, from: before?.state ?? 'unknown', to: state, why });
  }

  #mesh(status: LeafStatus): void {
    const missing = status.entries.some(({ state }) => state === 'seeking' || state === 'backoff');
    const complete = !missing && status.entries.length > 0;
    if (!complete) {
      this.#wantingSince ??= performance.now();
      return;
    }
    if (this.#wantingSince === undefined) return;
    const tookMs = Math.round(performance.now() - this.#wantingSince);
    this.#wantingSince = undefined;
    this.metrics.meshCompleted(tookMs);
    const standbys = status.entries.filter(({ state }) => state === 'standby').length;
    this.#telemetry.log.info(EVENT.meshCompleted, {
      claimed: status.claimed,
      standbys,
      dials: status.dialsTotal,
      tookMs,
    });
  }

  #granted({ tunnel }: EventOf<'claimGranted'>): void {
    const known = this.#tunnels.get(tunnel);
    if (known?.standby === true) this.#telemetry.log.info(EVENT.standbyPromoted, this.#named(tunnel));
    else this.#telemetry.log.info(EVENT.claimGranted, { ...this.#named(tunnel), moved: known?.claimed || undefined });
    if (known === undefined) return;
    known.claimed = true;
    known.standby = false;
  }

  #held({ tunnel, holder }: EventOf<'claimHeld'>): void {
    const known = this.#tunnels.get(tunnel);
    if (known?.claimed === true) this.#telemetry.log.info(EVENT.claimLost, { ...this.#named(tunnel), reason: 'held' });
    if (known !== undefined) [known.claimed, known.standby] = [false, true];
    this.#telemetry.log.info(EVENT.claimHeld, { ...this.#named(tunnel), holder });
    this.#telemetry.log.info(EVENT.standbyKept, this.#named(tunnel));
  }

  #closed({ tunnel, graceful, reason }: EventOf<'tunnelClosed'>): void {
    const named = this.#named(tunnel);
    this.metrics.tunnelsClosed.add(graceful ? 'goodbye' : 'lost');
    this.#telemetry.log.info(EVENT.tunnelClosed, { ...named, graceful, reason });
    if (this.#tunnels.get(tunnel)?.claimed === true) this.#telemetry.log.info(EVENT.claimLost, { ...named, reason });
    this.#tunnels.delete(tunnel);
  }

  #named(tunnel: TunnelId): { readonly tunnel: TunnelId; readonly proxy: ProxyId | undefined } {
    return { tunnel, proxy: this.#tunnels.get(tunnel)?.proxy };
  }
}

function toLogFields({ target, tookMs, traceparent }: DiscoveryDialDetails): LogFields {
  return { target, tookMs, ...traceFields(traceparent) };
}

/** An outage is logged on the 1st, 10th, 100th... consecutive failure. */
const LOG_BACKOFF_FACTOR = 10;

type ConnectDiagnosis = Pick<ConnectError, 'reason' | 'hint'>;

/** Suggested fix for each kind of dial failure, logged when no root proxy is reachable. */
const REMEDY: Partial<Readonly<Record<DialFailure, string>>> = {
  unreachable: 'check that the address (root) is correct and that the firewall allows its port',
  timeout: 'check that the firewall allows the port, and that the root proxy is running and not overloaded',
  handshake: "check that this is a root proxy's public port (7200) and that ca.pem is from the same root cluster",
};

/**
 * Logs failed dials at a decreasing rate while the agent has no tunnel. Also logs the first connection and each
 * recovery.
 */
export class OutageLogger {
  readonly #log: Log;
  readonly #root: () => string;
  #failures = 0;
  #nextLogAt = 1;
  #hasReached = false;
  #hasLoggedPacketSize = false;

  /** @param root Returns the host:port that the agent dials. */
  constructor(log: Log, root: () => string) {
    this.#log = log;
    this.#root = root;
  }

  /** Whether an outage has been logged. While it lasts, individual dials are logged at debug level. */
  get isKnown(): boolean {
    return this.#failures > 0;
  }

  /** @param error If the error has a hint, `detail` already suggests the cause, so no generic remedy is logged. */
  dialFailed(reason: DialFailure, detail: string, error?: ConnectDiagnosis): void {
    this.#failures += 1;
    // Log a packet size problem at once. It is detected only after the first failures, when the next regular log line
    // may be minutes away.
    const isNews = error?.reason === 'packet-size' && !this.#hasLoggedPacketSize;
    this.#hasLoggedPacketSize ||= isNews;
    if (this.#failures >= this.#nextLogAt) this.#nextLogAt *= LOG_BACKOFF_FACTOR;
    else if (!isNews) return;
    const attempts = this.#failures;
    const remedy = error?.hint === undefined ? REMEDY[reason] : undefined;
    this.#log.error(EVENT.rootUnreachable, { root: this.#root(), attempts, detail, remedy });
  }

  over(): void {
    const attempts = this.#failures || undefined;
    if (!this.#hasReached || attempts !== undefined)
      this.#log.info(EVENT.rootReached, { root: this.#root(), attempts });
    this.#hasReached = true;
    this.#failures = 0;
    this.#nextLogAt = 1;
    this.#hasLoggedPacketSize = false;
  }
}
