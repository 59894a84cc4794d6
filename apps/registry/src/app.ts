/**
 * The registry is the control plane of a Xylem cluster. It runs the CA, stores users and the access policy, handles
 * enrolment and login, and tracks which root proxy holds each leaf cluster's tunnel. Replicas share one store.
 *
 * This file wires the layers together, lowest first: `state` (stored records), `migration`, `ca`, `access` (users,
 * policy and grants), `membership` (root proxy leases and claims), `backup`, `health`, `login`, `http` and `grpc`.
 */
import { messageOf, parsePort } from '@xylem/base';
import { DEFAULT_REGISTRY_CONFIG } from '@xylem/control';
import type { RegistryConfig, RegistryRunner, RegistryStatus } from '@xylem/control';
import { GrpcServer } from '@xylem/grpc';
import type { ServerFault } from '@xylem/grpc';
import { parseHostPort } from '@xylem/net';
import { EVENT, OperatingError, auditHooks, serveOps, startTelemetry } from '@xylem/service';
import type { RunningService, Telemetry } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import type { RecordStore } from '@xylem/store';
import { openAudit } from '@xylem/trust/audit';
import type { AuditLog } from '@xylem/trust/audit';
import type { TlsSource } from '@xylem/trust/pki';
import { StatementSigner, StatementVerifier } from '@xylem/trust/tokens';
import { Permission } from './access/grant-issuer.ts';
import { LeafPolicies } from './access/leaf-policies.ts';
import { openAccess } from './access/open-access.ts';
import type { Access } from './access/open-access.ts';
import type { PasswordCost } from './access/passwords.ts';
import { SshCertificates } from './access/ssh-certificates.ts';
import { PageCertificates } from './ca/acme-certificates.ts';
import { BrowserKeys } from './ca/browser-keys.ts';
import type { AuthorityPlane } from './ca/ca-service.ts';
import { openExternalCa } from './ca/external-ca.ts';
import { openPlane } from './ca/open-ca.ts';
import { ADMIN_PREFIX } from './ca/own-identity.ts';
import { Revoked } from './ca/revocation-checker.ts';
import { pageNamesOf } from './config.ts';
import type { RegistrySettings } from './config.ts';
import { adminMethods } from './grpc/admin/admin-methods.ts';
import { administerMethod } from './grpc/administer.ts';
import { Guard } from './grpc/authorizer.ts';
import { backupMethod } from './grpc/backup-method.ts';
import { restrictMethods } from './grpc/restrictions.ts';
import {
  auditMethod,
  enrolmentMethods,
  permissionMethods,
  rosterMethods,
  sshGatewayMethods,
} from './grpc/root-proxy-methods.ts';
import { SecurityHub } from './grpc/security-broadcaster.ts';
import type { PolicyPart } from './grpc/security-broadcaster.ts';
import { sessionHandler } from './grpc/session.ts';
import { AuditHealth } from './health/audit-health.ts';
import { Operations } from './health/operations.ts';
import { loginRoutes } from './http/login-routes.ts';
import { openEnrolment } from './http/open-enrolment.ts';
import type { Enrolment } from './http/open-enrolment.ts';
import { openLogins } from './login/logins.ts';
import type { Logins } from './login/logins.ts';
import { Attestor, attestAnew } from './membership/attestor.ts';
import { Roster } from './membership/inventory.ts';
import { Observer } from './membership/observer.ts';
import { startReplica } from './membership/replica.ts';
import { openStore } from './state/open-store.ts';
import { openAuthorityStore } from './state/registry-store.ts';
import type { AuthorityStore } from './state/registry-store.ts';

/** Dependencies that tests can replace. */
export interface RegistryOverrides {
  readonly telemetry?: Telemetry;
  /** Protocol core settings that have no configuration key. */
  readonly core?: Partial<RegistryConfig>;
  readonly passwordCost?: PasswordCost;
  /** The caller owns this store; the registry does not close it. */
  readonly store?: RecordStore;
}

export interface RunningRegistry extends RunningService {
  readonly port: number;
  readonly opsPort: number;
  readonly enrolPort: number;
  readonly authority: AuthorityPlane;
  status(): RegistryStatus;
  /** Resolves once the replica is serving views. */
  ready(): Promise<void>;
  /** Stops immediately without notifying clients, to simulate a crash. */
  kill(): Promise<void>;
}

type Closer = () => Promise<void> | void;

/** Process-wide resources that every component may use. */
interface Context {
  readonly settings: RegistrySettings;
  readonly telemetry: Telemetry;
  readonly audit: AuditLog;
  readonly store: RecordStore;
  readonly operations: Operations;
  /** Cleanup functions, which run in reverse order of registration. */
  readonly closers: Closer[];
}

/** The domain services that the HTTP and gRPC servers expose. */
interface Services {
  readonly records: AuthorityStore;
  readonly plane: AuthorityPlane;
  readonly tls: TlsSource;
  readonly signer: StatementSigner;
  readonly verifier: StatementVerifier;
  readonly replica: RegistryRunner;
  readonly roster: Roster;
  readonly access: Access;
  readonly revoked: Revoked;
  readonly browserKeys: BrowserKeys;
  readonly ssh: SshCertificates;
  readonly logins: Logins;
}

const CLOSE_LIMIT_MS = 1_000;
/** Fits a view with the maximum of 100,000 claims. Root proxies use the same limit. */
const MAX_MESSAGE_BYTES = 16 * 1024 * 1024;
const QUEUE_LIMIT_BYTES = 20 * 1024 * 1024;
const ACME_FAILURE_REMEDY =
  'make sure that port 443 of each host name reaches the root proxies from the internet; retrying in 15 minutes';

/** Starts one registry replica. The CA is loaded from the store, so this rejects if the store is down for a minute. */
export async function start(settings: RegistrySettings, overrides: RegistryOverrides = {}): Promise<RunningRegistry> {
  const telemetry = overrides.telemetry ?? (await openTelemetry(settings));
  const observer = new Observer(telemetry);
  const closers: Closer[] = [];
  try {
    const context = await openContext({ settings, telemetry, closers, sharedStore: overrides.store });
    const services = await openServices({ context, observer, overrides });
    const { records, plane, replica, roster, access } = services;
    const enrolment = createHttpServer(context, services);
    const server = createGrpcServer(context, services, enrolment);
    records.mirror.start();
    access.start();
    await context.operations.start(records);
    const ports = await listen({ context, replica, plane, server, enrolment });
    observer.attach(replica, roster);
    telemetry.log.info(EVENT.serviceStarted, { ...ports, store: context.store.name });
    return {
      ...ports,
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

async function openContext({
  settings,
  telemetry,
  closers,
  sharedStore,
}: Pick<Context, 'settings' | 'telemetry' | 'closers'> & {
  readonly sharedStore: RecordStore | undefined;
}): Promise<Context> {
  const hooks = auditHooks(telemetry);
  const auditHealth = new AuditHealth(settings.audit.file, hooks.onAlarm);
  closers.push(() => auditHealth.close());
  const audit = await openAuditLog(settings, { ...hooks, onAlarm: auditHealth.onAlarm });
  closers.push(() => audit.close());
  const store = sharedStore ?? (await openStore(settings));
  if (sharedStore === undefined) closers.push(() => store.close());
  const operations = new Operations({ settings, telemetry, audit, auditHealth, store });
  closers.push(() => operations.close());
  return { settings, telemetry, audit, store, operations, closers };
}

async function openServices({
  context,
  observer,
  overrides,
}: {
  readonly context: Context;
  readonly observer: Observer;
  readonly overrides: RegistryOverrides;
}): Promise<Services> {
  const { settings, telemetry, audit, store, closers } = context;
  const { domain } = settings;
  const records = openAuthorityStore(store, (detail) => telemetry.log.info(EVENT.watchRestarted, { detail }));
  closers.push(() => records.close());
  const external = openExternalCa(settings, telemetry);
  closers.push(() => external?.tls.close());
  // With an external CA the built-in one issues nothing; its key only seeds derived secrets.
  const plane = await openPlane(settings, store, records, audit, telemetry);
  closers.push(() => plane.close());
  const { keyring } = plane;
  const { tls, issuer } = external ?? { tls: plane.tls, issuer: () => keyring.issuer };
  const signer = new StatementSigner({ issuer });
  const attestor = new Attestor(signer, settings.authority.certificateTtlMs, (detail) =>
    telemetry.log.error(EVENT.statementFailed, { detail }),
  );
  const replica = startReplica(buildCoreConfig(settings, store, overrides.core), store, attestor, observer);
  closers.push(() => replica.stop(), attestAnew(attestor, replica, tls));
  const access = openAccess({ settings, records, audit, telemetry, passwordCost: overrides.passwordCost });
  closers.push(() => access.close());
  const revoked = new Revoked(records.mirror, domain);
  const verifier = new StatementVerifier({ domain, trust: () => tls.current().ca });
  const browserKeys = new BrowserKeys({ keyring, domain, page: settings.root ?? '' });
  const ssh = new SshCertificates({ keyring, policy: access.inForce, audit });
  const logins = openLogins({ settings, plane, access, audit, browserKeys, signer });
  const roster = new Roster(records);
  return { records, plane, tls, signer, verifier, replica, roster, access, revoked, browserKeys, ssh, logins };
}

function createHttpServer(context: Context, services: Services): Enrolment {
  const { settings, telemetry, closers } = context;
  const { plane, ssh, logins, replica, access, revoked, verifier } = services;
  const { domain } = settings;
  const routes = loginRoutes({
    logins,
    publications: access.publications,
    ssh,
    domain,
    trust: () => plane.keyring.issuer.ca,
    verifier,
    refusal: (identity, issuedAtMs) => revoked.refusalOf(identity, issuedAtMs),
  });
  const certificates = startAcme(context, services);
  closers.push(() => certificates?.close());
  const enrolment = openEnrolment({
    domain,
    port: parseHostPort(settings.listen)?.port ?? 0,
    plane,
    routes,
    challengeFor: async (name) => certificates?.challengeFor(name),
    replica,
    telemetry,
  });
  closers.push(() => enrolment.listener.close());
  return enrolment;
}

function createGrpcServer(context: Context, services: Services, enrolment: Enrolment): GrpcServer {
  const { settings, telemetry, audit, operations, closers } = context;
  const { records, plane, tls, verifier, replica, roster, access, revoked, browserKeys, logins } = services;
  const { domain, root = '', authority } = settings;
  const hub = new SecurityHub({ mirror: records.mirror, policy: () => encodePolicy(access), browserKeys });
  access.inForce.onChange(() => hub.refresh());
  plane.onChange(() => hub.refresh());
  const guard = new Guard({
    domain,
    audit,
    isAdmin: (user) => user.startsWith(ADMIN_PREFIX) || access.inForce.isAdmin(user),
    refusal: (identity, peer) => revoked.refusal(identity, peer),
  });
  const longestTtlMs = Math.max(authority.certificateTtlMs, authority.userTtlMs);
  const methods = adminMethods({ guard, access, plane, domain, root, audit, longestTtlMs });
  const server = new GrpcServer({
    tls,
    services: restrictMethods(settings, [
      sessionHandler({ replica, guard, hub, enrolPort: () => plane.enrolPort, tracing: telemetry.tracing }),
      ...permissionMethods(createGrantIssuer(context, services), guard),
      ...rosterMethods(settings.id, roster, records, guard, () => operations.problems()),
      auditMethod(settings.id, settings.audit.file, guard),
      ...enrolmentMethods(enrolment.desk, guard),
      ...sshGatewayMethods({ guard, keyring: plane.keyring, inForce: access.inForce, logins, root }),
      administerMethod({ domain, guard, verifier, methods }),
      ...methods,
      backupMethod(guard, audit, operations.take),
    ]),
    maxMessageBytes: MAX_MESSAGE_BYTES,
    queueLimitBytes: QUEUE_LIMIT_BYTES,
    onError: (fault) => logFault(telemetry, fault),
  });
  closers.push(() => server.close(0));
  revoked.attach(server);
  return server;
}

/** Opens the enrolment, operations and gRPC listeners, and returns the ports that they are bound to. */
async function listen({
  context,
  replica,
  plane,
  server,
  enrolment,
}: {
  readonly context: Context;
  readonly replica: RegistryRunner;
  readonly plane: AuthorityPlane;
  readonly server: GrpcServer;
  readonly enrolment: Enrolment;
}): Promise<Pick<RunningRegistry, 'port' | 'opsPort' | 'enrolPort'>> {
  const { settings, telemetry, operations, closers } = context;
  const usesBuiltInCa = settings.tls === undefined;
  const enrolPort = usesBuiltInCa ? await enrolment.listener.listen(settings.enrol.listen) : 0;
  if (usesBuiltInCa) await plane.start(enrolPort);
  const ready = (): readonly string[] => (replica.status().ready ? [] : [replica.status().why]);
  server.reportReadiness(() => ready().length === 0);
  const ops = await serveOps({
    listen: settings.ops.listen,
    ready,
    writeProblems: () => operations.writeProblems().map(({ detail }) => detail),
    metrics: () => telemetry.metrics.render(),
  });
  closers.push(() => ops.close());
  return { port: await server.listen(settings.listen), opsPort: ops.port, enrolPort };
}

function startAcme(
  { settings, telemetry: { log } }: Context,
  { plane, replica, access }: Services,
): PageCertificates | undefined {
  const { acme } = settings;
  if (acme === undefined) return undefined;
  const certificates = new PageCertificates({
    ...acme,
    names: pageNamesOf(settings),
    apps: () => [
      ...(access.inForce.rules.policy.apps?.keys() ?? []),
      ...[...access.inForce.rules.published.keys()].filter((at) => parsePort(at) === undefined).toReversed(),
    ],
    store: plane.store,
    isServed: () => replica.status().sessions.length > 0,
    onNews: ({ kind, ...fields }) => {
      if (kind === 'renewed') log.info(EVENT.pageCertificateRenewed, fields);
      else log.error(EVENT.pageCertificateFailed, { ...fields, remedy: ACME_FAILURE_REMEDY });
    },
  });
  certificates.start();
  return certificates;
}

function createGrantIssuer({ telemetry }: Context, services: Services): Permission {
  const { signer, verifier, revoked, access, browserKeys, ssh, records } = services;
  const policy = access.inForce;
  return new Permission({
    signer,
    verifier,
    refusal: (identity, issuedAtMs) => revoked.refusalOf(identity, issuedAtMs),
    leafPolicies: new LeafPolicies({ signer, policy, mirror: records.mirror }),
    browserKeys,
    ssh,
    published: (at) => access.publications.at(at),
    ready: (waitMs) => policy.becomesKnown(waitMs),
    onProblem: (detail) => telemetry.log.error(EVENT.statementFailed, { detail }),
  });
}

/**
 * Encodes the active policy for root proxies. It is sent as canonical JSON, which is also valid YAML. Until a policy
 * has been set the text is empty, which denies everything.
 */
function encodePolicy({ inForce }: Access): PolicyPart {
  const { version, canonical, groups, published } = inForce.rules;
  return {
    policyVersion: BigInt(version),
    policy: version === 0 ? '' : canonical,
    groups: [...groups].sort(([a], [b]) => (a < b ? -1 : 1)).map(([user, own]) => ({ user, groups: [...own] })),
    published: [...published.values()].map(({ at, user, leaf, node, port }) => ({
      at,
      target: { leaf, node, port },
      user,
    })),
  };
}

function buildCoreConfig(
  { id, leaseTtlMs, heartbeatIntervalMs }: RegistrySettings,
  { name }: RecordStore,
  core: Partial<RegistryConfig> | undefined,
): Omit<RegistryConfig, 'boot'> {
  return {
    ...DEFAULT_REGISTRY_CONFIG,
    registry: id,
    storeName: name,
    leaseTtlMs,
    heartbeatIntervalMs,
    sessionTimeoutMs: 3 * heartbeatIntervalMs,
    ...core,
  };
}

function logFault(telemetry: Telemetry, fault: ServerFault): void {
  const detail = messageOf(fault.cause);
  if (fault.kind === 'handler') telemetry.log.error(EVENT.internalError, { where: fault.where, error: fault.cause });
  else telemetry.log.warn(EVENT.handshakeFailed, { where: fault.where, detail });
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
  });
}

async function openAuditLog({ id, audit }: RegistrySettings, hooks: ReturnType<typeof auditHooks>): Promise<AuditLog> {
  try {
    return await openAudit({ file: audit.file, service: 'registry', instance: id, ...hooks });
  } catch (error) {
    throw new OperatingError(`audit.file: ${messageOf(error)}`, { cause: error });
  }
}
