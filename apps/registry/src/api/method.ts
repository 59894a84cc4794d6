import type { MethodDefinition } from '@grpc/grpc-js';
import { handleUnary } from '@xylem/grpc';
import type { MethodBinding } from '@xylem/grpc';
import { REGISTRY_METHOD_ROLES } from './authorizer.ts';
import type { RegistryAuthorizer } from './authorizer.ts';
import { toStatusError } from '../errors.ts';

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
      throw toStatusError(error);
    }
  });
}

function isAdminMethod(path: string): path is AdminMethod {
  return Object.entries(REGISTRY_METHOD_ROLES).some(([method, role]) => method === path && role === 'admin');
}
