import { RegistryRequestError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import { IDENTITIES_PREFIX, decodeIdentity } from '@xylem/pki';
import type { IdentityRecord } from '@xylem/pki';
import { AdminService, admin } from '@xylem/wire/admin';
import { trackLosses } from '../../accounts/users/user-losses.ts';
import { listSshServers } from '../../machines/inventory/inventory.ts';
import type { CallContext, Operation } from '../../api/services.ts';
import { readPage } from '../../store/paging.ts';
import { isRemovedEphemeralDevice } from '../../machines/fleet/sweeper.ts';
import { isUnlisted } from '../identities/identities.ts';
import { getUserState, isRevokedPredecessor } from '../../accounts/users/identity-state.ts';
import { isCompromised } from './retired-roots.ts';
import type { LaggingService, LeftBehind } from './rotation-refusal.ts';
import { SSH_REPLACEMENT_KEY } from './ssh-secrets.ts';

/** Keeps the response of a large fleet small. */
const MAX_SSH_SERVERS = 1_000;

/** Operations that list and revoke identities, and that inspect and rotate the CA. */
export const CA_OPERATIONS: readonly Operation[] = [
  operation(AdminService.listIdentities, {
    route: 'GET /v1/identities',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: async (request, { store }) => {
      const filter = (record: IdentityRecord): boolean =>
        !isUnlisted(record) && !isRemovedEphemeralDevice(record) && !isRevokedPredecessor(store.mirror, record);
      const prefix = request.leaf ? `${IDENTITIES_PREFIX}leaf/${request.leaf}/` : IDENTITIES_PREFIX;
      const page = await readPage({ store, prefix, decode: decodeIdentity, filter }, request);
      const identities = page.records
        .map(identityToWire)
        .map((each) => ({ ...each, ...getUserState(store.mirror, each) }));
      return { identities, nextPageToken: page.nextPageToken };
    },
  }),
  operation(AdminService.unlock, {
    caller: 'admin',
    viaRootProxy: 'recent-login',
    handle: async ({ identity }, { identities }) => ({ unlocked: await identities.isRevoked(identity) }),
  }),
  operation(AdminService.revoke, {
    route: 'POST /v1/identities/revoke',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    handle: async ({ identity, reason, unlist }, { identities, access, actor }) => {
      const listLosses = identity.startsWith('user/')
        ? await trackLosses(access, identity.slice('user/'.length))
        : undefined;
      // Revoke first, so that a stolen login cannot re-add the credentials that `withdraw` removes.
      await identities.revoke(identity, reason, actor, unlist);
      if (identity.startsWith('user/')) await access.users.withdraw(identity.slice('user/'.length), actor);
      return { warnings: (await listLosses?.()) ?? [] };
    },
  }),
  operation(AdminService.getAuthority, {
    route: 'GET /v1/ca',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    needsBuiltInCa: true,
    handle: async (_request, { rotation, domain, webCertificate, selfSigned, store }) => {
      const { trust, retired, behind, lagging } = await rotation.describe();
      const roots = trust.roots.map(({ fingerprint, notAfterMs, state }) => ({
        fingerprint,
        notAfterMs: BigInt(notAfterMs),
        state,
      }));
      const retiredRoots = retired
        .toSorted((a, b) => a.retiredAtMs - b.retiredAtMs)
        .map((root) => ({
          fingerprint: root.fingerprint,
          notAfterMs: BigInt(root.notAfterMs),
          state: isCompromised(root) ? 'compromised' : 'retired',
        }));
      const generation = BigInt(trust.generation);
      const replacedAt = store.mirror.get(SSH_REPLACEMENT_KEY);
      return {
        domain,
        phase: trust.phase,
        generation,
        roots,
        ...behindToWire(behind),
        webCertificate: webCertificate(),
        selfSigned: await selfSigned.describe(),
        lagging: lagging.map(laggingToWire),
        retiredRoots,
        newSshKeys: replacedAt === undefined ? undefined : describeNewSshKeys(store, Number(replacedAt)),
      };
    },
  }),
  operation(AdminService.rotateAuthority, {
    route: 'POST /v1/ca/rotate',
    caller: 'local-admin',
    viaRootProxy: 'never',
    needsBuiltInCa: true,
    handle: async ({ step, force, newSshKeys }, { rotation, store, actor }) => {
      const result = await rotation.step(directionFromWire(step), force, actor, newSshKeys);
      return {
        phase: result.trust.phase,
        ...behindToWire(result.behind),
        leftBehind: result.leftBehind.map(laggingToWire),
        newSshKeys: result.hasNewSshKeys ? describeNewSshKeys(store, Date.now()) : undefined,
        keepsSshKeys: !result.hasNewSshKeys,
      };
    },
  }),
  operation(AdminService.distrustAuthority, {
    route: 'POST /v1/ca/distrust',
    caller: 'local-admin',
    viaRootProxy: 'never',
    mayRemoveAccess: true,
    needsBuiltInCa: true,
    handle: async ({ fingerprint, force }, { rotation, store, actor }) => {
      const { trust, leftBehind, hasNewSshKeys } = await rotation.distrust(fingerprint, force, actor);
      const newSshKeys = hasNewSshKeys ? describeNewSshKeys(store, Date.now()) : undefined;
      return { phase: trust.phase, leftBehind: leftBehind.map(laggingToWire), newSshKeys };
    },
  }),
];

function describeNewSshKeys({ mirror }: CallContext['store'], atMs: number): admin.SshKeyReplacement {
  const servers = listSshServers(mirror);
  return { replacedAtMs: BigInt(atMs), servers: servers.slice(0, MAX_SSH_SERVERS), serverCount: servers.length };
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
    ...(record.lineage?.isUnattended === true && { unattendedReturn: true }),
  };
}

function laggingToWire(service: LaggingService): admin.LaggingService {
  return { ...service, lastSeenMs: BigInt(Math.max(0, service.lastSeenMs)) };
}

function behindToWire({
  services,
  users,
  usersUntilMs,
}: LeftBehind): Pick<admin.RotateAuthorityResponse, 'behind' | 'usersUntilMs'> {
  return { behind: [...services.map(({ identity }) => identity).sort(), ...users], usersUntilMs: BigInt(usersUntilMs) };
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
