import { status as Status } from '@grpc/grpc-js';
import type { MethodDefinition } from '@grpc/grpc-js';
import { AuditError } from '@xylem/audit';
import { handleUnary, StatusError } from '@xylem/grpc';
import type { MethodBinding } from '@xylem/grpc';
import { REGISTRY_METHOD_ROLES } from './authorizer.ts';
import type { RegistryAuthorizer } from './authorizer.ts';
import { RegistryRequestError } from '../errors.ts';
import type { RegistryErrorCode } from '../errors.ts';
import { RecordError, StoreDownError } from '../store/registry-store.ts';

type AdminMethod = Parameters<RegistryAuthorizer['admin']>[0];

/**
 * Binds an AdminService method. The binding requires an administrator and converts errors to gRPC statuses.
 *
 * @param handle Receives the administrator's identity, such as `user/alice`, for the audit log.
 */
export function adminMethod<Request, Response>(
  authorizer: RegistryAuthorizer,
  method: MethodDefinition<Request, Response>,
  handle: (request: Request, actor: string) => Promise<Response>,
): MethodBinding {
  const { path } = method;
  if (!isAdminMethod(path)) throw new Error(`bug in registry: ${path} is not listed as an admin method`);
  return handleUnary(method, async (request, { peer }) => {
    const actor = authorizer.admin(path, peer);
    try {
      return await handle(request, actor);
    } catch (error) {
      throw toRegistryStatusError(error);
    }
  });
}

function isAdminMethod(path: string): path is AdminMethod {
  return Object.entries(REGISTRY_METHOD_ROLES).some(([method, role]) => method === path && role === 'admin');
}

const CODES: Readonly<Record<RegistryErrorCode, number>> = {
  invalid: Status.INVALID_ARGUMENT,
  'token-refused': Status.PERMISSION_DENIED,
  'token-mismatch': Status.PERMISSION_DENIED,
  'certificate-refused': Status.PERMISSION_DENIED,
  revoked: Status.FAILED_PRECONDITION,
  'name-taken': Status.ALREADY_EXISTS,
  replaced: Status.ABORTED,
  absent: Status.FAILED_PRECONDITION,
  behind: Status.FAILED_PRECONDITION,
  unavailable: Status.UNAVAILABLE,
  exists: Status.ALREADY_EXISTS,
  conflict: Status.ABORTED,
  denied: Status.PERMISSION_DENIED,
};

/** Converts an expected error to a StatusError. Others pass through; the server logs them and hides the details. */
export function toRegistryStatusError(error: unknown): unknown {
  if (error instanceof RegistryRequestError) {
    const detail = error.remedy === '' ? error.message : `${error.message}; ${error.remedy}`;
    return new StatusError(CODES[error.code], detail, { cause: error });
  }
  if (error instanceof StoreDownError || error instanceof AuditError) {
    return new StatusError(Status.UNAVAILABLE, error.message, { cause: error });
  }
  if (error instanceof RecordError) return new StatusError(Status.INTERNAL, error.message, { cause: error });
  return error;
}
