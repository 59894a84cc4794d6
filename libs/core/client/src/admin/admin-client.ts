import { BUSY_RETRY_MS } from '@xylem/base';
import { StatusError } from '@xylem/grpc';
import type { GrpcChannel } from '@xylem/grpc';
import { clientTransport, ConnectError } from '@xylem/net';
import { EXPIRED_ROOT_REMEDY, describeExpiredRoot, findExpiredRoot } from '@xylem/pki';
import { MAX_ANSWER_BYTES } from '@xylem/wire';
import { AdminService } from '@xylem/wire/admin';
import { localRegistryAddress, openAdminRoute } from './admin-route.ts';
import type { AdminFlags, AdminRoute } from './admin-route.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { withProgress } from '../terminal/progress.ts';
import { CommandChannel } from '../cluster/command-channel.ts';
import { refusedLoginRemedy } from '../cluster/root-proxy-client.ts';
import { fromGrpcError, isUnimplemented } from '../cluster/status-error.ts';

export type { AdminFlags };

/** An administrator's connection to a registry, and the deadline for each call. */
export interface Registry {
  readonly channel: GrpcChannel;
  readonly deadlineMs: number;
  /**
   * Replaces `deadlineMs` for a call that sets a password, because the call may wait in the registry's password hashing
   * queue.
   */
  readonly passwordDeadlineMs?: number;
}

type RouteKind = Pick<AdminRoute, 'adminDir' | 'isThroughRootProxy'> & Partial<Pick<AdminRoute, 'tls'>>;

const DEFAULT_TIMEOUT_MS = 10_000;

/** gRPC status codes. */
const PERMISSION_DENIED = 7;
const UNIMPLEMENTED = 12;

/** Connects to a registry as an administrator, calls `run`, and closes the connection. Rejects with a CommandError. */
export async function withRegistry<T>(
  flags: AdminFlags,
  run: (registry: Registry) => Promise<T>,
  maxMessageBytes = MAX_ANSWER_BYTES,
): Promise<T> {
  const deadlineMs = parseTimeout(flags);
  const passwordDeadlineMs = flags.timeoutMs === undefined ? deadlineMs + BUSY_RETRY_MS : deadlineMs;
  const route = openAdminRoute(flags);
  const { address, proxy, tls, serverName } = route;
  const channel = new CommandChannel({
    address,
    proxy,
    transport: route.isThroughRootProxy ? clientTransport() : undefined,
    tls,
    serverName,
    timeoutMs: deadlineMs,
    maxMessageBytes,
  });
  try {
    await withProgress('connecting to a registry', channel.connect());
    return await withProgress('waiting for a registry', run({ channel, deadlineMs, passwordDeadlineMs }));
  } catch (error) {
    throw toAdminError(error, route);
  } finally {
    channel.close();
    tls.close();
  }
}

/** Reports whether the registry uses an external CA (`tls.*`). Such a registry has no record of issued certificates. */
export async function hasExternalCa({ channel, deadlineMs }: Registry): Promise<boolean> {
  try {
    await channel.unary(AdminService.getAuthority, {}, deadlineMs);
    return false;
  } catch (error) {
    if (isUnimplemented(error)) return true;
    throw error;
  }
}

export function parseTimeout({ timeoutMs }: AdminFlags): number {
  if (timeoutMs === undefined) return DEFAULT_TIMEOUT_MS;
  const parsed = Number(timeoutMs);
  if (Number.isInteger(parsed) && parsed > 0 && parsed <= 600_000) return parsed;
  const quoted = JSON.stringify(timeoutMs);
  throw new CommandError(STATUS.usage, `invalid --timeout-ms ${quoted}; use a whole number from 1 to 600000`);
}

export function toAdminError(error: unknown, route: RouteKind): unknown {
  const expired = error instanceof ConnectError && findExpiredRoot(route.tls?.current().ca ?? '', Date.now());
  if (expired)
    return new CommandError(STATUS.unavailable, `${describeExpiredRoot(expired)}; ${EXPIRED_ROOT_REMEDY}`, {
      cause: error,
    });
  if (error instanceof ConnectError)
    return new CommandError(STATUS.unavailable, `${error.message}; ${connectRemedy(error, route)}`, { cause: error });
  if (!(error instanceof StatusError)) return error;
  switch (error.code) {
    case UNIMPLEMENTED:
      return fromGrpcError(
        'the registry',
        error,
        'unless the address belongs to a root proxy or the registry uses an external CA (tls.*), the registry is older than this command; upgrade the server first',
      );
    case PERMISSION_DENIED:
      return fromGrpcError('the registry', error, denialRemedy(error, route));
    default:
      return fromGrpcError('the registry', error);
  }
}

function connectRemedy({ stage, reason }: ConnectError, { adminDir, isThroughRootProxy }: RouteKind): string {
  if (reason === 'packet-size') return 'then run this command again';
  if (isThroughRootProxy) {
    return stage === 'tls'
      ? 'the registry may be down; try xylem doctor, or run this command on the server'
      : 'try: xylem doctor';
  }
  // A registry closes new connections when it is out of file descriptors.
  if (reason === 'server-closed') return "see the registry's log, or xylem doctor, for the cause";
  return adminDir === undefined || localRegistryAddress(adminDir) === undefined
    ? 'set the registry address with --registry (default port 7100)'
    : 'check that xylem server or the registry is running on this machine';
}

function denialRemedy({ reason }: StatusError, { adminDir }: RouteKind): string {
  if (adminDir !== undefined) return `credentials were read from ${adminDir}`;
  return reason === 'revoked' || reason === 'deactivated'
    ? refusedLoginRemedy(reason)
    : 'xylem whoami shows your login';
}
