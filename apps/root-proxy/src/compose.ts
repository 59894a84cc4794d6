import { randomBytes } from 'node:crypto';
import { messageOf, isProxyId } from '@xylem/base';
import { openAudit } from '@xylem/trust/audit';
import type { AuditLog } from '@xylem/trust/audit';
import { openCredentials, openFileCredentials } from '@xylem/trust/pki';
import type { ServiceCredentials } from '@xylem/trust/pki';
import type { Introduction, RegistryLinkStatus, RootStatus } from '@xylem/control';
import { parseHostPort, formatHostPort } from '@xylem/net';
import {
  OperatingError,
  auditHooks,
  EVENT,
  serveOps,
  startTelemetry,
  credentialHooks,
  observeFileCredentials,
} from '@xylem/service';
import type { RunningService, OpsServer, Telemetry } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import { SOFTWARE } from './config.ts';
import type { ProxyConfig } from './config.ts';
import { observeState } from './gauges.ts';
import { assemble } from './parts.ts';
import type { Parts, Tuning } from './parts.ts';
import { EnrolmentAddresses } from './registry/enrolment-addresses.ts';
import { drainAndStop } from './stop.ts';
import type { Dials } from './dials/dials.ts';

/** What tests replace. */
export interface ProxyOverrides extends Tuning {
  readonly telemetry?: Telemetry;
}

export interface RunningProxy extends RunningService {
  /** The real ports. */
  readonly ports: {
    readonly public: number;
    readonly peer: number;
    readonly ops: number;
    /** Only with `access.listen`. */
    readonly access?: number;
    /** Only with `frontDoor.listen`. */
    readonly frontDoor?: number;
  };
  status(): ProxyStatus;
  /** Ends at once, as a crash would: the registry is told nothing. */
  kill(): Promise<void>;
}

export interface ProxyStatus {
  readonly root: RootStatus;
  readonly registry: RegistryLinkStatus;
  readonly dials: ReturnType<Dials['status']>;
  /** Names of the other live members. */
  readonly peers: readonly string[];
  /** Connections that are relayed to peers. */
  readonly relays: number;
  /** 0 when none was ever set, undefined before the first word of a registry. */
  readonly policyVersion: number | undefined;
}

/**
 * Starts one root proxy. Rejects with one clear line when it cannot run at all; registries that are away are no such
 * reason: it serves, and registers when one is there.
 */
export async function start(config: ProxyConfig, overrides: ProxyOverrides = {}): Promise<RunningProxy> {
  const { id } = config;
  if (!isProxyId(id)) throw new OperatingError(`id: ${JSON.stringify(id)} cannot name a root proxy`);
  const telemetry = overrides.telemetry ?? (await openTelemetry(config));
  const audit = await openOwnAudit(config, telemetry);
  const enrolment = new EnrolmentAddresses(config.registries, config.identity.enrol);
  const tls = await openOwnCredentials(config, enrolment, telemetry);
  const parts = assemble(id, config, overrides, { telemetry, audit, enrolment }, tls);
  observeState(telemetry.metrics, parts);
  const release = async (ops?: OpsServer): Promise<void> => {
    closeNow(parts);
    await parts.recordings.close();
    tls.close();
    await audit.close();
    await ops?.close();
  };
  const { ops, ports } = await open(parts, config, telemetry).catch(async (error: unknown) => {
    await release();
    throw error instanceof Error ? new OperatingError(error.message, { cause: error }) : error;
  });
  parts.runner.register(introduction(config, ports), parts.news);
  telemetry.log.info(EVENT.serviceStarted, { proxy: id, ...ports, tunnel: ports.public });
  return {
    ports,
    status: () => statusOf(parts),
    async stop() {
      telemetry.log.info(EVENT.serviceStopping);
      await drainAndStop(parts, config, telemetry);
      await release(ops);
      telemetry.log.info(EVENT.serviceStopped);
      await telemetry.shutdown();
    },
    kill: () => release(ops),
  };
}

function openTelemetry(config: ProxyConfig): Promise<Telemetry> {
  return startTelemetry({
    service: 'root-proxy',
    instance: config.id,
    version: VERSION,
    logLevel: config.log.level,
    logFormat: config.log.format,
    otlpEndpoint: config.telemetry.otlpEndpoint,
  });
}

async function openOwnAudit({ id, audit }: ProxyConfig, telemetry: Telemetry): Promise<AuditLog> {
  return openAudit({ file: audit.file, service: 'root-proxy', instance: id, ...auditHooks(telemetry) }).catch(
    named('audit.file'),
  );
}

interface Opened {
  readonly ops: OpsServer;
  readonly ports: RunningProxy['ports'];
}

async function open(parts: Parts, config: ProxyConfig, telemetry: Telemetry): Promise<Opened> {
  for (const server of Object.values(parts.servers)) server.reportReadiness(() => notReady(parts).length === 0);
  const { access, frontDoor } = config;
  const ports = {
    peer: await parts.ports.peer.listen(config.peer.listen),
    public: await parts.ports.public.listen(config.listen),
    ...(access && { access: await parts.ports.public.listen(access.listen, 'access.listen') }),
    ...(frontDoor && { frontDoor: await parts.ports.public.listen(frontDoor.listen, 'frontDoor.listen') }),
  };
  const ops = await serveOps({
    listen: config.ops.listen,
    ready: () => notReady(parts),
    metrics: () => telemetry.metrics.render(),
  });
  return { ops, ports: { ...ports, ops: ops.port } };
}

/** A proxy that no registry ever knew cannot be found by agents, and denies every dial; one that lost its registries serves on. */
function notReady({ link, plane, security }: Parts): string[] {
  const { incarnation, problem } = link.status();
  if (plane.status().draining) return ['draining'];
  if (incarnation === 0n) return [problem ?? 'no registry has registered this root proxy yet'];
  return security.gate.version === undefined ? ['no registry has told the policy yet'] : [];
}

function statusOf({ link, plane, dials, security, peers, relays }: Parts): ProxyStatus {
  return {
    root: plane.status(),
    registry: link.status(),
    dials: dials.status(),
    peers: peers.names(),
    relays: relays.size,
    policyVersion: security.gate.version,
  };
}

/** Lets go of everything at once. Idempotent. */
function closeNow(parts: Parts): void {
  const { runner, plane, dials, security, peers, relays, enrolments, entrance, ports, frontDoor, ssh, published } =
    parts;
  for (const port of Object.values(ports)) port.close();
  frontDoor.close();
  ssh.close();
  runner.stop();
  security.sessions.close();
  published.close();
  plane.stop();
  dials.abortAll('shutdown', 'the root proxy stops');
  relays.abortAll();
  enrolments.abortAll();
  peers.close();
  entrance.close();
  dials.stop();
}

/** Has host:port of each port as other root proxies reach it. They dial the peer port alone. */
function introduction({ id, peer }: ProxyConfig, ports: RunningProxy['ports']): Introduction {
  const peerAddress = peer.advertise ?? withPort(peer.listen, ports.peer);
  const tunnelAddress = withPort(peerAddress, ports.public);
  return { proxy: id, instanceNonce: randomBytes(16).toString('hex'), software: SOFTWARE, peerAddress, tunnelAddress };
}

function withPort(address: string, port: number): string {
  const host = parseHostPort(address)?.host ?? '127.0.0.1';
  return formatHostPort({ host, port });
}

function named(key: string): (error: unknown) => never {
  return (error) => {
    throw new OperatingError(`${key}: ${messageOf(error)}`, { cause: error });
  };
}

/** Opens the configured credentials, joins first where that is due, and keeps them current. */
async function openOwnCredentials(
  config: ProxyConfig,
  enrolment: EnrolmentAddresses,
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
      addresses: () => enrolment.list().flatMap((address) => parseHostPort(address) ?? []),
      joinCommand: `xylem join --name ${id} --dir ${identity.dir}`,
    },
    onNews: hooks.onNews,
  });
  hooks.observe(credentials);
  return credentials;
}
