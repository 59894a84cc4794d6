/** Makes the final access decision for each dial, and returns it as a grant. */
import { deriveSessionId } from '@xylem/audit';
import { formatTarget, isUdp } from '@xylem/base';
import { evaluateGrant, findMfaDenial, listPrivileges, findDialledApp } from '@xylem/policy';
import type { Denial, Grant, GrantRequest, Policy, Privilege } from '@xylem/policy';
import type { carry } from '@xylem/wire';
import type { DialRequest } from '../dials/request.ts';
import type { DialTarget } from '../dials/target.ts';
import type { DialledHost } from '../networks/address-checker.ts';
import type { NetworkGate } from '../networks/gate.ts';
import type { NodeDialFailure } from '../nodes/connect.ts';
import type { NodeList } from '../nodes/list.ts';
import type { OwnerGate } from '../owner/gate.ts';
import type { DialAuthenticator, DialRefusal, DialRequester } from '../trust/dial-authenticator.ts';
import type { LeafPolicyCache } from '../trust/leaf-policy.ts';
import { findShareDenial } from './share.ts';

/** Limit on the length of an account name in refusals and the audit log, because the client chooses the name. */
const MAX_SHOWN_ACCOUNT = 64;

export interface GrantIssuerDeps {
  readonly leaf: string;
  readonly authenticator: Pick<DialAuthenticator, 'check'>;
  readonly policy: Pick<LeafPolicyCache, 'current' | 'signer' | 'currentTimeMs' | 'waitForUpdate' | 'findRevocation'>;
  readonly networks: Pick<NetworkGate, 'resolve' | 'findDatabases'>;
  readonly nodes: Pick<NodeList, 'book'>;
  readonly owner: OwnerGate;
  /** Set for the agent inside `xylem share`. */
  readonly shareHost?: string | undefined;
}

/** A dial to a target that the agent's own configuration offers. */
export interface OfferedDial extends DialRequest {
  readonly target: DialTarget;
  /** The grant of the open connection that the dial resumes. */
  readonly resumed: Pick<IssuedGrant, 'requester' | 'request' | 'host' | 'issuedAtMs'> | undefined;
  readonly signal: AbortSignal;
}

export interface IssuedGrant {
  readonly kind: 'granted';
  readonly requester: DialRequester;
  readonly request: GrantRequest;
  readonly host: DialledHost;
  /** The policy for which the aliases in `request` were looked up. */
  readonly policy: Policy;
  /** The root CA that signed the granting policy, named as in a revocation list. */
  readonly policyRoot?: string | undefined;
  readonly grant: Grant;
  /** The accounts or Kubernetes groups that the connection may be using. */
  readonly privileges: readonly Privilege[];
  readonly issuedAtMs: number;
  /** The connection's ID in the audit log. */
  readonly session?: string | undefined;
  /** The account that the SSH client announced. */
  readonly account?: string | undefined;
  /** Set if the target is a database. */
  readonly databaseProtocol?: string | undefined;
  /** The databases on the host, if the connection can have SSH forwards. */
  readonly hostDatabases?: readonly carry.HostDatabase[];
  /** The nodes' ports on the host, if the connection can open SSH forwards. */
  readonly hostPorts?: readonly carry.HostPort[];
  /** The agent's other nodes on the host, separated by commas. */
  readonly hostNodes?: string | undefined;
  /**
   * When the node closes again, in Unix milliseconds. Set only if the site's owner opened the node for a limited time.
   */
  readonly openUntilMs?: number | undefined;
  /** Set if the dial opens no new connection to the node. */
  readonly resume?: carry.Resume | undefined;
}

export type DialVerdict = IssuedGrant | DialRefusal | (NodeDialFailure & { readonly requester: DialRequester });

/** How long a denied dial waits for a newer policy, which the root proxy may have received slightly earlier. */
const POLICY_WAIT_MS = 1_000;
export const NO_POLICY =
  'the agent has no policy signed by a registry in the last 15 minutes; try again when a registry is reachable';

export class GrantIssuer {
  readonly #deps: GrantIssuerDeps;

  constructor(deps: GrantIssuerDeps) {
    this.#deps = deps;
  }

  /**
   * Authenticates and authorizes a dial. DNS is queried only for a name that both the site's owner and the policy
   * allow. Never rejects.
   */
  async issue(dial: OfferedDial): Promise<DialVerdict> {
    const { open, node, target, proxy, isOnSealedLane } = dial;
    const asked = {
      userRequest: open.userRequest,
      proxy,
      node,
      port: target.port,
      resumes: open.resume,
      isOnSealedLane,
    };
    const requester = await this.#deps.authenticator.check(asked);
    if (requester.kind === 'refused') return requester;
    const issued = this.#askOwner(dial, requester) ?? (await this.#applyPolicy(dial, requester));
    const verdict = issued.kind === 'granted' ? await this.#narrow(dial, issued) : issued;
    const openUntilMs = this.#deps.owner.findOpeningEnd(node);
    return verdict.kind === 'granted' ? { ...verdict, openUntilMs } : { ...verdict, requester };
  }

  /**
   * Checks whether the site's owner has closed or locked the node, without any DNS query. Call it again after each
   * wait, because the site may have been closed in the meantime.
   */
  #askOwner({ purpose, node, target }: OfferedDial, requester: DialRequester): DialRefusal | undefined {
    const { owner } = this.#deps;
    // A request for a sealed lane skips the lock. The lane reaches no node by itself, and the client presents the
    // login's signature later, with each dial on the lane.
    const denial =
      purpose.kind === 'sealed-lane' ? owner.findClosure(node) : owner.findDenial(node, target.address, requester);
    return denial && refuseForOwner(denial, requester);
  }

  /** Applies the conditions of the site's owner to what the policy has granted. */
  async #narrow(dial: OfferedDial, issued: IssuedGrant): Promise<IssuedGrant | DialRefusal | NodeDialFailure> {
    const { owner } = this.#deps;
    const { requester, host } = issued;
    const refusal = this.#askOwner(dial, requester);
    if (refusal !== undefined) return refusal;
    if (dial.purpose.kind === 'sealed-lane' || !owner.needsHostCheck(requester)) return issued;
    const deadline = AbortSignal.any([dial.signal, AbortSignal.timeout(dial.timeoutMs)]);
    const address = await owner.checkHost(host.address, requester, deadline);
    if ('reason' in address) return refuseForOwner(address, requester);
    return 'kind' in address ? address : (this.#askOwner(dial, requester) ?? { ...issued, host: { ...host, address } });
  }

  async #applyPolicy(
    dial: OfferedDial,
    requester: DialRequester,
  ): Promise<IssuedGrant | DialRefusal | NodeDialFailure> {
    const { leaf, policy, networks } = this.#deps;
    const { open, purpose, node, target, isOnSealedLane, resumed } = dial;
    const { userRequest, recorded: isRecorded = false } = open;
    const { port } = target;
    const app = findDialledApp(userRequest);
    // A metered agent gets its policy along with a dial. The policy travels on the tunnel, so it may arrive after the
    // dial.
    if (policy.current() === undefined) await policy.waitForUpdate(POLICY_WAIT_MS);
    const request: GrantRequest = {
      ...{ user: requester.user, leaf, node, port, aliases: [], isRecorded },
      ...(requester.delegation && { delegation: requester.delegation }),
      ...(app !== undefined && { app }),
      isListedNode: target.networks === undefined,
      ...target.hostKind,
      isSealed: isOnSealedLane || purpose.kind === 'sealed-lane',
      ...(target.alwaysEndsInAgent && resumed === undefined
        ? { isRecordedByAgent: true }
        : describeSsh(dial, requester)),
    };
    const allowsSshForwards = isRootProxyLogin(requester, userRequest) || this.#mayRecordSsh(target, request);
    const host = resumed?.host ?? { address: target.address, networks: target.networks, allowsSshForwards };
    let byName = this.#decide(dial, requester, request, host);
    if (byName.kind === 'refused' && byName.cause === 'policy') {
      // The root proxy allowed this dial, so it may have a newer policy. Wait briefly for an update and check again.
      await policy.waitForUpdate(POLICY_WAIT_MS);
      byName = this.#decide(dial, requester, request, host);
    }
    // A sealed lane or standby channel needs no address check, because each of its connections has its own grant.
    if (byName.kind === 'refused' || purpose.kind === 'sealed-lane' || purpose.kind === 'standby') return byName;
    const refusal = this.#askOwner(dial, requester);
    if (refusal !== undefined) return refusal;
    const query = { policy: byName.policy, request, nowMs: byName.issuedAtMs };
    const resolved = await networks.resolve(host, query, dial.signal, dial.timeoutMs);
    if (resolved.kind === 'failed') return resolved;
    const { address, aliases } = resolved;
    const forwarding = allowsSshForwards && {
      hostDatabases: await networks.findDatabases(address),
      hostPorts: this.#deps.nodes.book.listHostPorts({ ...request, aliases }),
    };
    if (aliases.length === 0) return { ...byName, ...forwarding, host: { ...host, address } };
    const byAddress = this.#decide(dial, requester, { ...request, aliases }, { ...host, address });
    if (byAddress.kind === 'granted') return { ...byAddress, ...forwarding, policy: byName.policy };
    if (byAddress.reason !== 'recording-required') return byAddress;
    return { ...byAddress, detail: this.#explainRecordedHost({ ...request, aliases }) ?? byAddress.detail };
  }

  #decide(
    dial: OfferedDial,
    requester: DialRequester,
    asked: GrantRequest,
    host: DialledHost,
  ): IssuedGrant | DialRefusal {
    const { user } = requester;
    const policy = this.#deps.policy.current()?.policy;
    if (policy === undefined) return { kind: 'refused', cause: 'no-policy', detail: NO_POLICY, user };
    // Check revocations again, because a new policy may have arrived since the user was authenticated.
    const revoked = this.#deps.policy.findRevocation(requester.issued);
    if (revoked !== undefined) return { kind: 'refused', cause: 'revoked', detail: revoked, user };
    const refuse = ({ reason, detail }: Denial): DialRefusal => ({
      kind: 'refused',
      cause: 'policy',
      reason,
      detail,
      user,
    });
    const { shareHost } = this.#deps;
    const shareDenial = shareHost === undefined ? undefined : findShareDenial(shareHost, policy, asked);
    if (shareDenial !== undefined) return refuse(shareDenial);
    const issuedAtMs = this.#deps.policy.currentTimeMs();
    const grant = evaluateGrant(policy, asked, issuedAtMs);
    if (grant.kind === 'denied') return refuse(grant);
    // Recording cannot start in the middle of a connection. Mark an unrecorded connection as such, so that a `record`
    // rule that is added later closes it.
    const isUnrecorded = grant.recordedBy === undefined && dial.open.resume === undefined;
    const request = isUnrecorded && asked.isRecordedByAgent === true ? { ...asked, isRecordedByAgent: false } : asked;
    const stale = findStaleFactor(dial, requester, request, grant, issuedAtMs);
    if (stale !== undefined) return refuse({ reason: 'mfa-required', detail: stale });
    const all = listPrivileges(policy, request, grant);
    const decision = { policy, policyRoot: this.#deps.policy.signer, grant, privileges: all, issuedAtMs };
    const { userRequest, resume } = dial.open;
    const announced = userRequest?.sshLogin;
    const audited = {
      session: deriveSessionId(dial.open),
      account: announced?.login.slice(0, MAX_SHOWN_ACCOUNT),
      hostNodes: this.#deps.nodes.book.listHostNodes(request),
    };
    const issued = { kind: 'granted', requester, request, host, ...decision, ...audited, resume } as const;
    const { databaseProtocol } = dial.target;
    if (databaseProtocol !== undefined) return { ...issued, account: undefined, databaseProtocol };
    if (announced === undefined || all.some(({ name }) => name === undefined)) return issued;
    const own = all.filter(({ name }) => name === announced.login);
    // An SSH certificate stays valid for up to five minutes after the policy withdraws its account, so check the
    // account here.
    if (own.length === 0 && announced.certificate !== '' && policy.userLogins !== undefined)
      return refuse({
        reason: 'account-not-granted',
        detail: `the policy does not let you log in to ${formatTarget(request)} as ${JSON.stringify(announced.login.slice(0, MAX_SHOWN_ACCOUNT))}`,
      });
    // The account is certain only if a root proxy is the SSH client. A user's own client may announce one account and
    // log in to another.
    const isKnown = isRootProxyLogin(requester, userRequest) && (own.length > 0 || announced.certificate === '');
    return isKnown ? { ...issued, privileges: own } : issued;
  }

  /** Whether the agent might record the SSH session, in which case it must also authorize the session's forwards. */
  #mayRecordSsh({ alwaysEndsInAgent }: DialTarget, { isRecordedByAgent }: GrantRequest): boolean {
    const { rules = [] } = this.#deps.policy.current()?.policy ?? {};
    return isRecordedByAgent === true && !alwaysEndsInAgent && rules.some(({ effect }) => effect === 'record');
  }

  /**
   * Explains a denial by a `record` rule that matches another name or address of the host. The usual advice would not
   * help, because a root proxy records a session only if the rule matches the name that was dialled.
   */
  #explainRecordedHost(request: GrantRequest): string | undefined {
    const { policy } = this.#deps;
    const current = policy.current()?.policy;
    const recorded = current && evaluateGrant(current, { ...request, isRecorded: true }, policy.currentTimeMs());
    if (recorded?.kind !== 'grant') return undefined;
    return `sessions on the host of ${formatTarget(request)} are recorded (rule ${recorded.recordedBy} of the policy); open a recorded session with the name or address that the rule lists`;
  }
}

function refuseForOwner(denial: Denial, { user }: DialRequester): DialRefusal {
  return { kind: 'refused', cause: 'owner', ...denial, user };
}

/**
 * Determines whether a dial is for SSH, and whether the agent can record the session. The agent can record it if a
 * user's own SSH client asks for the host key. A resume request that names no open connection, such as a request for a
 * standby channel, carries no session. It therefore counts as recorded, unless a root proxy dials for the user.
 */
function describeSsh(
  { open, target, resumed }: OfferedDial,
  { proxy }: DialRequester,
): Pick<GrantRequest, 'isSsh' | 'isRecordedByAgent'> {
  if (resumed !== undefined)
    return { isSsh: resumed.request.isSsh, isRecordedByAgent: resumed.request.isRecordedByAgent };
  if (open.resume !== undefined) return { isRecordedByAgent: proxy === undefined };
  if (open.userRequest?.wantsHostKey !== true) return {};
  // A dial on a sealed lane may omit the `signature` field. Without that field's nonce, the agent cannot attest a host
  // key, and so cannot act as the SSH server that records the session.
  const canRecord = open.userRequest.signature !== undefined && open.grantOnly !== true && !isUdp(target.port);
  return { isSsh: true, isRecordedByAgent: proxy === undefined && canRecord };
}

/** Whether the root proxy is the SSH client, as for web terminals and the gateway. Users cannot set these fields. */
function isRootProxyLogin({ proxy }: DialRequester, request: carry.UserRequest | undefined): boolean {
  return proxy !== undefined && request?.wantsHostKey === true;
}

/**
 * Returns a message if the login's second factor is too old. A connection that the same login resumes is not checked
 * again. If another login resumes it, that login's factor is checked as of the time when the connection opened.
 */
function findStaleFactor(
  { open, resumed }: OfferedDial,
  { login, mfaAtMs }: DialRequester,
  request: GrantRequest,
  { mfa }: Grant,
  nowMs: number,
): string | undefined {
  if (open.resume === undefined) return findMfaDenial(mfa, request, mfaAtMs, nowMs);
  if (resumed === undefined || resumed.requester.login === login) return undefined;
  return findMfaDenial(mfa, request, mfaAtMs, resumed.issuedAtMs);
}
