import { assert, formatTarget } from '@xylem/base';
import { isRootRevocationName } from '@xylem/pki';
import { evaluateGrant, findMfaDenial, findPrivilegeExpiry, formatAccessEnd, DELEGATED_SSH_ONLY } from '@xylem/policy';
import type { Policy, Privilege } from '@xylem/policy';
import type { NetworkGate } from '../networks/gate.ts';
import type { NodeList } from '../nodes/list.ts';
import type { OwnerGate } from '../owner/gate.ts';
import type { LeafPolicyCache } from '../trust/leaf-policy.ts';
import type { IssuedGrant } from './issuer.ts';
import { DELEGATION_EXPIRED, isVisitor } from '../trust/dial-authenticator.ts';

/**
 * Added to the close reason when an account is withdrawn and the agent cannot tell which account the connection uses.
 */
const ACCOUNT_UNKNOWN = ', and this connection could have used that account; connect again to use another';

export interface OpenGrantsDeps {
  readonly policy: Pick<
    LeafPolicyCache,
    'latest' | 'currentTimeMs' | 'onUpdate' | 'signer' | 'isRevoked' | 'findRevocation'
  >;
  readonly networks: Pick<NetworkGate, 'resolve' | 'needsAliases' | 'findWithdrawal'>;
  readonly nodes: Pick<NodeList, 'addresses' | 'mayReturn'>;
  readonly owner: OwnerGate;
}

export interface GrantHolder {
  /** Whether the node is an SSH server. If it is not, withdrawing an account does not affect the connection. */
  readonly isSsh: () => boolean;
  /** Ends the connection. It is called at most once. */
  readonly cut: (detail: string) => void;
}

/** The part of a grant that later decisions about its connection depend on. */
export type HeldGrant = Pick<IssuedGrant, 'requester' | 'request' | 'host' | 'issuedAtMs' | 'policyRoot'>;

/** An open grant, for the agent's next process. */
export interface GrantSnapshot extends HeldGrant {
  readonly untilMs: number;
  readonly privileges: readonly (readonly [Privilege, untilMs: number])[];
}

interface OpenGrant {
  readonly id: string;
  readonly holder: GrantHolder;
  issued: HeldGrant;
  /** When the access expires according to the last policy that granted it, or Infinity. */
  untilMs: number;
  /** The expiry time of each privilege that has not been withdrawn, in the same form as `untilMs`. */
  readonly privileges: Map<Privilege, number>;
}

/** Maximum interval between checks. Timers do not follow the wall clock when it jumps or the machine sleeps. */
const MAX_CHECK_INTERVAL_MS = 1_000;
const RESOLVE_TIMEOUT_MS = 10_000;
/** Number of grants that are rechecked at once. They share DNS lookups, so a slow name delays a batch only once. */
const CONCURRENT_REFRESHES = 256;

/**
 * Holds the grants of open connections, and closes the connections that have lost their access. Grants are re-evaluated
 * when the policy or the agent's nodes and networks change, and when a rule expires. This uses only the last signed
 * policy, so it needs neither a registry nor a root proxy.
 *
 * A revocation, the removal of the target, the owner's switch and lock, and the end of temporary access always close a
 * connection. Other changes close it unless the policy sets `cutOpenConnections: false`. That setting is ignored for a
 * connection that was allowed only by a policy whose root CA is now distrusted.
 */
export class OpenGrants {
  readonly #deps: OpenGrantsDeps;
  readonly #open = new Map<string, OpenGrant>();
  #timer: NodeJS.Timeout | undefined;
  /** When the next grant or privilege expires, in Unix milliseconds. */
  #nextExpiryMs = Infinity;

  constructor(deps: OpenGrantsDeps) {
    this.#deps = deps;
    deps.policy.onUpdate(() => this.#decideByPolicy([...this.#open.values()]));
  }

  /** Re-evaluates every grant. Call it when the agent's nodes, networks, switch or lock have changed. */
  decideAll(): void {
    this.#decide([...this.#open.values()]);
  }

  get(id: string): HeldGrant | undefined {
    return this.#open.get(id)?.issued;
  }

  /** Keeps a connection's grant until `release` is called. */
  hold(id: string, issued: IssuedGrant, holder: GrantHolder): void {
    const { policy, request, grant } = issued;
    // A database connection starts without privileges, because its roles are known only when its client logs in.
    const used = request.isDatabase === true ? [] : issued.privileges;
    const privileges = new Map(used.map((one) => [one, findPrivilegeExpiry(policy, request.user, grant, one)]));
    const open = { id, holder, issued, untilMs: grant.untilMs, privileges };
    this.#open.set(id, open);
    // The policy, the offered nodes and networks, or the site owner's restrictions may have changed while the agent was
    // connecting to the node.
    if (policy !== this.#deps.policy.latest()?.policy || this.#findLocalCause(open) !== undefined)
      return this.#decide([open]);
    this.#awaitExpiry(open);
    void this.#checkLockedHosts([open]);
  }

  /**
   * Replaces the privileges that a connection depends on.
   *
   * @param mayBeStale If set, the privileges are checked against the current policy at once.
   */
  setPrivileges(id: string, privileges: GrantSnapshot['privileges'], mayBeStale = false): void {
    const open = this.#open.get(id);
    if (open === undefined) return;
    open.privileges.clear();
    for (const [privilege, untilMs] of privileges) open.privileges.set(privilege, untilMs);
    if (mayBeStale) this.#reevaluate(open);
    else this.#awaitExpiry(open);
  }

  snapshot(id: string): GrantSnapshot | undefined {
    const open = this.#open.get(id);
    if (open === undefined) return undefined;
    const { requester, request, host, issuedAtMs, policyRoot } = open.issued;
    return {
      requester,
      request,
      host,
      issuedAtMs,
      ...(policyRoot !== undefined && { policyRoot }),
      untilMs: open.untilMs,
      privileges: [...open.privileges],
    };
  }

  /**
   * Like `hold`, for a grant of the agent's previous process. The grant is immediately checked against the current
   * policy.
   */
  restore(id: string, { untilMs, privileges, ...issued }: GrantSnapshot, holder: GrantHolder): void {
    assert(this.#deps.policy.latest() !== undefined, 'a grant was restored before the first policy');
    const open = { id, holder, issued, untilMs, privileges: new Map(privileges) };
    this.#open.set(id, open);
    this.#decide([open]);
  }

  /** Records the login and route by which a connection was resumed. The connection's privileges do not change. */
  resume(id: string, { requester, request }: IssuedGrant): void {
    const open = this.#open.get(id);
    if (open !== undefined) open.issued = { ...open.issued, requester, request };
  }

  /**
   * Handles the discovery that a connection leads to an SSH server. Closes the connection if its login is delegated, or
   * if a `record` rule covers SSH on the target.
   */
  foundSshServer(id: string): void {
    const [open, policy] = [this.#open.get(id), this.#deps.policy.latest()?.policy];
    if (open?.issued.request.delegation !== undefined) {
      this.#open.delete(id);
      return open.holder.cut(DELEGATED_SSH_ONLY);
    }
    if (open === undefined || policy === undefined || open.issued.request.isSsh === true) return;
    open.issued = { ...open.issued, request: { ...open.issued.request, isSsh: true } };
    const grant = evaluateGrant(policy, open.issued.request, this.#deps.policy.currentTimeMs());
    if (grant.kind === 'grant' || grant.isWithdrawn) return;
    this.#open.delete(id);
    open.holder.cut(grant.detail);
  }

  release(id: string): void {
    this.#open.delete(id);
  }

  #decide(grants: readonly OpenGrant[]): void {
    this.#decideByPolicy(grants);
    void this.#checkLockedHosts(grants);
  }

  #decideByPolicy(grants: readonly OpenGrant[]): void {
    for (const open of grants) this.#reevaluate(open);
    const policy = this.#deps.policy.latest()?.policy;
    if (policy !== undefined) void this.#refreshAliases(grants, policy);
  }

  /** Closes the connections that may reach a locked host under another name, unless their login satisfies the lock. */
  async #checkLockedHosts(grants: readonly OpenGrant[]): Promise<void> {
    const { owner } = this.#deps;
    const due = grants.filter(({ issued }) => owner.needsHostCheck(issued.requester));
    const check = async (open: OpenGrant): Promise<void> => {
      const { host, requester } = open.issued;
      const found = await owner.checkHost(host.address, requester, AbortSignal.timeout(RESOLVE_TIMEOUT_MS));
      if (!('detail' in found) || this.#open.get(open.id) !== open) return;
      this.#open.delete(open.id);
      open.holder.cut(found.detail);
    };
    while (due.length > 0) await Promise.all(due.splice(0, CONCURRENT_REFRESHES).map(check));
  }

  /**
   * Resolves the names that a new policy restricts, and re-evaluates the grants. Stops if an even newer policy arrives,
   * because that policy starts its own refresh.
   */
  async #refreshAliases(grants: readonly OpenGrant[], policy: Policy): Promise<void> {
    const { networks, policy: cache } = this.#deps;
    const due = grants.filter(({ issued }) => networks.needsAliases(issued.host, policy));
    const refresh = async (open: OpenGrant): Promise<void> => {
      const { host, request } = open.issued;
      const query = { policy, request, nowMs: cache.currentTimeMs(), isOpen: true };
      const found = await networks.resolve(host, query, new AbortController().signal, RESOLVE_TIMEOUT_MS);
      if (found.kind === 'failed' || this.#open.get(open.id) !== open || cache.latest()?.policy !== policy) return;
      open.issued = { ...open.issued, request: { ...open.issued.request, aliases: found.aliases } };
      this.#reevaluate(open);
    };
    for (let start = 0; start < due.length && cache.latest()?.policy === policy; start += CONCURRENT_REFRESHES)
      await Promise.all(due.slice(start, start + CONCURRENT_REFRESHES).map(refresh));
  }

  #reevaluate(open: OpenGrant): void {
    const policy = this.#deps.policy.latest()?.policy;
    const detail =
      this.#findLocalCause(open) ?? (policy && (this.#findRevocation(open) ?? this.#findWithdrawal(open, policy)));
    if (detail === undefined) return this.#awaitExpiry(open);
    this.#open.delete(open.id);
    open.holder.cut(detail);
  }

  /** Returns a message for the user if this machine's own settings end the connection. */
  #findLocalCause({ issued: { request, requester, host } }: OpenGrant): string | undefined {
    const { nodes, networks, owner } = this.#deps;
    const denial = owner.findDenial(request.node, host.address, requester);
    if (denial !== undefined) return denial.detail;
    const isAwaited =
      request.isListedNode === true && !nodes.addresses.has(request.node) && nodes.mayReturn(request.node);
    return isAwaited ? undefined : networks.findWithdrawal(request, host);
  }

  #findRevocation({ issued: { requester, request } }: OpenGrant): string | undefined {
    if (this.#deps.policy.currentTimeMs() >= (request.delegation?.untilMs ?? Infinity)) return DELEGATION_EXPIRED;
    // For a publication, only the revocation of a root CA counts. A publication outlives its user's logins. When a
    // publication is removed, root proxies close its connections.
    const { issued } = requester;
    return this.#deps.policy.findRevocation(
      isVisitor(requester) ? issued.filter(([name]) => isRootRevocationName(name)) : issued,
    );
  }

  /** Updates a grant's expiry times. Returns a message for the user if the connection must close. */
  #findWithdrawal(open: OpenGrant, policy: Policy): string | undefined {
    const { request, requester, policyRoot } = open.issued;
    const mayBeForged = policyRoot !== undefined && this.#deps.policy.isRevoked(policyRoot, 0);
    const cuts = policy.cutOpenConnections || mayBeForged;
    const nowMs = this.#deps.policy.currentTimeMs();
    const target = formatTarget(request);
    const routed = evaluateGrant(policy, request, nowMs);
    if (routed.kind === 'denied' && !routed.isWithdrawn && cuts) return routed.detail;
    // If a connection stays open despite a new `record` or `seal` rule, the other rules must still allow it.
    const grant =
      routed.kind === 'denied'
        ? evaluateGrant(policy, { ...request, isRecorded: true, isSealed: true }, nowMs)
        : routed;
    // A new `mfa` rule lets a user's connection stay open, but a visitor can never have a second factor.
    const mfa = cuts && grant.kind === 'grant' && isVisitor(requester) ? grant.mfa : undefined;
    if (mfa !== undefined) return findMfaDenial(mfa, request, 0, nowMs);
    if (grant.kind === 'grant') open.untilMs = grant.untilMs;
    else if (open.untilMs !== Infinity) return `temporary access to ${target} ${formatAccessEnd(open.untilMs, nowMs)}`;
    else if (cuts) return grant.detail;
    const hint = ({ kind }: Privilege): string =>
      kind === 'account' && open.privileges.size > 1 ? ACCOUNT_UNKNOWN : '';
    for (const [privilege, knownMs] of open.privileges) {
      const untilMs = grant.kind === 'grant' ? findPrivilegeExpiry(policy, request.user, grant, privilege) : 0;
      const isInUse = privilege.kind !== 'account' || open.holder.isSsh();
      if (untilMs > 0) open.privileges.set(privilege, untilMs);
      else if (!isInUse) open.privileges.delete(privilege);
      else if (knownMs !== Infinity)
        return `temporary access to ${target} ${describe(privilege)} ${formatAccessEnd(knownMs, nowMs)}${hint(privilege)}`;
      else if (cuts) return `the policy no longer allows access to ${target} ${describe(privilege)}${hint(privilege)}`;
    }
    if (mayBeForged) open.issued = { ...open.issued, policyRoot: this.#deps.policy.signer };
    return undefined;
  }

  #awaitExpiry(open: OpenGrant): void {
    const expiresAtMs = findExpiry(open);
    if (expiresAtMs < this.#nextExpiryMs) this.#schedule(expiresAtMs);
  }

  #schedule(expiresAtMs: number): void {
    this.#nextExpiryMs = expiresAtMs;
    clearTimeout(this.#timer);
    const delayMs = Math.min(MAX_CHECK_INTERVAL_MS, expiresAtMs - this.#deps.policy.currentTimeMs());
    this.#timer = setTimeout(() => this.#checkExpiry(), Math.max(0, delayMs)).unref();
  }

  #checkExpiry(): void {
    const nowMs = this.#deps.policy.currentTimeMs();
    if (nowMs < this.#nextExpiryMs) return this.#schedule(this.#nextExpiryMs);
    this.#nextExpiryMs = Infinity;
    for (const open of [...this.#open.values()]) {
      if (findExpiry(open) <= nowMs) this.#reevaluate(open);
      else this.#awaitExpiry(open);
    }
  }
}

function findExpiry({ untilMs, privileges, issued }: OpenGrant): number {
  return Math.min(untilMs, issued.request.delegation?.untilMs ?? Infinity, ...privileges.values());
}

function describe({ kind, name, rules }: Privilege): string {
  if (name === undefined) return `under rule ${rules.join(', ')}`;
  if (kind === 'database-role') return `with the database role ${name}`;
  return kind === 'account' ? `as ${name}` : `with the Kubernetes group ${name}`;
}
