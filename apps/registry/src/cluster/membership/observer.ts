import { hash } from 'node:crypto';
import type { RegistryReport, RegistryRunner, ViewDelta } from '@xylem/discovery';
import { ATTRIBUTE, EVENT, METRIC, SPAN } from '@xylem/service';
import type { Metrics, Telemetry } from '@xylem/service';
import { storeRemedy } from '../../store/store-remedy.ts';
import type { StoreMirror } from '../../store/mirror.ts';
import { listJoinedSites } from '../../machines/inventory/joined-agents.ts';
import { MeshHistory } from './mesh-history.ts';

/** Turns the replica's events into logs, metrics, spans and the history of the mesh. */
export class ReplicaObserver {
  readonly history = new MeshHistory();
  readonly #telemetry: Telemetry;
  readonly #counters: ReturnType<typeof createCounters>;
  readonly #whenReady = Promise.withResolvers<void>();
  #lastChange: { readonly revision: bigint; readonly traceparent: string } | undefined;

  constructor(telemetry: Telemetry) {
    this.#telemetry = telemetry;
    this.#counters = createCounters(telemetry.metrics);
  }

  becameReady(): void {
    this.#whenReady.resolve();
  }

  storeOperationEnded(operation: string, result: string, tookMs: number): void {
    this.#counters.storeOperations.add({ operation, result });
    this.#counters.storeSeconds.record({ operation }, tookMs / 1_000);
  }

  watchLost(detail: string): void {
    this.#counters.watchRestarts.add('lost');
    this.#telemetry.log.info(EVENT.watchRestarted, { detail });
  }

  attach(replica: RegistryRunner, mirror: StoreMirror): void {
    const { metrics } = this.#telemetry;
    metrics.observe(METRIC.claims, () =>
      [...listJoinedSites(mirror)].map((leaf) => {
        return { labels: { leaf }, value: replica.claimsOf(leaf) };
      }),
    );
    metrics.observe(METRIC.sessions, () => replica.status().sessions.filter(({ isMember }) => isMember).length);
    metrics.observe(METRIC.viewRevision, () => Number(replica.status().revision ?? 0n));
    metrics.observe(METRIC.members, () => replica.status().members);
    metrics.observe(METRIC.rootProxies, () => replica.status().members);
    metrics.observe(METRIC.storeReachable, () => (replica.status().ready ? 1 : 0));
  }

  whenReady(): Promise<void> {
    return this.#whenReady.promise;
  }

  /** Returns the trace context of the change that a delta announces, or of the last one if it announces several. */
  findTraceparent({ to, members, removedMembers }: ViewDelta): string | undefined {
    const last = this.#lastChange;
    return last?.revision === to && members.length + removedMembers.length > 0 ? last.traceparent : undefined;
  }

  report(report: RegistryReport): void {
    const { log } = this.#telemetry;
    switch (report.type) {
      case 'registered':
        return log.info(EVENT.memberRegistered, { ...report });
      case 'sessionEnded':
        this.#counters.sessionEnds.add(report.reason);
        return log.info(EVENT.sessionClosed, { ...report });
      case 'refused':
        return log[report.code === 'shutdown' ? 'info' : 'warn'](EVENT.sessionRefused, { ...report });
      case 'evicted':
        return log.warn(EVENT.memberExpired, { ...report });
      case 'left':
        return log.info(EVENT.memberLeft, { ...report });
      case 'lost':
        this.#counters.lostProxies.add();
        return log.warn(EVENT.memberLost, { proxy: report.proxy });
      case 'drained':
        return log.info(EVENT.memberDraining, { ...report });
      case 'claimed':
        return log.info(EVENT.claimRecorded, { ...report });
      case 'released':
        return log.info(EVENT.claimReleased, { ...report });
      case 'viewChanged':
        if (this.#telemetry.tracing.isEnabled) this.#traceChanges(report);
        return this.history.record(report.transitions, { timeMs: Date.now(), revision: Number(report.revision) });
      case 'storeAnswers':
        return log.info(EVENT.storeRecovered, { revision: Number(report.revision) });
      case 'storeFailing':
        return this.#storeFailing(report.detail);
      case 'storeWentBack':
        return log.error(EVENT.storeWentBack, { detail: report.detail });
      case 'relisted':
        this.#counters.watchRestarts.add('relisted');
        return log.info(EVENT.watchRestarted, { detail: report.why });
      case 'malformedRecord':
        return log.error(EVENT.internalError, {
          where: report.key,
          detail: 'ignoring an invalid record',
        });
    }
  }

  /** Derives the trace ID from the change, so that all registries add to one trace without coordination. */
  #traceChanges({ transitions, revision }: Extract<RegistryReport, { type: 'viewChanged' }>): void {
    for (const { kind, proxy, registration } of transitions.filter((each) => 'registration' in each)) {
      const span = this.#telemetry.tracing.startSpan(SPAN.membershipChange, {
        traceId: hash('sha256', `${proxy} ${registration} ${kind}`).slice(0, 32),
        attributes: { [ATTRIBUTE.proxy]: proxy, [ATTRIBUTE.change]: kind, [ATTRIBUTE.revision]: Number(revision) },
      });
      span.end();
      this.#lastChange = { revision, traceparent: span.traceparent };
    }
  }

  #storeFailing(detail: string): void {
    const span = this.#telemetry.tracing.startSpan(SPAN.storeUnreachable);
    span.fail('store-unavailable', detail);
    span.end();
    const remedy = `${storeRemedy(detail)}; this registry keeps trying`;
    this.#telemetry.log.error(EVENT.storeUnreachable, { detail, remedy });
  }
}

function createCounters(metrics: Metrics) {
  const sessionEnds = ['answered', 'superseded', 'silent', 'store-unavailable', 'closed'] as const;
  return {
    lostProxies: metrics.counter(METRIC.rootProxiesLost),
    sessionEnds: metrics.counterBy(METRIC.sessionEnds, sessionEnds),
    watchRestarts: metrics.counterBy(METRIC.watchRestarts, ['lost', 'relisted']),
    storeOperations: metrics.labelledCounter(METRIC.storeOperations),
    storeSeconds: metrics.labelledHistogram(METRIC.storeSeconds),
  };
}
