import { RegistryRequestError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import type { access } from '@xylem/wire/access';
import { AdminService, admin } from '@xylem/wire/admin';
import { isCompromised } from './retired-roots.ts';
import type { LaggingService, LeftBehind } from './rotation-refusal.ts';
import { SSH_REPLACEMENT_KEY } from './ssh-secrets.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { SelfSignedCertificates } from '../web/self-signed.ts';
import type { CaRotation } from './rotation.ts';

interface Services {
  readonly domain: string;
  readonly store: RegistryStore;
  /** Returns the state of the ACME certificate, or undefined if no name needs one. */
  readonly webCertificate: () => access.WebCertificateStatus | undefined;
  readonly selfSigned: SelfSignedCertificates;
  readonly rotation: CaRotation;
  readonly listSshServers: () => readonly string[];
}

/** Keeps the response of a large fleet small. */
const MAX_SSH_SERVERS = 1_000;

/** Operations that inspect and rotate the CA. */
export const CA_OPERATIONS: readonly Operation<Services>[] = [
  operation(AdminService.getAuthority, {
    route: 'GET /v1/ca',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    needsBuiltInCa: true,
    handle: async (_request, { rotation, domain, webCertificate, selfSigned, store, listSshServers }) => {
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
        newSshKeys: replacedAt === undefined ? undefined : describeNewSshKeys(listSshServers(), Number(replacedAt)),
      };
    },
  }),
  operation(AdminService.rotateAuthority, {
    route: 'POST /v1/ca/rotate',
    caller: 'local-admin',
    viaRootProxy: 'never',
    needsBuiltInCa: true,
    handle: async ({ step, force, newSshKeys }, { rotation, listSshServers, actor }) => {
      const result = await rotation.step(directionFromWire(step), force, actor, newSshKeys);
      return {
        phase: result.trust.phase,
        ...behindToWire(result.behind),
        leftBehind: result.leftBehind.map(laggingToWire),
        newSshKeys: result.hasNewSshKeys ? describeNewSshKeys(listSshServers(), Date.now()) : undefined,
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
    handle: async ({ fingerprint, force }, { rotation, listSshServers, actor }) => {
      const { trust, leftBehind, hasNewSshKeys } = await rotation.distrust(fingerprint, force, actor);
      const newSshKeys = hasNewSshKeys ? describeNewSshKeys(listSshServers(), Date.now()) : undefined;
      return { phase: trust.phase, leftBehind: leftBehind.map(laggingToWire), newSshKeys };
    },
  }),
];

function describeNewSshKeys(servers: readonly string[], atMs: number): admin.SshKeyReplacement {
  return { replacedAtMs: BigInt(atMs), servers: servers.slice(0, MAX_SSH_SERVERS), serverCount: servers.length };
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
