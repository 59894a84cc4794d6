import { messageOf, parsePort } from '@xylem/base';
import type { AuditLog } from '@xylem/trust/audit';
import type { TlsSource } from '@xylem/trust/pki';
import { GrpcServer } from '@xylem/grpc';
import type { MethodBinding, ServerFault } from '@xylem/grpc';
import { StatementSigner, StatementVerifier } from '@xylem/trust/tokens';
import { DEFAULT_REGISTRY_CONFIG } from '@xylem/control';
import type { RegistryConfig, RegistryRunner } from '@xylem/control';
import { parseHostPort } from '@xylem/net';
import type { RecordStore } from '@xylem/store';
import { EVENT } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { Attestor, attestAnew } from './attestor.ts';
import { Guard } from './authorise.ts';
import { openPlane } from './authority/open.ts';
import { ADMIN_PREFIX } from './authority/own-identity.ts';
import type { AuthorityPlane } from './authority/plane.ts';
import type { Mirror } from './authority/mirror.ts';
import { openAuthorityStore } from './authority/store.ts';
import type { AuthorityStore } from './authority/store.ts';
import { PageCertificates } from './acme/page-certificate.ts';
import { backupMethod } from './backup/handler.ts';
import { BrowserKeys } from './browsers/browser-keys.ts';
import { openAccess } from './access/open.ts';
import type { Access } from './access/open.ts';
import type { PasswordCost } from './access/passwords.ts';
import { pageNamesOf } from './config.ts';
import type { RegistrySettings } from './config.ts';
import { openEnrolment } from './enrolment/open.ts';
import type { Enrolment, EnrolmentOptions } from './enrolment/open.ts';
import { openExternalCa } from './external-ca.ts';
import { adminMethods } from './handlers/admin/table.ts';
import type { AdminParts } from './handlers/admin/table.ts';
import { administerMethod } from './handlers/administer.ts';
import {
  auditMethod,
  permissionMethods,
  rosterMethods,
  enrolmentMethods,
  sshGatewayMethods,
} from './handlers/proxies.ts';
import { restrictMethods } from './handlers/restrictions.ts';
import { sessionHandler } from './handlers/session.ts';
import type { Operations } from './health/operations.ts';
import type { Observer } from './observer.ts';
import { LeafPolicies } from './permission/leaf-policies.ts';
import { Permission } from './permission/permission.ts';
import { startReplica } from './replica.ts';
import { loginRoutes } from './login/routes.ts';
import { openLogins } from './login/logins.ts';
import type { Logins } from './login/logins.ts';
import { SshCertificates } from './login/ssh-certificates.ts';
import { SecurityHub } from './security/hub.ts';
import type { PolicyPart } from './security/hub.ts';
import { Roster } from './roster.ts';
import { Revoked } from './security/revoked.ts';

/** What `assemble` needs that `start` has opened already. */
export interface Opened {
  readonly settings: RegistrySettings;
  readonly telemetry: Telemetry;
  readonly observer: Observer;
  readonly audit: AuditLog;
  readonly store: RecordStore;
  readonly operations: Operations;
  readonly core: Partial<RegistryConfig> | undefined;
  readonly passwordCost: PasswordCost | undefined;
  /** What is to be closed, the first first. */
  readonly closers: (() => Promise<void> | void)[];
}

/** The parts of one replica, put together and not yet listening. */
export interface Parts {
  readonly replica: RegistryRunner;
  readonly server: GrpcServer;
  readonly records: AuthorityStore;
  readonly roster: Roster;
  readonly plane: AuthorityPlane;
  readonly enrolment: Enrolment;
}

/** A view of 100,000 claims fits, the most there may be; root proxies read as much. */
const MAX_MESSAGE_BYTES = 16 * 1024 * 1024;
const PAGE_CERTIFICATE_REMEDY =
  'port 443 of each name must lead to the root proxies, from the whole internet; the next try is in 15 minutes';
const QUEUE_LIMIT_BYTES = 20 * 1024 * 1024;

export async function assemble(opened: Opened): Promise<Parts> {
  const { settings, telemetry, audit, store, closers } = opened;
  const { domain } = settings;
  const onLost = (detail: string): void => telemetry.log.info(EVENT.watchRestarted, { detail });
  const records = openAuthorityStore(store, onLost);
  closers.unshift(() => records.close());
  const external = openExternalCa(settings, telemetry);
  closers.unshift(() => external?.tls.close());
  // With an external CA the built-in one issues nothing; its key only seeds derived secrets.
  const plane = await openPlane(settings, store, records, audit, telemetry);
  closers.unshift(() => plane.close());
  const { keyring } = plane;
  const { tls, issuer } = external ?? { tls: plane.tls, issuer: () => keyring.issuer };
  const signer = new StatementSigner({ issuer });
  const replica = openReplica(opened, tls, signer);
  const access = openAccess({ settings, records, audit, telemetry, passwordCost: opened.passwordCost });
  closers.unshift(() => access.close());
  const revoked = new Revoked(records.mirror, domain);
  const verifier = new StatementVerifier({ domain, trust: () => tls.current().ca });
  const browserKeys = new BrowserKeys({ keyring, domain, page: settings.root ?? '' });
  const { mirror } = records;
  const hub = new SecurityHub({ mirror, policy: () => policyPart(access), browserKeys });
  access.inForce.onChange(() => hub.refresh());
  plane.onChange(() => hub.refresh());
  const isAdmin = (user: string): boolean => user.startsWith(ADMIN_PREFIX) || access.inForce.isAdmin(user);
  const guard = new Guard({
    domain,
    audit,
    isAdmin,
    refusal: (identity, peer) => revoked.refusal(identity, peer),
  });
  const ssh = new SshCertificates({ keyring, policy: access.inForce, audit });
  const logins = openLogins({ settings, plane, access, audit, browserKeys, signer });
  const enrolment = serveEnrolment(opened, { plane, ssh, logins, replica, access, revoked, verifier });
  closers.unshift(() => enrolment.listener.close());
  const roster = new Roster(records);
  const methods = administration(opened, { guard, access, plane });
  const server = new GrpcServer({
    tls,
    services: restrictMethods(settings, [
      sessionHandler({ replica, guard, hub, enrolPort: () => plane.enrolPort, tracing: telemetry.tracing }),
      ...permissionMethods(
        openPermission(opened, { signer, verifier, revoked, access, browserKeys, ssh, mirror }),
        guard,
      ),
      ...rosterMethods(settings.id, roster, records, guard, () => opened.operations.problems()),
      auditMethod(settings.id, settings.audit.file, guard),
      ...enrolmentMethods(enrolment.desk, guard),
      ...sshGatewayMethods({ guard, keyring, inForce: access.inForce, logins, root: settings.root ?? '' }),
      administerMethod({ domain, guard, verifier, methods }),
      ...methods,
      backupMethod(guard, opened.audit, opened.operations.take),
    ]),
    maxMessageBytes: MAX_MESSAGE_BYTES,
    queueLimitBytes: QUEUE_LIMIT_BYTES,
    onError: (fault) => logFault(telemetry, fault),
  });
  closers.unshift(() => server.close(0));
  revoked.attach(server);
  records.mirror.start();
  access.start();
  return { replica, server, records, roster, plane, enrolment };
}

function administration(
  { settings: { domain, root = '', authority }, audit }: Opened,
  parts: Pick<AdminParts, 'guard' | 'access' | 'plane'>,
): readonly MethodBinding[] {
  const longestTtlMs = Math.max(authority.certificateTtlMs, authority.userTtlMs);
  return adminMethods({ ...parts, domain, root, audit, longestTtlMs });
}

function serveEnrolment(
  { settings, telemetry, closers }: Opened,
  parts: {
    readonly plane: AuthorityPlane;
    readonly ssh: SshCertificates;
    readonly logins: Logins;
    readonly replica: RegistryRunner;
    readonly access: Access;
    readonly revoked: Revoked;
    readonly verifier: StatementVerifier;
  },
): Enrolment {
  const { domain } = settings;
  const { plane, ssh, logins, replica, access, revoked, verifier } = parts;
  const routes = loginRoutes({
    logins,
    publications: access.publications,
    ssh,
    domain,
    trust: () => plane.keyring.issuer.ca,
    verifier,
    refusal: (identity, issuedAtMs) => revoked.refusalOf(identity, issuedAtMs),
  });
  const port = parseHostPort(settings.listen)?.port ?? 0;
  const certificates = openPageCertificates(settings, plane.store, parts, telemetry);
  closers.unshift(() => certificates?.close());
  const challengeFor: EnrolmentOptions['challengeFor'] = async (name) => certificates?.challengeFor(name);
  return openEnrolment({ domain, port, plane, routes, challengeFor, replica, telemetry });
}

function openPageCertificates(
  settings: RegistrySettings,
  store: AuthorityStore,
  { replica, access }: { readonly replica: RegistryRunner; readonly access: Access },
  { log }: Telemetry,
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
    store,
    isServed: () => replica.status().sessions.length > 0,
    onNews: ({ kind, ...news }) => {
      if (kind === 'renewed') log.info(EVENT.pageCertificateRenewed, news);
      else log.error(EVENT.pageCertificateFailed, { ...news, remedy: PAGE_CERTIFICATE_REMEDY });
    },
  });
  certificates.start();
  return certificates;
}

/** Canonical JSON is YAML, too; before anybody has set a policy it is empty, which denies everything. */
function policyPart({ inForce }: Access): PolicyPart {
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

function openPermission(
  { telemetry }: Opened,
  parts: {
    readonly signer: StatementSigner;
    readonly verifier: StatementVerifier;
    readonly revoked: Revoked;
    readonly access: Access;
    readonly browserKeys: BrowserKeys;
    readonly ssh: SshCertificates;
    readonly mirror: Mirror;
  },
): Permission {
  const { signer, verifier, revoked, access, browserKeys, ssh, mirror } = parts;
  const { inForce: policy } = access;
  return new Permission({
    signer,
    verifier,
    refusal: (identity, issuedAtMs) => revoked.refusalOf(identity, issuedAtMs),
    leafPolicies: new LeafPolicies({ signer, policy, mirror }),
    browserKeys,
    ssh,
    published: (at) => access.publications.at(at),
    ready: (waitMs) => policy.becomesKnown(waitMs),
    onProblem: (detail) => telemetry.log.error(EVENT.statementFailed, { detail }),
  });
}

function openReplica(
  { settings, telemetry, observer, store, core, closers }: Opened,
  tls: TlsSource,
  signer: StatementSigner,
): RegistryRunner {
  const attestor = new Attestor(signer, settings.authority.certificateTtlMs, (detail) =>
    telemetry.log.error(EVENT.statementFailed, { detail }),
  );
  const replica = startReplica(coreConfig(settings, store, core), store, attestor, observer);
  closers.unshift(() => replica.stop());
  closers.unshift(attestAnew(attestor, replica, tls));
  return replica;
}

function coreConfig(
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
