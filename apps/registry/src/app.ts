/**
 * The registry is the control plane of a Xylem cluster. It runs the CA, stores users and the access policy, handles
 * enrolment and login, and tracks which root proxy holds each leaf cluster's tunnel. Replicas share one store.
 *
 * This file wires the features together. `layers` in package.json gives their order.
 */
import { createHash } from 'node:crypto';
import { errorMessage, parsePort } from '@xylem/base';
import { DEFAULT_REGISTRY_CONFIG } from '@xylem/control';
import type { RegistryConfig, RegistryRunner, RegistryStatus } from '@xylem/control';
import { GrpcServer } from '@xylem/grpc';
import type { MethodBinding, ServerFault } from '@xylem/grpc';
import { parseHostPort } from '@xylem/net';
import { EVENT, OperatingError, auditHooks, openBucketStorage, serveOps, startTelemetry } from '@xylem/service';
import type { RunningService, Telemetry } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import type { RecordStore } from '@xylem/store';
import { openAudit } from '@xylem/audit';
import type { AuditLog, AuditSettings } from '@xylem/audit';
import { BACKDATE_MS } from '@xylem/pki';
import type { TlsSource } from '@xylem/pki';
import { formatCaPin } from '@xylem/api';
import { StatementSigner, StatementVerifier } from '@xylem/pki/statements';
import { CallerChecker } from './users/callers.ts';
import { GrantIssuer } from './grants/grant-issuer.ts';
import { LeafPolicySigner } from './grants/leaf-policies.ts';
import { openAccess } from './access/open-access.ts';
import type { AccessServices } from './access/open-access.ts';
import type { PasswordCost } from './users/passwords.ts';
import { SshCertificateIssuer } from './grants/ssh-certificates.ts';
import { AcmeManager } from './ca/acme/renewal.ts';
import { encodeAcmeStatus, observeAcme } from './ca/acme/status.ts';
import { BrowserKeys } from './ca/browser-keys.ts';
import type { CaService } from './ca/ca-service.ts';
import { openExternalCa } from './ca/external-ca.ts';
import { openCaService } from './ca/open-ca.ts';
import { ADMIN_PREFIX } from './ca/own-identity.ts';
import { RegistryRevocationChecker } from './ca/revocation-checker.ts';
import { getWebUiHostNames } from './config.ts';
import type { RegistrySettings } from './config.ts';
import { openFleet } from './fleet/open-fleet.ts';
import type { FleetServices } from './fleet/open-fleet.ts';
import { adminMethods } from './ca/operations.ts';
import { signUpgradeMethod } from './fleet/upgrade-operations.ts';
import { workloadMethods } from './workloads/operations.ts';
import { administerMethod } from './api/administer.ts';
import { RegistryAuthorizer } from './api/authorizer.ts';
import { backupMethod } from './backup/operations.ts';
import { restrictMethods } from './api/restrictions.ts';
import {
  auditMethod,
  enrolmentMethods,
  grantMethods,
  inventoryMethods,
  sshGatewayMethods,
} from './membership/operations.ts';
import { AppPinStore } from './publish/app-pins.ts';
import { appPinMethod } from './publish/operations.ts';
import { SecurityBroadcaster } from './membership/security-broadcaster.ts';
import type { SecurityPolicyFields } from './membership/security-broadcaster.ts';
import { sessionHandler } from './membership/session-operations.ts';
import { AuditHealth } from './health/audit-health.ts';
import { RegistryMaintenance } from './health/maintenance.ts';
import { accessRequestRoute } from './access-requests/operations.ts';
import { mfaRoute } from './mfa/operations.ts';
import { accountRoutes } from './users/account-operations.ts';
import { RemoteAdminServer } from './server/admin-listener.ts';
import { deviceLoginRoutes } from './login/device-operations.ts';
import { fleetJoinRoute } from './fleet/join-operations.ts';
import { loginRoutes, sealingRoute } from './login/operations.ts';
import { openEnrolment } from './server/open-enrolment.ts';
import type { EnrolmentApi } from './server/open-enrolment.ts';
import { workloadRoutes } from './workloads/login-operations.ts';
import { openLogins } from './login/logins.ts';
import type { LoginService } from './login/logins.ts';
import { MembershipSigner, startReattesting } from './membership/attestor.ts';
import { RegistryInventory } from './membership/inventory.ts';
import { ReplicaObserver } from './membership/observer.ts';
import { startReplica } from './membership/replica.ts';
import { scanClaimsAfterRestore } from './membership/unknown-agents.ts';
import { openStore } from './store/open-store.ts';
import { openRegistryStore } from './store/registry-store.ts';
import type { RegistryStore } from './store/registry-store.ts';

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
  readonly authority: CaService;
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
  readonly operations: RegistryMaintenance;
  /** Cleanup functions, which run in reverse order of registration. */
  readonly closers: Closer[];
}

/** The domain services that the HTTP and gRPC servers expose. */
interface Services {
  readonly records: RegistryStore;
  readonly caService: CaService;
  readonly tls: TlsSource;
  readonly signer: StatementSigner;
  readonly verifier: StatementVerifier;
  readonly replica: RegistryRunner;
  readonly inventory: RegistryInventory;
  readonly access: AccessServices;
  readonly revoked: RegistryRevocationChecker;
  readonly callers: CallerChecker;
  readonly browserKeys: BrowserKeys;
  readonly ssh: SshCertificateIssuer;
  readonly logins: LoginService;
  readonly fleet: FleetServices;
}

const CLOSE_LIMIT_MS = 1_000;
/** Fits a view with the maximum of 100,000 claims. Root proxies use the same limit. */
const MAX_MESSAGE_BYTES = 16 * 1024 * 1024;
const QUEUE_LIMIT_BYTES = 20 * 1024 * 1024;

/** Starts one registry replica. The CA is loaded from the store, so this rejects if the store is down for a minute. */
export async function start(settings: RegistrySettings, overrides: RegistryOverrides = {}): Promise<RunningRegistry> {
  const telemetry = overrides.telemetry ?? (await openTelemetry(settings));
  const observer = new ReplicaObserver(telemetry);
  const closers: Closer[] = [];
  try {
    const context = await openContext({ settings, telemetry, closers, sharedStore: overrides.store });
    const services = await openServices({ context, observer, overrides });
    const { records, caService, replica, inventory, access } = services;
    const acme = startAcme(context, services);
    const enrolment = createHttpServer(context, services, acme);
    const server = createGrpcServer(context, services, enrolment, acme);
    records.mirror.start();
    access.start();
    closers.push(scanClaimsAfterRestore(records));
    await context.operations.start(records);
    const ports = await listen({ context, replica, caService, server, enrolment });
    observer.attach(replica, inventory);
    telemetry.log.info(EVENT.serviceStarted, { ...ports, store: context.store.name });
    return {
      ...ports,
      authority: caService,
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
  const storage = openBucketStorage('registry', settings, telemetry);
  closers.push(() => storage?.close());
  const audit = await openAuditLog(settings, {
    ...hooks,
    onAlarm: auditHealth.onAlarm,
    onOpened: storage?.uploadAudit,
  });
  closers.push(() => audit.close());
  const store = sharedStore ?? (await openStore(settings));
  if (sharedStore === undefined) closers.push(() => store.close());
  const operations = new RegistryMaintenance({ settings, telemetry, audit, auditHealth, storage, store });
  closers.push(() => operations.close());
  return { settings, telemetry, audit, store, operations, closers };
}

async function openServices({
  context,
  observer,
  overrides,
}: {
  readonly context: Context;
  readonly observer: ReplicaObserver;
  readonly overrides: RegistryOverrides;
}): Promise<Services> {
  const { settings, telemetry, audit, store, closers } = context;
  const { domain } = settings;
  const records = openRegistryStore(store, (detail) => telemetry.log.info(EVENT.watchRestarted, { detail }));
  closers.push(() => records.close());
  const external = openExternalCa(settings, telemetry);
  closers.push(() => external?.tls.close());
  // With an external CA the built-in one issues nothing; its key only seeds derived secrets.
  const caService = await openCaService(settings, store, records, audit, telemetry);
  closers.push(() => caService.close());
  const { keyring } = caService;
  const { tls, issuer } = external ?? { tls: caService.tls, issuer: () => keyring.issuer };
  const signer = new StatementSigner({ issuer });
  const attestor = new MembershipSigner(signer, settings.authority.certificateTtlMs, (detail) =>
    telemetry.log.error(EVENT.statementFailed, { detail }),
  );
  const replica = startReplica(buildCoreConfig(settings, store, overrides.core), store, attestor, observer);
  closers.push(() => replica.stop(), startReattesting(attestor, replica, tls));
  const access = openAccess({ settings, records, audit, telemetry, passwordCost: overrides.passwordCost });
  closers.push(() => access.close());
  await access.check();
  const revoked = new RegistryRevocationChecker(records.mirror, domain);
  const { directory } = access;
  const callers = new CallerChecker({
    mirror: records.mirror,
    revoked,
    directory,
    hasExternalCa: external !== undefined,
  });
  const verifier = new StatementVerifier({ domain, trust: () => tls.current().ca });
  const browserKeys = new BrowserKeys({ keyring, domain, page: settings.root ?? '' });
  const ssh = new SshCertificateIssuer({ keyring, policy: access.activePolicy, audit });
  const logins = openLogins({ settings, caService, access, audit, browserKeys, signer });
  await logins.oidc?.checkCredential();
  const inventory = new RegistryInventory(records);
  const fleet = openFleet({ settings, telemetry, audit, caService, activePolicy: access.activePolicy, replica });
  closers.push(() => fleet.close());
  const core = { records, caService, tls, signer, verifier, replica, inventory };
  return { ...core, access, revoked, callers, browserKeys, ssh, logins, fleet };
}

function createHttpServer(context: Context, services: Services, acme: AcmeManager | undefined): EnrolmentApi {
  const { settings, telemetry, audit, closers } = context;
  const { caService, ssh, logins, replica, access, callers, signer, verifier } = services;
  const { domain, root = '', deviceLogin = true } = settings;
  const routeDeps = {
    logins,
    publications: access.publications,
    ssh,
    domain,
    trust: () => caService.keyring.issuer.ca,
    verifier,
    refusal: (identity: string, issuedAtMs: number) => callers.finalRefusal(identity, issuedAtMs),
  };
  const pin = (): string => formatCaPin(caService.keyring.rootPem);
  const routes = [
    ...loginRoutes(routeDeps),
    sealingRoute(routeDeps, access.activePolicy),
    mfaRoute(routeDeps),
    accessRequestRoute({ ...routeDeps, access, listAgents: () => services.inventory.list() }),
    ...accountRoutes({ ...routeDeps, access, root, pin }),
    ...deviceLoginRoutes({ ...routeDeps, root, caService, signer, audit, isEnabled: deviceLogin }),
    ...workloadRoutes({ ...routeDeps, caService, access, signer, audit, userTtlMs: settings.authority.userTtlMs }),
  ];
  const enrolment = openEnrolment({
    domain,
    port: parseHostPort(settings.listen)?.port ?? 0,
    caService,
    routes,
    fleetRoute: fleetJoinRoute(services.fleet.joins, domain),
    challengeFor: async (name) => acme?.challengeFor(name),
    replica,
    telemetry,
  });
  closers.push(() => enrolment.listener.close());
  return enrolment;
}

function createGrpcServer(
  context: Context,
  services: Services,
  enrolment: EnrolmentApi,
  acme: AcmeManager | undefined,
): GrpcServer {
  const { settings, telemetry, audit, operations, closers } = context;
  const { records, caService, tls, verifier, replica, inventory, access, revoked, browserKeys, logins } = services;
  const { domain, root = '', authority } = settings;
  const appPins = new AppPinStore({ store: records, activePolicy: access.activePolicy, audit });
  const broadcaster = new SecurityBroadcaster({
    mirror: records.mirror,
    policy: () => encodePolicy(access, appPins),
    labels: () => access.activePolicy.rules.policy.siteLabels,
    isDeactivated: (identity) => services.callers.isDeactivated(identity),
    browserKeys,
  });
  access.activePolicy.onChange(() => broadcaster.refresh());
  caService.onChange(() => broadcaster.refresh());
  const authorizer = new RegistryAuthorizer({
    domain,
    audit,
    isAdmin: (user) => user.startsWith(ADMIN_PREFIX) || access.activePolicy.isAdmin(user),
    refusal: (identity, { notBeforeMs = 0 }) => services.callers.refusal(identity, notBeforeMs + BACKDATE_MS),
    isDeactivated: (identity) => services.callers.isDeactivated(identity),
  });
  const longestTtlMs = Math.max(authority.certificateTtlMs, authority.userTtlMs);
  const webCertificate = () => acme && encodeAcmeStatus(acme);
  const methods = adminMethods({ ...services, authorizer, webCertificate, domain, root, audit, longestTtlMs });
  // The web UI cannot call these methods through Administer.
  const cliMethods = [
    backupMethod(authorizer, audit, operations.take),
    ...(settings.tls === undefined ? [signUpgradeMethod(authorizer, services.signer, audit)] : []),
    ...(settings.tls === undefined ? workloadMethods({ authorizer, access, caService, root }) : []),
  ];
  serveRemoteAdministration(context, tls, enrolment, [...methods, ...cliMethods]);
  const server = new GrpcServer({
    tls,
    services: restrictMethods(settings, [
      sessionHandler({
        replica,
        authorizer,
        broadcaster,
        enrolPort: () => caService.enrolPort,
        tracing: telemetry.tracing,
      }),
      ...grantMethods(createGrantIssuer(context, services), authorizer),
      ...inventoryMethods(settings.id, inventory, records, authorizer, () => ({
        problems: operations.problems(),
        webCertificate: webCertificate(),
      })),
      appPinMethod(appPins, authorizer),
      auditMethod(settings.id, settings.audit.file, authorizer),
      ...enrolmentMethods(enrolment.handler, authorizer),
      ...sshGatewayMethods({ authorizer, keyring: caService.keyring, activePolicy: access.activePolicy, logins, root }),
      administerMethod({ domain, authorizer, verifier, methods }),
      ...methods,
      ...cliMethods,
    ]),
    maxMessageBytes: MAX_MESSAGE_BYTES,
    queueLimitBytes: QUEUE_LIMIT_BYTES,
    onError: (fault) => logFault(telemetry, fault),
  });
  closers.push(() => server.close(0));
  revoked.attach(server);
  return server;
}

/** Serves the administration methods on the enrolment port too, which users reach through any root proxy. */
function serveRemoteAdministration(
  { settings, telemetry, closers }: Context,
  tls: TlsSource,
  { listener }: EnrolmentApi,
  methods: readonly MethodBinding[],
): void {
  const onFault = (fault: ServerFault): void => logFault(telemetry, fault);
  const server = new RemoteAdminServer({ domain: settings.domain, tls, methods, onFault });
  closers.push(() => server.close());
  listener.serveAdministration(server);
}

/** Opens the enrolment, operations and gRPC listeners, and returns the ports that they are bound to. */
async function listen({
  context,
  replica,
  caService,
  server,
  enrolment,
}: {
  readonly context: Context;
  readonly replica: RegistryRunner;
  readonly caService: CaService;
  readonly server: GrpcServer;
  readonly enrolment: EnrolmentApi;
}): Promise<Pick<RunningRegistry, 'port' | 'opsPort' | 'enrolPort'>> {
  const { settings, telemetry, operations, closers } = context;
  const usesBuiltInCa = settings.tls === undefined;
  const enrolPort = usesBuiltInCa ? await enrolment.listener.listen(settings.enrol.listen) : 0;
  if (usesBuiltInCa) await caService.start(enrolPort);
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
  { settings, telemetry: { log, metrics }, closers }: Context,
  { caService, replica, access }: Services,
): AcmeManager | undefined {
  const { acme } = settings;
  if (acme === undefined) return undefined;
  const certificates = new AcmeManager({
    ...acme,
    names: getWebUiHostNames(settings),
    apps: () => [
      ...(access.activePolicy.rules.policy.apps?.keys() ?? []),
      ...[...access.activePolicy.rules.published.keys()].filter((at) => parsePort(at) === undefined).toReversed(),
    ],
    store: caService.store,
    hasRootProxy: () => replica.status().sessions.length > 0,
    onEvent: ({ kind, ...fields }) => {
      if (kind === 'renewed') log.info(EVENT.pageCertificateRenewed, fields);
      else log.error(EVENT.pageCertificateFailed, fields);
    },
  });
  closers.push(() => certificates.close());
  observeAcme(metrics, certificates);
  certificates.start();
  return certificates;
}

function createGrantIssuer({ telemetry }: Context, services: Services): GrantIssuer {
  const { signer, verifier, callers, access, browserKeys, ssh, records } = services;
  const policy = access.activePolicy;
  return new GrantIssuer({
    signer,
    verifier,
    refusal: (identity, issuedAtMs) => callers.refusal(identity, issuedAtMs),
    findUserState: (user) => access.directory.get(user).state,
    leafPolicies: new LeafPolicySigner({ signer, policy, mirror: records.mirror }),
    browserKeys,
    ssh,
    published: (at) => access.publications.at(at),
    mfaSessions: services.logins.mfa.sessions,
    ready: (waitMs) => policy.waitUntilLoaded(waitMs),
    onProblem: (detail) => telemetry.log.error(EVENT.statementFailed, { detail }),
  });
}

/**
 * Encodes the active policy for root proxies. It is sent as canonical JSON, which is also valid YAML. Until a policy
 * has been set the text is empty, which denies everything.
 */
function encodePolicy({ activePolicy }: AccessServices, appPins: AppPinStore): SecurityPolicyFields {
  const {
    version,
    distributed,
    userLogins,
    canonical,
    temporaryRules,
    labelRules,
    appsWithOptions,
    groups,
    published,
  } = activePolicy.rules;
  return {
    policyVersion: BigInt(version),
    policy: version === 0 ? '' : canonical,
    rules: distributed,
    userLoginsDigest: createHash('sha256')
      .update(JSON.stringify([...userLogins]))
      .digest('base64'),
    temporaryRules,
    labelRules,
    appsWithOptions,
    appPins: appPins.list(),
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
  const detail = errorMessage(fault.cause);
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

async function openAuditLog(
  { id, audit }: RegistrySettings,
  hooks: Omit<AuditSettings, 'file' | 'service' | 'instance'>,
): Promise<AuditLog> {
  try {
    return await openAudit({ file: audit.file, service: 'registry', instance: id, ...hooks });
  } catch (error) {
    throw new OperatingError(`audit.file: ${errorMessage(error)}`, { cause: error });
  }
}
