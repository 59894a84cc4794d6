/** Opens what every component of a root proxy needs: telemetry, the audit log and the credentials. */
import { existsSync } from 'node:fs';
import { errorMessage } from '@xylem/base';
import type { CloserStack, ProxyId } from '@xylem/base';
import { openAudit } from '@xylem/audit';
import type { AuditDirectoryOwner, AuditLog } from '@xylem/audit';
import { openCredentials, openFileCredentials } from '@xylem/api';
import type { ServiceCredentials } from '@xylem/api';
import type { LivenessConfig } from '@xylem/discovery';
import { parseHostPort, TransportSelector } from '@xylem/net';
import { ServerLocator } from '@xylem/net/server-locator';
import { findIdentity } from '@xylem/pki';
import { OperatingError, auditHooks, startTelemetry, credentialHooks, observeFileCredentials } from '@xylem/service';
import { openBucketStorage } from '@xylem/service/storage';
import type { Telemetry } from '@xylem/service';
import type { BucketStorage } from '@xylem/service/storage';
import { VERSION } from '@xylem/service/version';
import type { SessionLifetimeOptions } from '@xylem/grpc';
import type { ProxyConfig } from '../config.ts';
import { EnrolmentAddresses } from '../registry/enrolment-addresses.ts';
import { ProxyRecorder } from '../telemetry/recorder.ts';

/** Limits that tests can set but the configuration does not expose. */
export interface ProxyTuning {
  readonly liveness?: LivenessConfig;
  /** Default 10_000. */
  readonly dialTimeoutMs?: number;
  /** Defaults to 20,000. Each tunnel uses about 130 KB. */
  readonly maxTunnels?: number;
  /** Defaults to 20,000. A connection can buffer about 3 MiB if both ends stop reading. */
  readonly maxOpen?: number;
  /** Timeout for an agent's TLS handshake and, separately, for its Attach call. Defaults to 10,000. */
  readonly attachTimeoutMs?: number;
  /** Controls how long a connection may outlive the certificate that authenticated it. */
  readonly lifetime?: SessionLifetimeOptions;
}

export interface BuildContext {
  readonly proxy: ProxyId;
  readonly config: ProxyConfig;
  readonly tuning: Required<ProxyTuning>;
  readonly telemetry: Telemetry;
  readonly audit: AuditLog;
  readonly storage: BucketStorage | undefined;
  readonly recorder: ProxyRecorder;
  readonly tls: ServiceCredentials;
  readonly enrolment: EnrolmentAddresses;
  /** Set for a site proxy, whose local DNS may send the server's name back to it. */
  readonly transport: TransportSelector | undefined;
}

/** The PING interval and timeout that agents receive in the welcome message. */
const LIVENESS: LivenessConfig = { intervalMs: 5_000, deadAfterMs: 10_000 };
const ATTACH_TIMEOUT_MS = 10_000;
const MAX_TUNNELS = 20_000;
const MAX_OPEN = 20_000;
const DEFAULT_TUNING: Required<ProxyTuning> = {
  liveness: LIVENESS,
  dialTimeoutMs: 10_000,
  maxTunnels: MAX_TUNNELS,
  maxOpen: MAX_OPEN,
  attachTimeoutMs: ATTACH_TIMEOUT_MS,
  lifetime: {},
};

/** Opens the bucket storage, audit log and credentials, and registers each with `closers`. */
export async function openContext(
  {
    tuning,
    auditOwner,
    ...given
  }: Pick<BuildContext, 'proxy' | 'config' | 'telemetry'> & {
    readonly tuning: ProxyTuning;
    readonly auditOwner: AuditDirectoryOwner | undefined;
  },
  closers: CloserStack,
): Promise<BuildContext> {
  const { config, telemetry } = given;
  const storage = openBucketStorage('root-proxy', config, telemetry);
  closers.push(() => storage?.close());
  const audit = await openOwnAudit(config, telemetry, auditOwner, storage);
  closers.push(() => audit.close());
  const enrolment = new EnrolmentAddresses(
    config.registries,
    config.siteProxy ? [config.siteProxy.root] : config.identity.enrol,
  );
  const transport = createSiteTransport(config);
  const tls = await openOwnCredentials(config, enrolment, transport, telemetry);
  closers.push(() => tls.close());
  const recorder = new ProxyRecorder(telemetry, audit);
  return { ...given, tuning: { ...DEFAULT_TUNING, ...tuning }, audit, storage, recorder, tls, enrolment, transport };
}

function createSiteTransport({ siteProxy, listen, identity }: ProxyConfig): TransportSelector | undefined {
  if (siteProxy === undefined) return undefined;
  const own = [listen, siteProxy.advertise ?? listen];
  return new TransportSelector({ mode: 'direct', locator: new ServerLocator({ directory: identity.dir, own }) });
}

export function openTelemetry(config: ProxyConfig): Promise<Telemetry> {
  return startTelemetry({
    service: 'root-proxy',
    instance: config.id,
    version: VERSION,
    logLevel: config.log.level,
    logFormat: config.log.format,
    otlpEndpoint: config.telemetry.otlpEndpoint,
    isDrill: config.drill,
    checksRuntime: true,
    descriptorDemand: {
      count: MAX_TUNNELS + 2 * MAX_OPEN,
      cause: `${MAX_TUNNELS} tunnels and ${MAX_OPEN} connections`,
    },
  });
}

export async function openOwnAudit(
  { id, audit, identity }: ProxyConfig,
  telemetry: Telemetry,
  owner: AuditDirectoryOwner | undefined,
  storage?: BucketStorage,
): Promise<AuditLog> {
  const hooks = { ...auditHooks(telemetry), owner, onOpened: storage?.uploadAudit, isOptional: !audit.required };
  const { file = '', isDefault } = audit;
  // A certificate after the first shows that the root proxy has run before: as release 0.8, or on another disk.
  const beginsLate = isDefault === true && !existsSync(file) && (findIdentity(identity.dir)?.facts.generation ?? 0) > 1;
  const log = await openAudit({
    ...audit,
    file: audit.file,
    isIndexed: true,
    service: 'root-proxy',
    instance: id,
    ...hooks,
  }).catch(rethrowForKey('audit.file'));
  const details = { untilMs: Date.now() };
  if (beginsLate) log.record({ kind: 'log.dropped', actor: 'root-proxy', subject: file, outcome: 'failed', details });
  return log;
}

function rethrowForKey(key: string): (error: unknown) => never {
  return (error) => {
    throw new OperatingError(`${key}: ${errorMessage(error)}`, { cause: error });
  };
}

/** Opens the configured credentials, enrolling first if necessary, and keeps them renewed. */
async function openOwnCredentials(
  config: ProxyConfig,
  enrolment: EnrolmentAddresses,
  transport: TransportSelector | undefined,
  telemetry: Telemetry,
): Promise<ServiceCredentials> {
  const { domain, id, identity } = config;
  if (config.tls !== undefined) {
    const options = { files: config.tls, domain, identity: { kind: 'proxy', proxy: id } } as const;
    return observeFileCredentials(telemetry, (onEvent) => openFileCredentials({ ...options, onEvent }));
  }
  const hooks = credentialHooks(telemetry);
  const credentials = await openCredentials({
    domain,
    identity: { kind: 'proxy', proxy: id },
    folder: {
      directory: identity.dir,
      tokenFile: identity.tokenFile,
      addresses: () =>
        enrolment
          .list()
          .flatMap((address) => parseHostPort(address) ?? [])
          .map((address) => ({ ...address, transport })),
      joinCommand: `xylem join --name ${id} --dir ${identity.dir}`,
    },
    onEvent: hooks.onEvent,
  });
  hooks.observe(credentials);
  return credentials;
}
