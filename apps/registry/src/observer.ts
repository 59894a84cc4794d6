import type { RegistryReport, RegistryRunner } from '@xylem/control';
import { EVENT, METRIC } from '@xylem/service';
import type { Counter, Telemetry } from '@xylem/service';
import type { Roster } from './roster.ts';

/** Turns what the replica tells into log lines and metrics. */
export class Observer {
  readonly #telemetry: Telemetry;
  readonly #lostProxies: Counter;
  readonly #whenReady = Promise.withResolvers<void>();

  constructor(telemetry: Telemetry) {
    this.#telemetry = telemetry;
    this.#lostProxies = telemetry.metrics.counter(METRIC.rootProxiesLost);
  }

  becameReady(): void {
    this.#whenReady.resolve();
  }

  watchLost(detail: string): void {
    this.#telemetry.log.info(EVENT.watchRestarted, { detail });
  }

  attach(replica: RegistryRunner, roster: Roster): void {
    const { metrics } = this.#telemetry;
    metrics.observe(METRIC.claims, () =>
      [...new Set(roster.list().map(({ leaf }) => leaf))].map((leaf) => {
        return { labels: { leaf }, value: replica.claimsOf(leaf) };
      }),
    );
    metrics.observe(METRIC.rootProxies, () => replica.status().members);
    metrics.observe(METRIC.storeReachable, () => (replica.status().ready ? 1 : 0));
  }

  whenReady(): Promise<void> {
    return this.#whenReady.promise;
  }

  report(report: RegistryReport): void {
    const { log } = this.#telemetry;
    switch (report.type) {
      case 'registered':
        return log.info(EVENT.memberRegistered, { ...report });
      case 'sessionEnded':
        return log.info(EVENT.sessionClosed, { ...report });
      case 'refused':
        return log[report.code === 'shutdown' ? 'info' : 'warn'](EVENT.sessionRefused, { ...report });
      case 'evicted':
        return log.warn(EVENT.memberExpired, { ...report });
      case 'left':
        return log.info(EVENT.memberLeft, { ...report });
      case 'lost':
        this.#lostProxies.add();
        return log.warn(EVENT.memberLost, { proxy: report.proxy });
      case 'drained':
        return log.info(EVENT.memberDraining, { ...report });
      case 'claimed':
        return log.info(EVENT.claimRecorded, { ...report });
      case 'released':
        return log.info(EVENT.claimReleased, { ...report });
      case 'storeAnswers':
        return log.info(EVENT.storeRecovered, { revision: Number(report.revision) });
      case 'storeFailing':
        return this.#storeFailing(report.detail);
      case 'storeWentBack':
        return log.error(EVENT.storeWentBack, { detail: report.detail });
      case 'relisted':
        return log.info(EVENT.watchRestarted, { detail: report.why });
      case 'malformedRecord':
        return log.error(EVENT.internalError, {
          where: report.key,
          detail: 'the record cannot be read and counts as absent',
        });
    }
  }

  #storeFailing(detail: string): void {
    const remedy = 'start the store or correct store.endpoints; this registry keeps trying';
    this.#telemetry.log.error(EVENT.storeUnreachable, { detail, remedy });
  }
}
