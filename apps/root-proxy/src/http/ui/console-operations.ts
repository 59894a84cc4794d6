/** The operations behind the web UI's console: the session, gRPC methods and downloads. */
import { AdminService } from '@xylem/wire/admin';
import type { WebAppProxy } from '../apps/apps.ts';
import { nameOwner } from '../apps/handover.ts';
import { sendJsonResponse, sendResponse, withLargeBody } from '@xylem/proxy/http/respond';
import type { BrowserSessions } from '../../auth/browser-sessions.ts';
import type { BrowserRpcBridge } from './rpc-bridge.ts';
import type { BinaryDownload } from './binary-download.ts';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { countWaitingDevices } from './waiting-devices.ts';
import { socketOperation, webOperation } from '@xylem/proxy/operations/operation';
import type { Operation, UserWebCall } from '@xylem/proxy/operations/operation';

/** Maximum request size. Equals the limit for the same methods over gRPC. */
const MAX_CALL_BYTES = 131_072;
const MAX_POLICY_CALL_BYTES = 1_048_576;

export interface ConsoleServices {
  readonly proxy: string;
  readonly authorizer: Pick<DialAuthorizer, 'isAdmin' | 'mayAudit' | 'overview'>;
  readonly apps: WebAppProxy;
  readonly browsers: BrowserSessions;
  readonly calls: BrowserRpcBridge;
  readonly program: BinaryDownload;
}

export const CONSOLE_OPERATIONS: readonly Operation<ConsoleServices>[] = [
  webOperation({
    route: 'GET /api/session',
    caller: 'user',
    handle: ({ response, principal }, { proxy, authorizer, apps, browsers }) => {
      const { user, notAfterMs, token } = principal;
      const rights = { isAdmin: authorizer.isAdmin(user), mayAudit: authorizer.mayAudit(user) };
      const own = apps.of(user);
      const hasOnlyApps = own.length > 0 && !rights.mayAudit && !authorizer.overview.hasMoreThanApps(user);
      const [receipt, owner] = [browsers.receiptFor(token), nameOwner(principal)];
      sendJsonResponse(response, { user, notAfterMs, proxy, ...rights, apps: own, hasOnlyApps, receipt, owner });
    },
  }),
  // The next three operations call gRPC methods, which authorise the user themselves, here or at a registry.
  webOperation({ route: 'POST /rpc/*', caller: 'user', handle: callMethod }),
  socketOperation({
    route: 'WEBSOCKET /live/*',
    caller: 'user',
    accept:
      (method, { calls }) =>
      (socket, authenticate) =>
        calls.repeat(`/${method}`, socket, authenticate),
  }),
  webOperation({
    route: 'GET /api/waiting-devices',
    caller: 'user',
    handle: async ({ response, principal }, { calls }) =>
      sendJsonResponse(response, { count: await countWaitingDevices(calls, principal) }),
  }),
  webOperation({
    route: 'GET /.well-known/jwks.json',
    caller: 'anyone',
    handle: ({ response }, { browsers }) =>
      sendResponse(response, 200, browsers.keySet, { 'Content-Type': 'application/json' }),
  }),
  webOperation({
    route: 'GET /api/program',
    caller: 'user',
    handle: async ({ response, principal }, { program }) =>
      sendJsonResponse(response, await program.describe(principal)),
  }),
  webOperation({
    route: 'GET,HEAD /xylem/*',
    caller: 'anyone',
    handle: ({ path, response }, { program }) => program.send(path, response),
  }),
];

async function callMethod(
  { rest, request, response, principal }: UserWebCall,
  { calls }: ConsoleServices,
): Promise<void> {
  if (request.headers['content-type']?.includes('json'))
    throw new HttpStatusError(415, 'This path takes protobuf. For JSON, use the API under /v1; see xylem api --help.');
  const method = `/${rest}`;
  const mostBytes = method === AdminService.setPolicy.path ? MAX_POLICY_CALL_BYTES : MAX_CALL_BYTES;
  const limit = { caller: `user/${principal.user}`, mostBytes };
  const body = await withLargeBody(request, limit, (sent) => calls.call(method, sent, principal));
  sendResponse(response, 200, body, { 'Content-Type': 'application/octet-stream' });
}
