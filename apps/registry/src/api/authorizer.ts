import type { AuditLog } from '@xylem/audit';
import { RateQuota } from '@xylem/base';
import type { RateLimits } from '@xylem/base';
import type { StreamPeer } from '@xylem/connection';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { Call, Role } from '@xylem/operations/operation';
import { BACKDATE_MS, DISTRUSTED_CODE, describeIdentity, parseIdentity, formatActor } from '@xylem/pki';
import type { Identity } from '@xylem/pki';
import { ADMIN_PREFIX } from '../certificates/ca/own-identity.ts';
import type { ActivePolicy } from '../access/policy/active-policy.ts';
import { NOT_LOADED, ROLLED_BACK } from '../accounts/users/callers.ts';
import type { CallerChecker } from '../accounts/users/callers.ts';
import { SITE_PROXY_METHODS } from '@xylem/wire/registry';
import type { ChangeConfirmations } from '../cluster/updates/confirmations.ts';
import { rolledBackError } from '../store/rollback-hold.ts';
import type { SiteProxies } from '../cluster/site-proxies.ts';

export interface AuthorizerDeps {
  readonly domain: string;
  readonly activePolicy: Pick<ActivePolicy, 'isAdmin' | 'mayAudit'>;
  readonly callers: Pick<CallerChecker, 'refusal' | 'issuerRefusal' | 'isDeactivated'>;
  readonly audit: Pick<AuditLog, 'record'>;
  readonly siteProxies: Pick<SiteProxies, 'findSite'>;
  readonly confirmations: Pick<ChangeConfirmations, 'refusedRevoked'>;
}

interface GuardedMethod {
  readonly path: string;
  readonly caller: Role;
  readonly acceptsLocalAdmin?: true;
  readonly rateLimit?: RateLimits;
}

type Caller = Pick<Call, 'actor' | 'callerName' | 'issuedAtMs'>;

/** Rate limit per user, high enough for a script that makes sequential requests. */
const DEFAULT_LIMITS: RateLimits = { perSecond: 200, burst: 5_000 };
const MAX_USERS = 1_000;

const REQUIREMENTS: Readonly<Record<Role, string>> = {
  'root-proxy': 'the method is restricted to root proxies',
  user: 'it is restricted to users who are logged in; run: xylem login',
  auditor: 'it is restricted to administrators and auditors; they are listed under admins and auditors in the policy',
  admin: 'it is restricted to administrators; they are listed under admins in the policy',
  'local-admin': "only a registry's local administrator may do this; run the command on a registry host",
};

/** Authorizes calls by the verified client certificate alone. Denials are audited. */
export class RegistryAuthorizer {
  readonly #deps: AuthorizerDeps;
  readonly #quotas = new Map<RateLimits, RateQuota>();

  constructor(deps: AuthorizerDeps) {
    this.#deps = deps;
  }

  /** Like `identify`, but also counts the call against the caller's rate limit, and may fail with `too-many`. */
  authorize(method: GuardedMethod, peer: StreamPeer): Caller {
    const caller = this.identify(method, peer);
    if (method.caller !== 'root-proxy') this.#throttle(method, caller.actor);
    return caller;
  }

  /** Returns the caller if it may call the method. Otherwise throws a RegistryRequestError with the code `denied`. */
  identify(method: GuardedMethod, peer: StreamPeer): Caller {
    const { domain, callers, audit, siteProxies } = this.#deps;
    const { path, caller: role } = method;
    const identity = parseIdentity(peer.uris, domain);
    const actor = formatActor(identity, domain);
    const deny = (why: string, reason = 'role'): RegistryRequestError => {
      const details = {
        source: peer.address,
        cause: identity.kind === 'problem' ? 'identity' : reason,
        ...(identity.kind === 'delegate' && { delegate: identity.delegation.name }),
      };
      // A certificate that has been withdrawn no longer signs anybody in.
      const isVisitor = reason !== 'role';
      audit.record({ kind: 'request.denied', actor, subject: path, outcome: 'denied', details, isVisitor });
      if (identity.kind === 'problem') return new RegistryRequestError('denied', why);
      // Omit the gRPC path from messages for people. The audit event records the path.
      const action = role === 'root-proxy' ? `call ${path}` : 'do this';
      const message = `${describeIdentity(identity)} may not ${action}: ${why}`;
      return new RegistryRequestError('denied', message, '', { reason });
    };
    if (identity.kind === 'problem') throw deny(identity.detail);
    if (identity.kind === 'delegate') throw deny('a delegated login may only list and connect to its nodes');
    const distrust = callers.issuerRefusal(peer);
    if (distrust !== undefined) throw deny(distrust, DISTRUSTED_CODE);
    const issuedAtMs = (peer.notBeforeMs ?? 0) + BACKDATE_MS;
    const refusal = callers.refusal(actor, issuedAtMs);
    if (refusal === NOT_LOADED) throw new RegistryRequestError('unavailable', refusal);
    if (refusal === ROLLED_BACK) throw rolledBackError();
    if (refusal !== undefined && identity.kind === 'proxy') this.#deps.confirmations.refusedRevoked(identity.proxy);
    if (refusal !== undefined) throw deny(refusal, callers.isDeactivated(actor) ? 'deactivated' : 'revoked');
    const localAdmin = method.acceptsLocalAdmin && this.#findName(identity, 'local-admin');
    const callerName = localAdmin ?? this.#findName(identity, role);
    if (callerName === undefined) throw deny(REQUIREMENTS[role]);
    const site =
      identity.kind === 'proxy' && !SITE_PROXY_METHODS.has(path) ? siteProxies.findSite(callerName) : undefined;
    if (site !== undefined) throw deny(`it is bound to site ${site}`);
    return { actor, callerName, issuedAtMs };
  }

  /** Checks only the role, and writes no audit event. */
  hasRole(peer: StreamPeer, role: Role): boolean {
    const identity = parseIdentity(peer.uris, this.#deps.domain);
    return identity.kind !== 'problem' && this.#findName(identity, role) !== undefined;
  }

  /** Returns the caller's name if it has the role. */
  #findName(identity: Identity, role: Role): string | undefined {
    if (role === 'root-proxy') return identity.kind === 'proxy' ? identity.proxy : undefined;
    if (identity.kind !== 'user') return undefined;
    const { user } = identity;
    if (user.startsWith(ADMIN_PREFIX)) return role === 'user' ? undefined : user;
    const { activePolicy } = this.#deps;
    const hasRole =
      role === 'user' ||
      (role === 'auditor' && activePolicy.mayAudit(user)) ||
      (role === 'admin' && activePolicy.isAdmin(user));
    return hasRole ? user : undefined;
  }

  #throttle({ path, rateLimit = DEFAULT_LIMITS }: GuardedMethod, actor: string): void {
    const quota = this.#quotas.getOrInsertComputed(rateLimit, () => new RateQuota(rateLimit, MAX_USERS));
    const answer = quota.take(actor, performance.now());
    if (answer.kind === 'granted') return;
    const remedy = `try again in ${answer.retryAfterMs} ms`;
    throw new RegistryRequestError('too-many', `rate limit exceeded for ${actor} calling ${path}`, remedy);
  }
}
