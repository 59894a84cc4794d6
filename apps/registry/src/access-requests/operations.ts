/**
 * The access request API. The CLI signs its commands with the login's key, which no root proxy holds. The web UI sends
 * them through a root proxy with the user's access token.
 */
import { ACCESS_REQUESTS_PATH, accessCommandSchema } from '@xylem/api';
import type { AccessCommand, AccessRequestList, AccessSummary } from '@xylem/api';
import * as z from 'zod';
import type { AccessServices } from '../access/open-access.ts';
import { listRequestableNodes } from './request-view.ts';
import type { OfferedNodes } from './request-view.ts';
import { ADMIN_PREFIX } from '../ca/own-identity.ts';
import { RegistryRequestError } from '../errors.ts';
import { StoreDownError } from '../store/registry-store.ts';
import { parseBody } from '../join/operations.ts';
import type { EnrolmentRoute } from '../join/operations.ts';
import { requireUser, verifyAccessToken, verifyRequestCertificate } from '../login/operations.ts';
import type { LoginRouteDeps } from '../login/operations.ts';

export interface AccessRequestRouteDeps extends LoginRouteDeps {
  readonly access: Pick<AccessServices, 'requests' | 'activePolicy'>;
  readonly listAgents: () => readonly OfferedNodes[];
}

/**
 * Maximum age of a login that approves a request with an access token. The limit is needed because a root proxy holds
 * access tokens for hours.
 */
const RECENT_LOGIN_MS = 15 * 60_000;
const LOAD_TIMEOUT_MS = 1_000;
const SHAPE = 'send {"accessToken", "command"} or {"certificate", "request": "<command as JSON>", "signature"}';

const bodySchema = z.union([
  z.strictObject({ accessToken: z.string().min(1).max(4_096), command: accessCommandSchema }),
  z.strictObject({ certificate: z.string(), request: z.string(), signature: z.string() }),
]);

export function accessRequestRoute(deps: AccessRequestRouteDeps): EnrolmentRoute {
  const { activePolicy } = deps.access;
  return {
    method: 'POST',
    path: ACCESS_REQUESTS_PATH,
    handle: async ({ body }) => {
      const { user, command } = await authenticate(deps, parseBody(bodySchema, body, SHAPE));
      if (!(await activePolicy.waitUntilLoaded(LOAD_TIMEOUT_MS))) throw new StoreDownError('the policy is not loaded');
      if (user.startsWith(ADMIN_PREFIX))
        throw new RegistryRequestError('denied', 'a local administrator has no access requests', 'run: xylem login');
      return runCommand(deps, user, command);
    },
  };
}

async function authenticate(
  deps: AccessRequestRouteDeps,
  input: z.output<typeof bodySchema>,
): Promise<{ readonly user: string; readonly command: AccessCommand }> {
  if ('certificate' in input) {
    const user = requireUser(deps, verifyRequestCertificate(deps, ACCESS_REQUESTS_PATH, input));
    return { user, command: parseBody(accessCommandSchema, parseJson(input.request), SHAPE) };
  }
  const { content, issuedAtMs } = await verifyAccessToken(deps, input.accessToken);
  if (content.by === 'ssh-key')
    throw new RegistryRequestError(
      'denied',
      'you cannot manage access requests when logged in with an SSH key',
      'run: xylem login',
    );
  if (input.command.action === 'approve' && Date.now() - issuedAtMs >= RECENT_LOGIN_MS)
    throw new RegistryRequestError('login-too-old', 'approving requires a sign-in within the last 15 minutes');
  return { user: content.user, command: input.command };
}

async function runCommand(
  { access: { requests, activePolicy }, listAgents }: AccessRequestRouteDeps,
  user: string,
  command: AccessCommand,
): Promise<AccessRequestList | AccessSummary> {
  switch (command.action) {
    case 'list':
      return requests.list(user);
    case 'summary':
      return {
        pending: requests.countPending(user),
        requestable: listRequestableNodes(listAgents, user, activePolicy.requestContext),
      };
    case 'show':
      return { requests: [await requests.show(command.id, user)], omitted: 0 };
    case 'request':
      return { requests: [await requests.create(command, user)], omitted: 0 };
    case 'approve':
    case 'deny':
    case 'revoke':
      return { requests: [await requests.decide(command.action, command.id, user, command.comment ?? '')], omitted: 0 };
  }
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
