import type { access } from '@xylem/wire/access';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { DescribeAgents } from '../upgrades.ts';

/** Calls a unary method. */
export type Call = <Request, Response>(method: Method<Request, Response>, request: Request) => Promise<Response>;

interface Method<Request, Response> {
  readonly path: string;
  readonly requestStream: boolean;
  readonly responseStream: boolean;
  readonly requestSerialize: (value: Request) => Buffer;
  readonly requestDeserialize: (bytes: Buffer) => Request;
  readonly responseSerialize: (value: Response) => Buffer;
  readonly responseDeserialize: (bytes: Buffer) => Response;
}

/** What the checks may read. A check is skipped if a source that it needs is absent. */
export interface Sources {
  readonly status?: access.GetStatusResponse | undefined;
  /** How far the caller's clock is ahead of the root proxy's, if the caller signs dials. */
  readonly clientAheadMs?: number;
  readonly describeAgents?: DescribeAgents | undefined;
  readonly searchAudit?: (request: access.SearchAuditRequest) => Promise<access.SearchAuditResponse>;
  /** Calls a registry as an administrator or an auditor. */
  readonly registry?: Call;
  /** Whether an error means that the method is unavailable, as in a registry with an external CA. */
  readonly isUnsupported?: (error: unknown) => boolean;
}

/** Caches the user list, which is expensive and needed by several checks. The key is the `Call`, unique to each run. */
const usersByRun = new WeakMap<Call, Promise<readonly admin.User[]>>();

export function fetchUsers(call: Call): Promise<readonly admin.User[]> {
  const users =
    usersByRun.get(call) ??
    fetchAllPages((page) => call(AdminService.listUsers, { ...page, name: '' })).then((pages) =>
      pages.flatMap((page) => page.users),
    );
  usersByRun.set(call, users);
  return users;
}
