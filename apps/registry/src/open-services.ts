/** Creates the services of the registry's areas in their order, and connects them. */
import { createHash } from 'node:crypto';
import { formatCaPin } from '@xylem/api';
import { parsePort } from '@xylem/base';
import { DEFAULT_REGISTRY_CONFIG } from '@xylem/discovery';
import type { RegistryConfig } from '@xylem/discovery';
import { parseHostPort } from '@xylem/net';
import { POLICY_KEY } from '@xylem/pki';
import type { TlsSource } from '@xylem/pki';
import { StatementSigner, StatementVerifier } from '@xylem/pki/statements';
import { EVENT } from '@xylem/service';
import type { RecordStore } from '@xylem/store';
import { findSharedAppHost, isWildcard } from '@xylem/policy';
import { AccessReports } from './access/reports/reports.ts';
import { getOriginalId } from './store/records/access-request-record.ts';
import type { ListAgents } from './access/requests/request-coverage.ts';
import { listRuleNames } from './access/requests/request-view.ts';
import { openUsersAndPolicy } from './open-users-and-policy.ts';
import type { UsersAndPolicy } from './open-users-and-policy.ts';
import type { RegistryServices } from './api/services.ts';
import { HOLD_KEY } from './backup/original.ts';
import { OwnLog } from './backup/own-log.ts';
import { interleaveByUser } from './certificates/web/acme/order-quotas.ts';
import { AcmeRenewer } from './certificates/web/acme/renewer.ts';
import { SUPPLIED_CERTIFICATES_PREFIX, SuppliedCertificates } from './certificates/web/supplied.ts';
import { encodeAcmeStatus, observeAcme } from './certificates/web/acme/status.ts';
import { BrowserKeys } from './certificates/ca/browser-keys.ts';
import { watchRootExpiry } from './certificates/ca/expired-root.ts';
import { openExternalCa } from './certificates/ca/external-ca.ts';
import { IdentityStore } from './certificates/identities/identities.ts';
import { openCaService } from './certificates/ca/open-ca.ts';
import { RegistryRevocationChecker } from './certificates/identities/revocation-checker.ts';
import { CaRotation } from './certificates/ca/rotation.ts';
import { SelfSignedCertificates } from './certificates/web/self-signed.ts';
import { getServerNameSettings } from './access/policy/server-names.ts';
import { SshSecrets } from './certificates/ca/ssh-secrets.ts';
import { getWebUiHostNames } from './config.ts';
import type { RegistrySettings } from './config.ts';
import { JoinTokenStore } from './machines/joining/join-tokens.ts';
import { openFleet } from './machines/fleet/open-fleet.ts';
import { findAppAccessEnd } from './access/grants/app-access-end.ts';
import { GrantIssuer } from './access/grants/grant-issuer.ts';
import { LeafPolicySigner } from './access/grants/leaf-policies.ts';
import { UserStandings } from './access/grants/user-standings.ts';
import { LabelStore } from './machines/labels/label-store.ts';
import { DeviceLoginService } from './accounts/login/device-logins.ts';
import { openLogins } from './accounts/login/logins.ts';
import { WorkloadLoginService } from './accounts/login/workload-logins.ts';
import { RootProxyApiCalls } from './cluster/live-state-calls.ts';
import { MembershipSigner, announceAddresses, startReattesting } from './cluster/membership/membership-signer.ts';
import { ChangeConfirmations } from './cluster/updates/confirmations.ts';
import { RegistryInventory, describeKnownAgent, listSshServers } from './machines/inventory/inventory.ts';
import { scanOfferedNodes } from './machines/inventory/inventory-listing.ts';
import type { ReplicaObserver } from './cluster/membership/observer.ts';
import { StoredMeshChanges } from './cluster/membership/stored-mesh-changes.ts';
import { PublicAddresses } from './cluster/addresses/public-addresses.ts';
import { startReplica } from './cluster/membership/replica.ts';
import { RollbackDetector } from './cluster/health/rollback-detector.ts';
import { RollbackResolver } from './cluster/health/rollback-resolver.ts';
import { ServiceRoster } from './cluster/membership/roster.ts';
import { SecurityBroadcaster } from './cluster/updates/security-broadcaster.ts';
import type { SecurityPolicyFields } from './cluster/updates/security-broadcaster.ts';
import { Http2SettingStore } from './access/apps/http2-setting.ts';
import { AppPinStore } from './access/apps/app-pins.ts';
import { decodePolicyRecord } from './store/records/policy-record.ts';
import { findSignInLimitMs } from './access/policy/sign-in-limits.ts';
import { ResourceReconciler } from './resources/reconciler.ts';
import { openRegistryStore } from './store/registry-store.ts';
import { CallerChecker } from './accounts/users/callers.ts';
import type { PasswordCost } from './accounts/users/passwords.ts';
import { encodePublications } from './access/publications/wire.ts';
import { AppService } from './access/apps/app-service.ts';
import { buildAppClaims } from './access/grants/app-claims.ts';
import type { ActivePolicy } from './access/policy/active-policy.ts';
import { RunningShares } from './access/shares/running-shares.ts';
import { OpenIdClients, recordMissingIssuers } from './access/openid/clients.ts';
import { OpenIdEndpoints } from './access/openid/endpoints.ts';
import { OpenIdSigningKeys } from './access/openid/signing-keys.ts';
import { OpenIdTokens } from './access/openid/tokens.ts';
import { SiteProxies } from './cluster/site-proxies.ts';

export type Closer = () => Promise<void> | void;

/** Process-wide resources that every component may use. */
export interface Context extends Pick<RegistryServices, 'settings' | 'telemetry' | 'audit' | 'maintenance'> {
  readonly backend: RecordStore;
  /** Cleanup functions, which run in reverse order of registration. */
  readonly closers: Closer[];
}

/** Settings that have no configuration key, for tests. */
export interface ServiceOverrides {
  readonly core?: Partial<RegistryConfig>;
  readonly passwordCost?: PasswordCost;
}

/** The services, plus the TLS sources that the listeners need. */
export interface OpenedServices {
  readonly services: RegistryServices;
  readonly tls: TlsSource;
  readonly acme: AcmeRenewer | undefined;
  readonly storeInitialPolicy: () => void;
}

/** The services that `openServices` adds to those of `openAreas`. */
type LaterService =
  | 'observer'
  | 'meshChanges'
  | 'attestor'
  | 'apps'
  | 'webCertificate'
  | 'supplied'
  | 'selfSigned'
  | 'addresses'
  | 'resources'
  | 'accessReports'
  | 'openId'
  | 'openIdClients';

type CoreServices = Pick<
  RegistryServices,
  'store' | 'caService' | 'signer' | 'verifier' | 'replica' | 'revoked' | 'callers' | 'inventory' | 'shares'
> &
  Pick<RegistryServices, 'rollbacks' | 'rollbackResolver'> &
  UsersAndPolicy;

export async function openServices(
  given: Context,
  observer: ReplicaObserver,
  overrides: ServiceOverrides,
): Promise<OpenedServices> {
  const { settings, telemetry, backend, closers } = given;
  const store = openRegistryStore(
    backend,
    (detail) => telemetry.log.info(EVENT.watchRestarted, { detail }),
    settings.id,
  );
  closers.push(() => store.close());
  const ownLog = new OwnLog(settings, given.audit, store);
  const { audit } = ownLog;
  const context = { ...given, audit };
  const logged = await ownLog.findRollback(store);
  const external = openExternalCa(settings, telemetry);
  closers.push(() => external?.tls.close());
  // With an external CA the built-in one issues nothing; its key only seeds derived secrets.
  const caService = await openCaService(settings, backend, store, audit, telemetry);
  closers.push(() => caService.close());
  const { keyring } = caService;
  const { tls, issuer } = external ?? { tls: caService.tls, issuer: () => keyring.issuer };
  const signer = new StatementSigner({ issuer });
  const attestor = new MembershipSigner(signer, settings.authority.certificateTtlMs, (detail) =>
    telemetry.log.error(EVENT.statementFailed, { detail }),
  );
  const replica = startReplica(buildCoreConfig(settings, backend, overrides.core), backend, attestor, observer);
  closers.push(() => replica.stop(), startReattesting(attestor, replica, tls));
  await context.maintenance.checkOriginal(store, tls.current().ca);
  const listWithheld = (): readonly string[] => context.maintenance.withheldAddresses;
  const beforeMove = (previous: string): Promise<void> => recordMissingIssuers({ store, audit }, previous);
  const addresses = new PublicAddresses(store, audit, { ...settings, listWithheld, beforeMove });
  closers.push(() => addresses.close());
  closers.push(announceAddresses(attestor, replica, { addresses, mirror: store.mirror, signer, issuer }));
  await addresses.recordRoot();
  const rollbacks = new RollbackDetector({ settings, telemetry, store, keyring, replica, ownLog, logged });
  const rollbackResolver = new RollbackResolver({ ...context, store, ownLog, detector: rollbacks });
  closers.push(() => rollbackResolver.close());
  const hasExternalCa = external !== undefined;
  const access = await openAccess(context, { store, rollbacks }, hasExternalCa, overrides);
  const verifier = new StatementVerifier({ domain: settings.domain, trust: () => tls.current().ca });
  const core = { store, caService, signer, verifier, replica, rollbacks, rollbackResolver, ...access.services };
  const areas = await openAreas(context, core);
  if (!hasExternalCa) closers.push(watchRootExpiry(settings, telemetry, keyring, areas.rotation));
  const supplied = new SuppliedCertificates(store, () => areas.roster.list({ sinceMs: Date.now() }));
  const openId = openOpenIdProvider(areas, tls);
  const acme = startAcme(context, core, supplied, openId.openIdClients);
  const resources = openResources(context, core);
  const accessReports = openAccessReports(context, store, hasExternalCa);
  return {
    services: {
      ...areas,
      ...openId,
      observer,
      meshChanges: new StoredMeshChanges(observer.history, store, replica),
      attestor,
      addresses,
      resources,
      accessReports,
      selfSigned: await openSelfSigned(context, core, addresses),
      apps: new AppService({ ...core, ...openId, settings: context.settings, acme, supplied }),
      supplied,
      webCertificate: () => acme && encodeAcmeStatus(acme),
    },
    tls,
    acme,
    storeInitialPolicy: access.start,
  };
}

/** Creates the services that know the users, the policy and the machines, and that check callers. */
async function openAccess(
  context: Context,
  { store, rollbacks }: Pick<CoreServices, 'store' | 'rollbacks'>,
  hasExternalCa: boolean,
  { passwordCost }: ServiceOverrides,
): Promise<{
  services: UsersAndPolicy & Pick<CoreServices, 'revoked' | 'callers' | 'inventory' | 'shares'>;
  start: () => void;
}> {
  const [{ settings, audit, closers }, { mirror }] = [context, store];
  const inventory = new RegistryInventory(store);
  const listAgents: ListAgents = (isWanted) => scanOfferedNodes(mirror, isWanted);
  const findHold = () => rollbacks.hold;
  const access = openUsersAndPolicy({ ...context, records: store, listAgents, findHold, passwordCost });
  closers.push(() => access.close());
  await access.check();
  const revoked = new RegistryRevocationChecker({ mirror, domain: settings.domain, registry: settings.id, audit });
  const { directory, activePolicy } = access.services;
  const callers = new CallerChecker({ mirror, revoked, directory, hasExternalCa, findHold });
  const shares = new RunningShares({ store, audit, registry: settings.id, activePolicy, callers });
  closers.push(() => shares.close());
  return { services: { ...access.services, revoked, callers, inventory, shares }, start: access.start };
}

function openAccessReports(
  { settings, telemetry, closers }: Context,
  store: CoreServices['store'],
  hasExternalCa: boolean,
): AccessReports {
  const reports = new AccessReports({
    store,
    history: settings.accessHistory,
    hasExternalCa,
    onProblem: (detail) => telemetry.log.warn(EVENT.accessHistoryFailed, { detail }),
  });
  closers.push(() => reports.close());
  return reports;
}

function openOpenIdProvider(
  services: Omit<RegistryServices, LaterService>,
  tls: TlsSource,
): Pick<RegistryServices, 'openId' | 'openIdClients'> {
  const { store, sshSecrets, logins } = services;
  const clients = new OpenIdClients(services);
  const own = { clients, keys: new OpenIdSigningKeys(store, sshSecrets), tokens: new OpenIdTokens(store) };
  const trust = (): string => tls.current().ca;
  return {
    openIdClients: clients,
    openId: new OpenIdEndpoints({ ...services, ...own, trust, mfaSessions: logins.mfa.sessions }),
  };
}

function openResources(
  { settings, telemetry, audit, closers }: Context,
  { store, passwords, activePolicy }: CoreServices,
): ResourceReconciler {
  const resources = new ResourceReconciler({
    store,
    audit,
    passwords,
    activePolicy,
    root: settings.root ?? '',
    ...getServerNameSettings(settings),
    userTtlMs: settings.authority.userTtlMs,
    hasExternalCa: settings.tls !== undefined,
    onProblem: (detail) => telemetry.log.warn(EVENT.applyProblem, { detail }),
  });
  closers.push(() => resources.close());
  return resources;
}

async function openAreas(context: Context, core: CoreServices): Promise<Omit<RegistryServices, LaterService>> {
  const { settings, telemetry, audit, maintenance, closers } = context;
  const { store, caService, signer, verifier, activePolicy, directory, publications, callers, shares } = core;
  const { domain, root = '', authority } = settings;
  const [{ keyring }, { mirror }] = [caService, store];
  const shared = { ...core, settings, domain, root, telemetry, audit, maintenance, now: () => Date.now() };
  const browserKeys = new BrowserKeys({ keyring, domain, page: root });
  const standings = new UserStandings({ mirror, activePolicy, directory, callers });
  const logins = openLogins({ ...shared, browserKeys });
  await logins.oidc?.checkCredential();
  const identities = new IdentityStore({
    ...shared,
    longestTtlMs: Math.max(authority.certificateTtlMs, authority.userTtlMs),
  });
  const joinTokens = new JoinTokenStore(shared);
  const fleet = openFleet({ ...shared, identities, joinTokens });
  closers.push(() => fleet.close());
  const appPins = new AppPinStore(shared);
  const { userTtlMs } = authority;
  const grants = new GrantIssuer({
    signer,
    verifier,
    refusal: (identity, issuedAtMs) => callers.refusal(identity, issuedAtMs),
    findUserState: (user) => directory.get(user).state,
    leafPolicies: new LeafPolicySigner({ signer, policy: activePolicy, shares, mirror, userTtlMs }),
    signAssertion: (user, app, lifetimeMs) => {
      const { state, record } = directory.get(user);
      return browserKeys.assertion(
        user,
        app,
        lifetimeMs,
        buildAppClaims(activePolicy.rules.policy, app, state?.id, record, activePolicy.users, Date.now()),
      );
    },
    published: (at) => publications.at(at) ?? shares.findOpened(at),
    findApp: (host) => activePolicy.rules.policy.apps?.get(host),
    findAppAccessEnd: (user, host) => findAppAccessEnd(activePolicy, user, host),
    findSignInLimitMs: (host, expiresAtMs) =>
      findSignInLimitMs(mirror.decode(POLICY_KEY, decodePolicyRecord)?.signInLimits, host, expiresAtMs),
    loginStore: logins.loginStore,
    mfaSessions: logins.mfa.sessions,
    ready: (waitMs) => activePolicy.waitUntilLoaded(waitMs),
    onProblem: (detail) => telemetry.log.error(EVENT.statementFailed, { detail }),
  });
  const listLogins = () => logins.loginStore.all();
  const own = { standings, logins, fleet, identities, appPins, grants, http2: new Http2SettingStore(shared) };
  const updates = openUpdates(context, core, own, browserKeys);
  const isRetired = (identity: string): boolean => updates.roster.isRetired(identity);
  return {
    ...shared,
    ...own,
    ...updates,
    pin: () => formatCaPin(keyring.rootPem),
    rotation: new CaRotation({ ...shared, identities, describeAgent: describeKnownAgent, listLogins, isRetired }),
    listSshServers: () => listSshServers(mirror),
    joinTokens,
    sshSecrets: new SshSecrets(store),
    apiCalls: new RootProxyApiCalls(),
    siteProxies: new SiteProxies(store.mirror),
    labels: new LabelStore(store, audit),
    deviceLogins: new DeviceLoginService({
      ...shared,
      logins,
      refusal: (identity, issuedAtMs) => callers.finalRefusal(identity, issuedAtMs),
    }),
    workloadLogins: new WorkloadLoginService({ ...shared, userTtlMs }),
  };
}

type AppStores = Pick<RegistryServices, 'appPins' | 'http2'>;

/** Creates the services that send changes to root proxies and collect their confirmations. */
function openUpdates(
  { settings, telemetry, audit, closers }: Context,
  { store, caService, replica, activePolicy, shares, callers, rollbacks }: CoreServices,
  apps: AppStores,
  browserKeys: BrowserKeys,
): Pick<RegistryServices, 'broadcaster' | 'confirmations' | 'roster'> {
  const broadcaster = new SecurityBroadcaster({
    mirror: store.mirror,
    policy: () => ({
      ...encodePolicy(activePolicy, apps),
      shares: shares.encoded,
      isOnHold: store.mirror.get(HOLD_KEY) !== undefined || undefined,
    }),
    groups: () => activePolicy.rules.groups,
    labels: () => activePolicy.rules.policy.siteLabels,
    isDeactivated: (identity) => callers.isDeactivated(identity),
    browserKeys,
    flushPolicy: () => [activePolicy.flush(), shares.flush()].includes(true),
    signCheckpoint: () => rollbacks.signCheckpoint(),
    findHold: () => rollbacks.hold,
  });
  rollbacks.onChange(() => queueMicrotask(() => activePolicy.refresh()));
  activePolicy.onChange(() => broadcaster.refresh());
  shares.onChange(() => broadcaster.refresh());
  caService.onChange(() => broadcaster.refresh());
  const flush = (): bigint => broadcaster.flush();
  const confirmations = new ChangeConfirmations({ store, replica, metrics: telemetry.metrics, flush });
  const roster = new ServiceRoster({ settings, store, audit, replica, confirmations });
  closers.push(
    () => confirmations.close(),
    () => roster.close(),
  );
  return { broadcaster, confirmations, roster };
}

/** Returns the host names of the policy's apps, followed by the published ones whose TLS ends at a root proxy. */
function listAppHosts({ rules, servedPublications }: ActivePolicy): readonly string[] {
  return [
    ...(rules.policy.apps?.keys() ?? []),
    ...interleaveByUser(
      servedPublications
        .filter(({ at, passthrough }) => (parsePort(at) ?? findSharedAppHost(at) ?? passthrough) === undefined)
        .toReversed(),
    ),
  ];
}

async function openSelfSigned(
  { settings, telemetry, closers }: Context,
  { store, activePolicy }: CoreServices,
  addresses: PublicAddresses,
): Promise<SelfSignedCertificates> {
  // With an external CA, browsers may already trust the root proxies' own certificates.
  const isUsed = settings.tls === undefined && settings.root !== undefined;
  const listAnnounced = (): string[] => addresses.mirrored.current.map((each) => parseHostPort(each)?.host ?? '');
  const listShareNames = (): string[] => (activePolicy.rules.policy.sharing ?? []).map(({ domain }) => `*.${domain}`);
  const certificates = new SelfSignedCertificates({
    store,
    domain: settings.domain,
    names: () => (isUsed ? [...getWebUiHostNames(settings), ...listAnnounced()] : []),
    // No certificate is ever ordered for a share.
    apps: () =>
      isUsed ? [...listShareNames(), ...(settings.acme === undefined ? listAppHosts(activePolicy) : [])] : [],
    onProblem: (detail) => telemetry.log.warn(EVENT.pageCertificateFailed, { detail }),
  });
  closers.push(
    () => certificates.close(),
    activePolicy.onChange(() => void certificates.reconcile()),
  );
  await certificates.reconcile();
  return certificates;
}

function startAcme(
  { settings, telemetry: { log, metrics }, closers }: Context,
  { caService, replica, activePolicy, publications }: CoreServices,
  supplied: SuppliedCertificates,
  openIdClients: OpenIdClients,
): AcmeRenewer | undefined {
  const { acme } = settings;
  if (acme === undefined) return undefined;
  const certificates = new AcmeRenewer({
    ...acme,
    supplied,
    names: getWebUiHostNames(settings),
    earlierNames: () => openIdClients.listIssuerHosts(),
    // A certificate for a wildcard needs a DNS challenge.
    apps: () => listAppHosts(activePolicy).filter((host) => !isWildcard(host)),
    publishers: () =>
      new Map(
        activePolicy.servedPublications.flatMap(({ at, user }) =>
          activePolicy.rules.policy.apps?.has(at) ? [] : [[at, user]],
        ),
      ),
    excludedNames: () => activePolicy.servedPublications.flatMap(({ at, passthrough }) => (passthrough ? at : [])),
    store: caService.store,
    hasRootProxy: () => replica.status().sessions.length > 0,
    onHintProblem: (detail) => log.warn(EVENT.pageCertificateHintFailed, { detail }),
    onEvent: ({ kind, ...fields }) => {
      if (kind === 'renewed') log.info(EVENT.pageCertificateRenewed, fields);
      else log.error(EVENT.pageCertificateFailed, fields);
    },
  });
  closers.push(
    () => certificates.close(),
    activePolicy.onChange(() => certificates.checkNames()),
    caService.store.mirror.onKeysChanged((keys) => {
      if (keys?.some((key) => key.startsWith(SUPPLIED_CERTIFICATES_PREFIX)) !== false) certificates.checkNames();
    }),
  );
  publications.certificates = certificates;
  observeAcme(metrics, certificates);
  certificates.start();
  return certificates;
}

/** Encodes the active policy for root proxies. */
function encodePolicy(activePolicy: ActivePolicy, { appPins, http2 }: AppStores): Omit<SecurityPolicyFields, 'shares'> {
  const { version, distributed, userLogins, appsWithOptions } = activePolicy.rules;
  return {
    policyVersion: BigInt(version),
    isRolledBack: activePolicy.isHeld || undefined,
    rules: distributed,
    userLoginsDigest: createHash('sha256')
      .update(JSON.stringify([...userLogins]))
      .digest('base64'),
    appsWithOptions,
    appPins: appPins.list(),
    http2: http2.current,
    pendingRequests: activePolicy.pendingRequests.map((record) => ({
      user: record.user,
      rules: listRuleNames(record),
    })),
    approvedRequests: activePolicy.requests
      .filter(({ status }) => status === 'approved')
      .map((record) => ({
        id: record.id,
        rule: listRuleNames(record).join(','),
        reason: record.reason,
        approvedBy: record.decidedBy ?? '',
        originalId: getOriginalId(record),
      })),
    ...encodePublications(activePolicy.servedPublications),
  };
}

function buildCoreConfig(
  { id, leaseTtlMs, heartbeatIntervalMs, tunnelsPerAgent }: RegistrySettings,
  { name }: RecordStore,
  core: Partial<RegistryConfig> | undefined,
): Omit<RegistryConfig, 'boot'> {
  return {
    ...DEFAULT_REGISTRY_CONFIG,
    registry: id,
    storeName: name,
    leaseTtlMs,
    heartbeatIntervalMs,
    tunnelsPerAgent,
    sessionTimeoutMs: 3 * heartbeatIntervalMs,
    ...core,
  };
}
