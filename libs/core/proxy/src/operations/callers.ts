/** Checks, from the client certificate and the policy, that a caller has the role that an operation requires. */
import { status } from '@grpc/grpc-js';
import type { StreamPeer } from '@xylem/connection';
import { StatusError } from '@xylem/grpc';
import { describeIdentity, formatActor, isLogin, parseIdentity } from '@xylem/pki';
import type { Identity } from '@xylem/pki';
import { isShareSite } from '@xylem/policy';
import type { DialAuthorizer } from '../auth/authorizer.ts';

/** The type of certificate that each role needs. Administrators also have the `auditor` role. */
const CERTIFICATE_OF_ROLE = {
  agent: 'agent',
  'agent-or-share': 'agent',
  'root-proxy': 'proxy',
  user: 'user',
  auditor: 'user',
  admin: 'user',
} as const;

export type Role = keyof typeof CERTIFICATE_OF_ROLE;
export type Caller<Of extends Role> = Extract<
  Identity,
  {
    readonly kind:
      | (typeof CERTIFICATE_OF_ROLE)[Of]
      | { user: 'delegate'; 'agent-or-share': 'share' }[Of & ('user' | 'agent-or-share')];
  }
>;

export interface Permission<Of extends Role = Role> {
  readonly path: string;
  readonly caller: Of;
  /** Whether a delegated login counts as a `user`. The handler must then enforce the delegation's scope. */
  readonly acceptsDelegation?: boolean;
  /** The error message for a user who lacks the required `auditor` or `admin` role. */
  readonly refusal?: string;
}

/** A request that the caller's role does not permit. */
export interface DeniedRequest {
  /** The identity in the caller's certificate, or `anonymous`. */
  readonly actor: string;
  readonly delegate?: string | undefined;
  readonly subject: string;
  readonly source: string;
  readonly detail: string;
}

export interface RoleGuard {
  readonly domain: string;
  readonly roles: Pick<DialAuthorizer, 'isAdmin' | 'mayAudit'>;
  /** Audits a call that was made with the wrong type of certificate. */
  readonly denied: (denied: DeniedRequest) => void;
}

type Peer = Pick<StreamPeer, 'uris' | 'address'>;

/**
 * Returns the identity in the caller's verified certificate. Throws PERMISSION_DENIED if the caller lacks the required
 * role.
 */
export function authorize<Of extends Role>(
  { path, caller: role, acceptsDelegation = false, refusal = 'your role does not allow this' }: Permission<Of>,
  peer: Peer,
  { domain, roles, denied }: RoleGuard,
): Caller<Of> {
  const identity = parseIdentity(peer.uris, domain);
  if (identity.kind !== 'problem' && hasCertificateOf(role, identity, acceptsDelegation)) {
    if (isListedAs(role, identity, roles)) return identity;
    throw new StatusError(status.PERMISSION_DENIED, refusal, { reason: 'role' });
  }
  const detail =
    identity.kind === 'problem'
      ? identity.detail
      : identity.kind === 'delegate'
        ? `${describeIdentity(identity)} may only list and connect to its nodes`
        : `${describeIdentity(identity)} may not call ${path}: the method requires a certificate of type ${CERTIFICATE_OF_ROLE[role]}`;
  const delegated = identity.kind === 'delegate' && { delegate: identity.delegation.name };
  denied({ actor: formatActor(identity, domain), ...delegated, subject: path, source: peer.address, detail });
  throw new StatusError(status.PERMISSION_DENIED, detail, identity.kind === 'delegate' ? { reason: 'role' } : {});
}

function hasCertificateOf<Of extends Role>(
  role: Of,
  identity: Identity,
  acceptsDelegation: boolean,
): identity is Caller<Of> {
  if (role === 'agent-or-share') return mayHoldTunnel(identity);
  return identity.kind === 'delegate'
    ? acceptsDelegation && role === 'user'
    : identity.kind === CERTIFICATE_OF_ROLE[role];
}

function isListedAs(role: Role, identity: Identity, roles: RoleGuard['roles']): boolean {
  if (role === 'admin') return identity.kind === 'user' && roles.isAdmin(identity.user);
  return role !== 'auditor' || (identity.kind === 'user' && roles.mayAudit(identity.user));
}

/** Only a share's own identity serves a share's site, even if a registry of 0.8 has let a machine join under that name. */
function mayHoldTunnel(identity: ReturnType<typeof parseIdentity>): identity is Caller<'agent-or-share'> {
  return 'leaf' in identity && identity.kind === (isShareSite(identity.leaf) ? 'share' : 'agent');
}

/** Whether the peer is the agent of a machine or of a share. */
export function isAgent({ uris }: Pick<StreamPeer, 'uris'>, domain: string): boolean {
  return 'leaf' in parseIdentity(uris, domain);
}

/**
 * Identifies the agent, share, user or root proxy that opened a lane, and rejects all other identities. A root proxy needs the
 * peer port, so that its key cannot forward a dial from outside the private network, where a site proxy keeps it.
 */
export function authorizeLane(
  peer: Peer,
  { domain, denied }: RoleGuard,
  port: 'public' | 'peer',
): Exclude<Identity, { kind: 'registry' }> | { readonly kind: 'problem'; readonly detail: string } {
  const identity = parseIdentity(peer.uris, domain);
  if (mayHoldTunnel(identity) || isLogin(identity) || (identity.kind === 'proxy' && port === 'peer')) return identity;
  const rule = identity.kind === 'proxy' ? 'may open a lane only on the peer port' : 'may not open a lane';
  const detail = identity.kind === 'problem' ? identity.detail : `${describeIdentity(identity)} ${rule}`;
  denied({ actor: formatActor(identity, domain), subject: 'lane', source: peer.address, detail });
  return { kind: 'problem', detail };
}
