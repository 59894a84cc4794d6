/**
 * The registry is the control plane of a Xylem cluster. It runs the CA, stores users and the access policy, handles
 * enrolment and login, and tracks which root proxy holds each leaf cluster's tunnel. Replicas share one store.
 *
 * Each area has a directory, whose `operations.ts` files declare its part of the API, and `features.ts` adds the
 * operations of protocols. `api` enforces the declarations. `layers` in package.json gives the order of imports.
 */
import { openAudit } from '@xylem/audit';
import type { AuditLog, AuditSettings } from '@xylem/audit';
import { SUPPORT_WINDOW, errorMessage, listFirst } from '@xylem/base';
import type { RegistryStatus } from '@xylem/discovery';
import { withDeadline } from '@xylem/net';
import { EVENT, OperatingError, auditHooks, serveOps, startTelemetry } from '@xylem/service';
import { openBucketStorage } from '@xylem/service/storage';
import type { RunningService, Telemetry } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import type { RecordStore } from '@xylem/store';
import type { RegistryServices } from './api/services.ts';
import type { CaService } from './certificates/ca/ca-service.ts';
import type { RegistrySettings } from './config.ts';
import { AuditHealth } from './cluster/health/audit-health.ts';
import { withGapMarks } from './cluster/health/default-audit-log.ts';
import { RegistryMaintenance } from './cluster/health/maintenance.ts';
import { findNeededLogAge } from './cluster/health/restorable-log.ts';
import { ReplicaObserver } from './cluster/membership/observer.ts';
import { RecordMigration } from './cluster/migration/record-migration.ts';
import { listUnsupportedAgents } from './machines/inventory/inventory.ts';
import { scanClaimsAfterRestore } from './machines/inventory/unknown-agents.ts';
import { openServices } from './open-services.ts';
import type { Closer, Context, ServiceOverrides } from './open-services.ts';
import { openServers } from './api/server/open-servers.ts';
import type { RegistryServers } from './api/server/open-servers.ts';
import { openStore } from './store/open-store.ts';

export { tuneHeapForStore } from './store/v8-heap.ts';

export interface RegistryOverrides extends ServiceOverrides {
  readonly telemetry?: Telemetry;
  /** The caller owns this store; the registry does not close it. */
  readonly store?: RecordStore;
}

export interface RunningRegistry extends RunningService {
  readonly port: number;
  readonly opsPort: number;
  readonly enrolPort: number;
  readonly authority: CaService;
  readonly services: RegistryServices;
  status(): RegistryStatus;
  /** Resolves once the replica is serving views. */
  ready(): Promise<void>;
  /** Stops immediately without notifying clients, to simulate a crash. */
  kill(): Promise<void>;
}

const CLOSE_LIMIT_MS = 1_000;
const LOAD_LIMIT_MS = 4_000;
/** A longer replay of the audit log continues while the registry listens, and holds the store. */
const REPLAY_LIMIT_MS = 20_000;
const MAX_NAMED_AGENTS = 20;

/** Starts one registry replica. The CA is loaded from the store, so this rejects if the store is down for a minute. */
export async function start(settings: RegistrySettings, overrides: RegistryOverrides = {}): Promise<RunningRegistry> {
  const telemetry = overrides.telemetry ?? (await openTelemetry(settings));
  const observer = new ReplicaObserver(telemetry);
  const closers: Closer[] = [];
  try {
    const context = await openContext({ settings, telemetry, closers, sharedStore: overrides.store });
    const { services, tls, acme, storeInitialPolicy } = await openServices(context, observer, overrides);
    const { store, caService, replica, activePolicy } = services;
    const servers = openServers(services, tls, async (name) => acme?.challengeFor(name));
    closers.push(() => servers.close());
    services.revoked.attach(servers);
    await startMigration(services, closers);
    await services.resources.finishInterruptedRun();
    store.mirror.start();
    storeInitialPolicy();
    closers.push(scanClaimsAfterRestore(store));
    closers.push(services.meshChanges.start());
    await context.maintenance.start(store);
    // Wait for the records before listening, because a store rollback can be detected only once they are loaded.
    await activePolicy.waitUntilLoaded(LOAD_LIMIT_MS);
    await withDeadline(services.rollbackResolver.settle(), REPLAY_LIMIT_MS);
    await context.maintenance.afterLoad(store, () => services.rollbacks.problems().length > 0);
    const ports = await listen(services, servers, closers);
    await services.roster.join(ports.port);
    observer.attach(replica, store.mirror);
    warnOfUnsupportedAgents(telemetry, listUnsupportedAgents(store.mirror));
    telemetry.log.info(EVENT.serviceStarted, { ...ports, store: context.backend.name });
    return {
      ...ports,
      authority: caService,
      services,
      status: () => replica.status(),
      ready: () => observer.whenReady(),
      async stop() {
        telemetry.log.info(EVENT.serviceStopping);
        replica.shutDown();
        await servers.grpc.close(CLOSE_LIMIT_MS);
        await withDeadline(
          Promise.all([services.accessReports.saveHistory(), services.meshChanges.save()]),
          CLOSE_LIMIT_MS,
        );
        if (context.maintenance.isAuditUploaded) await withDeadline(services.roster.leave(), CLOSE_LIMIT_MS);
        await closeAll(closers);
        telemetry.log.info(EVENT.serviceStopped);
        await telemetry.shutdown();
      },
      async kill() {
        replica.stop();
        await closeAll(closers);
      },
    };
  } catch (error) {
    await closeAll(closers);
    throw error;
  }
}

function startMigration({ store, settings, telemetry }: RegistryServices, closers: Closer[]): Promise<void> {
  const migration = new RecordMigration({
    store,
    hasExternalCa: settings.tls !== undefined,
    onError: (error) => telemetry.log.warn(EVENT.authorityFailed, { detail: errorMessage(error) }),
  });
  closers.push(() => migration.close());
  return migration.start();
}

async function openContext({
  settings,
  telemetry,
  closers,
  sharedStore,
}: Pick<Context, 'settings' | 'telemetry' | 'closers'> & {
  readonly sharedStore: RecordStore | undefined;
}): Promise<Context> {
  const hooks = auditHooks(telemetry);
  const auditHealth = new AuditHealth(settings, hooks.onAlarm);
  closers.push(() => auditHealth.close());
  const storage = openBucketStorage('registry', settings, telemetry);
  closers.push(() => storage?.close());
  const log = await openAuditLog(settings, {
    ...hooks,
    onAlarm: auditHealth.onAlarm,
    neededForMs: findNeededLogAge(settings),
    onOpened: storage?.uploadAudit,
  });
  closers.push(() => log.close());
  const store = sharedStore ?? (await openStore(settings));
  if (sharedStore === undefined) closers.push(() => store.close());
  const audit = withGapMarks(log, settings, store, auditHealth);
  if (audit !== log) closers.push(() => audit.close());
  const maintenance = new RegistryMaintenance({ settings, telemetry, audit, auditHealth, storage, store });
  closers.push(() => maintenance.close());
  return { settings, telemetry, audit, backend: store, maintenance, closers };
}

/** Opens the enrolment, operations and gRPC listeners, and returns the ports that they are bound to. */
async function listen(
  { settings, telemetry, maintenance, replica, caService, activePolicy }: RegistryServices,
  { grpc, admin, enrolment }: RegistryServers,
  closers: Closer[],
): Promise<Pick<RunningRegistry, 'port' | 'opsPort' | 'enrolPort'>> {
  const usesBuiltInCa = settings.tls === undefined;
  const enrolPort = usesBuiltInCa ? await enrolment.listen(settings.enrol.listen) : 0;
  if (usesBuiltInCa) await caService.start(enrolPort);
  const ready = (): readonly string[] => {
    if (!replica.status().ready) return [replica.status().why];
    return activePolicy.known ? [] : ['the records have not been loaded from the store yet'];
  };
  for (const server of [grpc, admin]) server.reportReadiness(() => ready().length === 0);
  const ops = await serveOps({
    listen: settings.ops.listen,
    ready,
    writeProblems: () => maintenance.writeProblems().map(({ detail }) => detail),
    metrics: () => telemetry.metrics.render(),
  });
  closers.push(() => ops.close());
  return { port: await grpc.listen(settings.listen), opsPort: ops.port, enrolPort };
}

async function closeAll(closers: readonly Closer[]): Promise<void> {
  for (const close of closers.toReversed()) await close();
}

function openTelemetry(settings: RegistrySettings): Promise<Telemetry> {
  return startTelemetry({
    service: 'registry',
    instance: settings.id,
    version: VERSION,
    logLevel: settings.log.level,
    logFormat: settings.log.format,
    otlpEndpoint: settings.telemetry.otlpEndpoint,
    isDrill: settings.drill,
    checksRuntime: true,
  });
}

async function openAuditLog(
  { id, audit: { file, isDefault, maxBytes } }: RegistrySettings,
  hooks: Omit<AuditSettings, 'file' | 'service' | 'instance'>,
): Promise<AuditLog> {
  try {
    return await openAudit({ file, isDefault, maxBytes, isIndexed: true, service: 'registry', instance: id, ...hooks });
  } catch (error) {
    throw new OperatingError(`audit.file: ${errorMessage(error)}`, { cause: error });
  }
}

function warnOfUnsupportedAgents({ log }: Context['telemetry'], agents: readonly string[]): void {
  if (agents.length === 0) return;
  const detail = `these agents were older than ${SUPPORT_WINDOW.agents} when last seen, and serve no ordinary user: ${listFirst(agents, MAX_NAMED_AGENTS)}; for the remedy, run: xylem doctor --upgrade`;
  log.warn(EVENT.agentsUnsupported, { count: agents.length, detail });
}
