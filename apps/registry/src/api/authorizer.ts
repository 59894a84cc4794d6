import { status as Status } from '@grpc/grpc-js';
import type { AuditLog } from '@xylem/audit';
import { describeIdentity, parseIdentity, isFormat1Certificate } from '@xylem/pki';
import type { Identity } from '@xylem/pki';
import { StatusError } from '@xylem/grpc';
import type { StreamPeer } from '@xylem/connection';
import type { SessionIdentity } from '@xylem/control';
import { RateQuota, upgradeRequiredMessage } from '@xylem/base';
import { formatIdentityPath } from '../ca/enrolments.ts';
import { ADMIN_PREFIX } from '../ca/own-identity.ts';

/** A caller's role. `admin` covers the registries' local administrators and those listed in the policy. */
export type CallerRole = 'proxy' | 'admin';

/**
 * The role that each method requires. A method that is not listed cannot be bound. Health and reflection
 * are served to every client that passed the TLS handshake.
 */
export const REGISTRY_METHOD_ROLES = {
  '/xylem.registry.v1.RegistryService/Session': 'proxy',
  '/xylem.registry.v1.RegistryService/GetSession': 'proxy',
  '/xylem.registry.v1.RegistryService/GetSshCertificate': 'proxy',
  '/xylem.registry.v1.RegistryService/GetLeafPolicy': 'proxy',
  '/xylem.registry.v1.RegistryService/ReportAgents': 'proxy',
  '/xylem.registry.v1.RegistryService/Describe': 'proxy',
  '/xylem.registry.v1.RegistryService/LogIn': 'proxy',
  '/xylem.registry.v1.RegistryService/SearchAudit': 'proxy',
  '/xylem.registry.v1.RegistryService/GetSshGateway': 'proxy',
  '/xylem.registry.v1.RegistryService/LogInBySsh': 'proxy',
  '/xylem.registry.v1.RegistryService/Administer': 'proxy',
  '/xylem.registry.v1.RegistryService/PinAppCertificate': 'proxy',
  '/xylem.enrolment.v1.RenewalService/Renew': 'proxy',
  '/xylem.admin.v1.AdminService/AddToken': 'admin',
  '/xylem.admin.v1.AdminService/ListTokens': 'admin',
  '/xylem.admin.v1.AdminService/RemoveToken': 'admin',
  '/xylem.admin.v1.AdminService/AddFleetToken': 'admin',
  '/xylem.admin.v1.AdminService/ListDevices': 'admin',
  '/xylem.admin.v1.AdminService/DecideDevice': 'admin',
  '/xylem.admin.v1.AdminService/PutUser': 'admin',
  '/xylem.admin.v1.AdminService/UpdateUser': 'admin',
  '/xylem.admin.v1.AdminService/ListUsers': 'admin',
  '/xylem.admin.v1.AdminService/RemoveUser': 'admin',
  '/xylem.admin.v1.AdminService/InviteUser': 'admin',
  '/xylem.admin.v1.AdminService/ResetUser': 'admin',
  '/xylem.admin.v1.AdminService/ResetUserMfa': 'admin',
  '/xylem.admin.v1.AdminService/CheckUserChange': 'admin',
  '/xylem.admin.v1.AdminService/GetPolicy': 'admin',
  '/xylem.admin.v1.AdminService/SetPolicy': 'admin',
  '/xylem.admin.v1.AdminService/ListPolicies': 'admin',
  '/xylem.admin.v1.AdminService/CheckPolicy': 'admin',
  '/xylem.admin.v1.AdminService/Revoke': 'admin',
  '/xylem.admin.v1.AdminService/Unlock': 'admin',
  '/xylem.admin.v1.AdminService/ListIdentities': 'admin',
  '/xylem.admin.v1.AdminService/ListAgents': 'admin',
  '/xylem.admin.v1.AdminService/RemoveSite': 'admin',
  '/xylem.admin.v1.AdminService/ListLabels': 'admin',
  '/xylem.admin.v1.AdminService/UpdateLabels': 'admin',
  '/xylem.admin.v1.AdminService/GetAuthority': 'admin',
  '/xylem.admin.v1.AdminService/RotateAuthority': 'admin',
  '/xylem.admin.v1.AdminService/Backup': 'admin',
  '/xylem.admin.v1.WorkloadService/AddServiceAccount': 'admin',
  '/xylem.admin.v1.WorkloadService/ListServiceAccounts': 'admin',
  '/xylem.admin.v1.WorkloadService/RemoveServiceAccount': 'admin',
  '/xylem.admin.v1.WorkloadService/AddApiKey': 'admin',
  '/xylem.admin.v1.WorkloadService/RotateApiKey': 'admin',
  '/xylem.admin.v1.WorkloadService/ListApiKeys': 'admin',
  '/xylem.admin.v1.WorkloadService/RevokeApiKey': 'admin',
  '/xylem.admin.v1.WorkloadService/PutWorkloadRule': 'admin',
  '/xylem.admin.v1.WorkloadService/ListWorkloadRules': 'admin',
  '/xylem.admin.v1.WorkloadService/RemoveWorkloadRule': 'admin',
  '/xylem.upgrade.v1.UpgradeSigningService/SignOrder': 'admin',
} as const satisfies Readonly<Record<string, CallerRole>>;

export type RegistryMethodPath = keyof typeof REGISTRY_METHOD_ROLES;
type MethodOf<R extends CallerRole> = {
  [M in RegistryMethodPath]: (typeof REGISTRY_METHOD_ROLES)[M] extends R ? M : never;
}[RegistryMethodPath];

export interface RegistryAuthorizerOptions {
  readonly domain: string;
  /** Reports whether a user is an administrator. */
  readonly isAdmin: (user: string) => boolean;
  /** Returns why the peer must be rejected, such as a revocation, or undefined to accept it. */
  readonly refusal: (identity: string, peer: StreamPeer) => string | undefined;
  /** Reports whether a rejected peer is a disabled or removed user. By default, none is. */
  readonly isDeactivated?: (identity: string) => boolean;
  readonly audit: Pick<AuditLog, 'record'>;
}

/** Rate limit per administrator, high enough for a script that makes sequential requests. */
const ADMIN_LIMITS = { perSecond: 200, burst: 5_000 } as const;
/** SetPolicy has a lower limit, because parsing a policy blocks the event loop for up to 250 ms. */
const POLICY_LIMITS = { perSecond: 1, burst: 60 } as const;
/** Methods that only a registry's local administrator may call, and not the policy's `admins`. */
const LOCAL_ADMIN_METHODS: ReadonlySet<string> = new Set([
  '/xylem.admin.v1.AdminService/Backup',
  '/xylem.admin.v1.AdminService/RotateAuthority',
  '/xylem.upgrade.v1.UpgradeSigningService/SignOrder',
]);
const POLICY_METHOD: RegistryMethodPath = '/xylem.admin.v1.AdminService/SetPolicy';
const MAX_ADMINS = 1_000;

/** Authorizes gRPC calls based on the verified client certificate alone. Denials are audited. */
export class RegistryAuthorizer {
  readonly #options: RegistryAuthorizerOptions;
  readonly #admins = new RateQuota(ADMIN_LIMITS, MAX_ADMINS);
  readonly #policies = new RateQuota(POLICY_LIMITS, MAX_ADMINS);

  constructor(options: RegistryAuthorizerOptions) {
    this.#options = options;
  }

  /** Authorizes a Session stream. Only a root proxy may open one, under the name in its certificate. */
  session(peer: StreamPeer): SessionIdentity {
    // Reject 0.1 root proxies by their certificate, because the hello message does not reveal the release. Newer
    // root proxies replace a 0.1 certificate before they connect.
    if (isFormat1Certificate(peer.certificate)) return { kind: 'denied', detail: upgradeRequiredMessage('root proxy') };
    try {
      return { kind: 'proxy', proxy: this.proxy('/xylem.registry.v1.RegistryService/Session', peer) };
    } catch (error) {
      if (!(error instanceof StatusError)) throw error;
      return { kind: 'denied', detail: error.detail };
    }
  }

  /** Returns the calling root proxy's name. Throws PERMISSION_DENIED for any other caller. */
  proxy(method: MethodOf<'proxy'>, peer: StreamPeer): string {
    const identity = this.#identity(method, peer);
    if (identity.kind === 'proxy') return identity.proxy;
    throw this.#denied(method, identity, peer, 'the method is restricted to root proxies');
  }

  /** Returns the administrator's identity, such as `user/alice`. Throws PERMISSION_DENIED or RESOURCE_EXHAUSTED. */
  admin(method: MethodOf<'admin'>, peer: StreamPeer): string {
    const identity = this.#identity(method, peer);
    if (identity.kind === 'user' && this.#options.isAdmin(identity.user)) {
      const name = formatIdentityPath(identity, this.#options.domain);
      const quota = method === POLICY_METHOD ? this.#policies : this.#admins;
      const answer = quota.take(name, performance.now());
      if (answer.kind === 'granted') return name;
      const detail = `rate limit exceeded for ${name} calling ${method}; try again in ${answer.retryAfterMs} ms`;
      throw new StatusError(Status.RESOURCE_EXHAUSTED, detail);
    }
    const remedy = LOCAL_ADMIN_METHODS.has(method)
      ? 'run the command on a registry host'
      : 'they are listed under admins in the policy';
    throw this.#denied(method, identity, peer, `it is restricted to administrators; ${remedy}`);
  }

  /**
   * Throws PERMISSION_DENIED unless the caller is a registry's local administrator. This protects the methods that
   * expose or replace the CA key.
   *
   * @param actor The identity returned by `admin`.
   */
  requireLocalAdmin(method: MethodOf<'admin'>, actor: string): void {
    if (actor.startsWith(`user/${ADMIN_PREFIX}`)) return;
    const details = { cause: 'role' };
    this.#options.audit.record({ kind: 'request.denied', actor, subject: method, outcome: 'denied', details });
    const detail = "only a registry's local administrator may do this; run the command on a registry host";
    throw new StatusError(Status.PERMISSION_DENIED, detail);
  }

  #identity(method: RegistryMethodPath, peer: StreamPeer): Identity {
    const { domain, audit, refusal, isDeactivated } = this.#options;
    const identity = parseIdentity(peer.uris, domain);
    if (identity.kind === 'problem') {
      const details = { source: peer.address, cause: 'identity' };
      audit.record({ kind: 'request.denied', actor: 'anonymous', subject: method, outcome: 'denied', details });
      throw new StatusError(Status.PERMISSION_DENIED, identity.detail);
    }
    const path = formatIdentityPath(identity, domain);
    const why = refusal(path, peer);
    if (why !== undefined)
      throw this.#denied(method, identity, peer, why, isDeactivated?.(path) === true ? 'deactivated' : 'revoked');
    return identity;
  }

  #denied(
    method: RegistryMethodPath,
    identity: Identity,
    peer: StreamPeer,
    why: string,
    reason: 'role' | 'revoked' | 'deactivated' = 'role',
  ): StatusError {
    const { domain, audit } = this.#options;
    const details = { source: peer.address, cause: 'role' };
    audit.record({
      kind: 'request.denied',
      actor: formatIdentityPath(identity, domain),
      subject: method,
      outcome: 'denied',
      details,
    });
    // People see denials of administration methods, and a gRPC path means nothing to them. The audit event has the path.
    const action = REGISTRY_METHOD_ROLES[method] === 'admin' ? 'do this' : `call ${method}`;
    return new StatusError(Status.PERMISSION_DENIED, `${describeIdentity(identity)} may not ${action}: ${why}`, {
      reason,
    });
  }
}
