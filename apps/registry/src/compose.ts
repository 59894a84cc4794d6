import { messageOf } from '@xylem/base';
import { openAudit } from '@xylem/trust/audit';
import type { AuditLog } from '@xylem/trust/audit';
import type { RegistryConfig, RegistryStatus } from '@xylem/control';
import { OperatingError, auditHooks, EVENT, serveOps, startTelemetry } from '@xylem/service';
import type { RunningService, Telemetry } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import type { RecordStore } from '@xylem/store';
import type { AuthorityPlane } from './authority/plane.ts';
import type { RegistrySettings } from './config.ts';
import { AuditHealth } from './health/audit-health.ts';
import { Operations } from './health/operations.ts';
import { Observer } from './observer.ts';
import { openStore } from './open-store.ts';
import type { PasswordCost } from './access/passwords.ts';
import { assemble } from './parts.ts';
import type { Parts } from './parts.ts';

/** What a test may put in place of the real thing. */
export interface Ports {
  readonly telemetry?: Telemetry;
  /** Settings of the core that have no key in the configuration. */
  readonly core?: Partial<RegistryConfig>;
  readonly passwordCost?: PasswordCost;
  /** Stays open when the registry ends. */
  readonly store?: RecordStore;
}

export interface RunningRegistry extends RunningService {
  readonly port: number;
  readonly opsPort: number;
  readonly enrolPort: number;
  readonly authority: AuthorityPlane;
  status(): RegistryStatus;
  /** Resolves when the replica gives views; at once if it does. */
  ready(): Promise<void>;
  /** Ends at once, as a crash would: nothing is said to anybody. */
  kill(): Promise<void>;
}

type Closer = () => Promise<void> | void;

const CLOSE_LIMIT_MS = 1_000;

/**
 * Starts one registry replica, once the store answers: that says who the certificate authority is. Rejects when it does not for a minute.
 */
export async function start(settings: RegistrySettings, ports: Ports = {}): Promise<RunningRegistry> {
  const telemetry = ports.telemetry ?? (await openTelemetry(settings));
  const observer = new Observer(telemetry);
  const closers: Closer[] = [];
  try {
    const hooks = auditHooks(telemetry);
    const auditHealth = new AuditHealth(settings.audit.file, hooks.onAlarm);
    closers.push(() => auditHealth.close());
    const audit = await openOwnAudit(settings, { ...hooks, onAlarm: auditHealth.onAlarm });
    closers.push(() => audit.close());
    const store = ports.store ?? (await openStore(settings));
    if (ports.store === undefined) closers.unshift(() => store.close());
    const operations = new Operations({ settings, telemetry, audit, auditHealth, store });
    closers.unshift(() => operations.close());
    const { core, passwordCost } = ports;
    const parts = await assemble({
      settings,
      telemetry,
      observer,
      audit,
      store,
      operations,
      core,
      passwordCost,
      closers,
    });
    const { replica, roster, server, plane } = parts;
    await operations.start(parts.records);
    const opened = await open(parts, operations, settings, telemetry, closers);
    observer.attach(replica, roster);
    telemetry.log.info(EVENT.serviceStarted, { ...opened, store: store.name });
    return {
      ...opened,
      authority: plane,
      status: () => replica.status(),
      ready: () => observer.whenReady(),
      async stop() {
        telemetry.log.info(EVENT.serviceStopping);
        replica.shutDown();
        await server.close(CLOSE_LIMIT_MS);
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

/** Listens everywhere; answers with the real ports. */
async function open(
  { replica, server, plane, enrolment }: Parts,
  operations: Operations,
  { listen, enrol, tls, ops: { listen: opsListen } }: RegistrySettings,
  telemetry: Telemetry,
  closers: Closer[],
): Promise<Pick<RunningRegistry, 'port' | 'opsPort' | 'enrolPort'>> {
  const enrolPort = tls === undefined ? await enrolment.listener.listen(enrol.listen) : 0;
  if (tls === undefined) await plane.start(enrolPort);
  const ready = (): readonly string[] => (replica.status().ready ? [] : [replica.status().why]);
  server.reportReadiness(() => ready().length === 0);
  const writeProblems = (): readonly string[] => operations.writeProblems().map(({ detail }) => detail);
  const ops = await serveOps({ listen: opsListen, ready, writeProblems, metrics: () => telemetry.metrics.render() });
  closers.unshift(() => ops.close());
  return { port: await server.listen(listen), opsPort: ops.port, enrolPort };
}

async function closeAll(closers: readonly Closer[]): Promise<void> {
  for (const close of closers) await close();
}

function openTelemetry(settings: RegistrySettings): Promise<Telemetry> {
  return startTelemetry({
    service: 'registry',
    instance: settings.id,
    version: VERSION,
    logLevel: settings.log.level,
    logFormat: settings.log.format,
    otlpEndpoint: settings.telemetry.otlpEndpoint,
  });
}

async function openOwnAudit({ id, audit }: RegistrySettings, hooks: ReturnType<typeof auditHooks>): Promise<AuditLog> {
  try {
    return await openAudit({ file: audit.file, service: 'registry', instance: id, ...hooks });
  } catch (error) {
    throw new OperatingError(`audit.file: ${messageOf(error)}`, { cause: error });
  }
}
