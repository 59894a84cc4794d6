import type { AuditLog } from '@xylem/audit';
import { formatLabels } from '@xylem/policy/labels';
import { IDENTITIES_PREFIX, TOKENS_PREFIX, decodeIdentity, decodeToken } from '@xylem/pki';
import type { IdentityRecord, JoinRole, RotationBlockers, TokenRecord } from '@xylem/pki';
import type { MethodBinding } from '@xylem/grpc';
import { formatCaPin } from '@xylem/api';
import { format1TokenSources } from '@xylem/wire';
import { AdminService, admin } from '@xylem/wire/admin';
import { LabelStore } from '../labels/label-store.ts';
import type { AccessServices } from '../access/open-access.ts';
import type { RegistryAuthorizer } from '../api/authorizer.ts';
import { IdentityStore } from './identities.ts';
import type { CaService } from './ca-service.ts';
import { CaRotation } from './rotation.ts';
import { policyMethods } from '../policy/operations.ts';
import type { UserStore } from '../users/users.ts';
import type { FleetServices } from '../fleet/open-fleet.ts';
import { isRemovedEphemeralDevice } from '../fleet/sweeper.ts';
import { fleetMethods, fleetTokenToWire } from '../fleet/operations.ts';
import { labelMethods } from '../labels/operations.ts';
import { adminMethod } from '../api/method.ts';
import { siteMethods } from '../membership/site-operations.ts';
import { getUserState, isRevokedPredecessor } from '../users/identity-state.ts';
import { userMethods } from '../users/operations.ts';
import { readPage } from '../api/paging.ts';
import { RegistryRequestError } from '../errors.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import { isTokenUsable } from './join-tokens.ts';
import type { JoinTokenStore } from './join-tokens.ts';

export interface AdminMethodDeps {
  readonly domain: string;
  /** The host:port of the root proxies' load balancer, or an empty string if it is not configured. */
  readonly root: string;
  readonly authorizer: RegistryAuthorizer;
  readonly access: AccessServices;
  readonly audit: AuditLog;
  readonly caService: CaService;
  readonly fleet: FleetServices;
  /** The longest lifetime of any certificate. */
  readonly longestTtlMs: number;
  /** Returns the state of the ACME certificate, or undefined if ACME is not configured. */
  readonly webCertificate: () => admin.GetAuthorityResponse['webCertificate'];
}

/** Returns the handlers for the unary AdminService methods. */
export function adminMethods(deps: AdminMethodDeps): readonly MethodBinding[] {
  const { domain, root, authorizer, access, audit, caService, fleet, longestTtlMs } = deps;
  const { store, tokens, keyring } = caService;
  const now = (): number => Date.now();
  const identities = new IdentityStore({ domain, store, audit, longestTtlMs, now });
  const pin = (): string => formatCaPin(keyring.rootPem);
  const rotation = new CaRotation({ domain, store, identities, audit, now });
  const labels = new LabelStore(store, audit);
  return [
    ...identityMethods(authorizer, store, identities, access.users),
    ...userMethods({ authorizer, store, access, root, pin }),
    ...policyMethods(authorizer, access.policies, access.activePolicy),
    ...tokenMethods(authorizer, store, tokens, fleet),
    ...fleetMethods({ authorizer, store, audit, fleet }),
    ...siteMethods({ authorizer, store, identities, tokens, fleet, labels, activePolicy: access.activePolicy }),
    ...labelMethods({ authorizer, store, labels, activePolicy: access.activePolicy }),
    ...caMethods(deps, rotation),
  ];
}

/** Returns the handlers for ListIdentities, Unlock and Revoke. */
function identityMethods(
  authorizer: RegistryAuthorizer,
  store: RegistryStore,
  identities: IdentityStore,
  users: Pick<UserStore, 'withdraw'>,
): readonly MethodBinding[] {
  return [
    adminMethod(authorizer, AdminService.listIdentities, async (request) => {
      const filter = (record: IdentityRecord): boolean =>
        !isRemovedEphemeralDevice(record) && !isRevokedPredecessor(store.mirror, record);
      const { records, nextPageToken } = await readPage(
        { store, prefix: IDENTITIES_PREFIX, decode: decodeIdentity, filter },
        request,
      );
      const listed = records
        .map(identityToWire)
        .map((record) => ({ ...record, ...getUserState(store.mirror, record) }));
      return { identities: listed, nextPageToken };
    }),
    adminMethod(authorizer, AdminService.unlock, async ({ identity }) => ({
      unlocked: await identities.isRevoked(identity),
    })),
    adminMethod(authorizer, AdminService.revoke, async ({ identity, reason }, actor) => {
      // Revoke first, so that a stolen login cannot add again what is withdrawn.
      await identities.revoke(identity, reason, actor);
      if (identity.startsWith('user/')) await users.withdraw(identity.slice('user/'.length), actor);
      return {};
    }),
  ];
}

function identityToWire(record: IdentityRecord): admin.IdentityRecord {
  const { identity, generation, issuedAtMs, notAfterMs, revoked } = record;
  return {
    identity,
    generation: BigInt(generation),
    issuedAtMs: BigInt(issuedAtMs),
    notAfterMs: BigInt(notAfterMs),
    state: revoked === undefined ? 'active' : 'revoked',
    detail: revoked?.reason ?? '',
  };
}

/** Returns the handlers for AddToken, ListTokens and RemoveToken. */
function tokenMethods(
  authorizer: RegistryAuthorizer,
  store: RegistryStore,
  tokens: JoinTokenStore,
  fleet: FleetServices,
): readonly MethodBinding[] {
  return [
    adminMethod(authorizer, AdminService.addToken, async (request, actor) => {
      const { leaf, name, ttlSeconds } = request;
      const role = roleFromWire(request.role);
      const sources = [...(request.sourceRanges?.ranges ?? []), ...format1TokenSources(request)];
      const made = await tokens.add(
        { role, leaf, name, ttlSeconds, sources, labels: request.labels?.pairs ?? [] },
        actor,
      );
      const { fingerprint, expiresAtMs, ranges } = made;
      const sourceRanges = ranges.length === 0 ? undefined : { ranges: [...ranges] };
      const labels = made.labels && { pairs: formatLabels(made.labels) };
      return { token: made.text.reveal(), fingerprint, expiresAtMs: BigInt(expiresAtMs), sourceRanges, labels };
    }),
    adminMethod(authorizer, AdminService.listTokens, async (request) => {
      const filter = (record: TokenRecord): boolean => isTokenUsable(record, Date.now());
      const { records, nextPageToken } = await readPage(
        { store, prefix: TOKENS_PREFIX, decode: decodeToken, filter },
        request,
      );
      const fleetTokens = nextPageToken === '' ? await fleet.tokens.list() : [];
      return { tokens: [...records.map(tokenToWire), ...fleetTokens.map(fleetTokenToWire)], nextPageToken };
    }),
    adminMethod(authorizer, AdminService.removeToken, async ({ fingerprint }, actor) => ({
      removed: (await tokens.remove(fingerprint, actor)) || (await fleet.tokens.remove(fingerprint, actor)),
    })),
  ];
}

function tokenToWire(record: TokenRecord): admin.Token {
  return {
    fingerprint: record.hash.slice(0, 8),
    role: ROLES[record.role],
    leaf: record.leaf,
    name: record.name,
    expiresAtMs: BigInt(record.expiresAtMs),
    createdBy: record.createdBy,
    sourceRanges: record.sources && { ranges: [...record.sources.ranges] },
    labels: record.labels && { pairs: formatLabels(record.labels) },
  };
}

const ROLES: Readonly<Record<JoinRole, admin.Role>> = {
  agent: admin.Role.ROLE_AGENT,
  proxy: admin.Role.ROLE_PROXY,
};

function roleFromWire(role: admin.Role): JoinRole {
  switch (role) {
    case admin.Role.ROLE_AGENT:
      return 'agent';
    case admin.Role.ROLE_PROXY:
      return 'proxy';
    default:
      throw new RegistryRequestError('invalid', 'a join token requires a role', 'use agent or proxy');
  }
}

/** Returns the handlers for GetAuthority and RotateAuthority. */
function caMethods(
  { authorizer, domain, webCertificate }: AdminMethodDeps,
  rotation: CaRotation,
): readonly MethodBinding[] {
  return [
    adminMethod(authorizer, AdminService.getAuthority, async () => {
      const { trust, behind } = await rotation.describe();
      return {
        domain,
        phase: trust.phase,
        generation: BigInt(trust.generation),
        roots: trust.roots.map(({ fingerprint, notAfterMs, state }) => ({
          fingerprint,
          notAfterMs: BigInt(notAfterMs),
          state,
        })),
        ...behindToWire(behind),
        webCertificate: webCertificate(),
      };
    }),
    adminMethod(authorizer, AdminService.rotateAuthority, async ({ step, force }, actor) => {
      authorizer.requireLocalAdmin(AdminService.rotateAuthority.path, actor);
      const { trust, behind } = await rotation.step(directionFromWire(step), force, actor);
      return { phase: trust.phase, ...behindToWire(behind) };
    }),
  ];
}

function behindToWire({
  members,
  users,
  usersUntilMs,
}: RotationBlockers): Pick<admin.RotateAuthorityResponse, 'behind' | 'usersUntilMs'> {
  return { behind: [...members, ...users], usersUntilMs: BigInt(usersUntilMs) };
}

function directionFromWire(step: admin.RotationStep): 'forward' | 'back' {
  switch (step) {
    case admin.RotationStep.ROTATION_STEP_FORWARD:
      return 'forward';
    case admin.RotationStep.ROTATION_STEP_BACK:
      return 'back';
    default:
      throw new RegistryRequestError('invalid', 'invalid rotation step', 'specify forward or back');
  }
}
