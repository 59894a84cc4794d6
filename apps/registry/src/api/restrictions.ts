import { status as Status } from '@grpc/grpc-js';
import { handleUnary, StatusError } from '@xylem/grpc';
import type { MethodBinding } from '@xylem/grpc';
import { RenewalService } from '@xylem/wire';
import { AdminService } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import type { RegistrySettings } from '../config.ts';

/** Methods that issue credentials of the built-in CA or administer it. */
const CA_METHODS: ReadonlySet<string> = new Set(
  [
    AdminService.addToken,
    AdminService.listTokens,
    AdminService.removeToken,
    AdminService.addFleetToken,
    AdminService.listDevices,
    AdminService.decideDevice,
    AdminService.getAuthority,
    AdminService.rotateAuthority,
    RegistryService.logIn,
    RegistryService.logInBySsh,
    RenewalService.renew,
  ].map(({ path }) => path),
);

/** Rejects session requests, because a session would let a root proxy sign dials on a user's behalf. */
const REFUSE_SESSIONS = handleUnary(RegistryService.getSession, () =>
  Promise.reject(
    new StatusError(
      Status.PERMISSION_DENIED,
      'grants.requireSigned allows only dials that the xylem client signs; use xylem connect, forward or proxy',
    ),
  ),
);

/** Applies `tls.*` and `grants.requireSigned` to the methods that a registry serves. */
export function restrictMethods(
  { tls, grants }: Pick<RegistrySettings, 'tls' | 'grants'>,
  methods: readonly MethodBinding[],
): readonly MethodBinding[] {
  return methods
    .filter(({ path }) => tls === undefined || !CA_METHODS.has(path))
    .map((method) =>
      grants?.requireSigned === true && method.path === REFUSE_SESSIONS.path ? REFUSE_SESSIONS : method,
    );
}
