import { ACCESS_REQUESTS_PATH, accessCommandSchema } from '@xylem/api';
import type { AccessCommand, AccessRequestList, AccessRequestView, AccessSummary } from '@xylem/api';
import { RegistryRequestError } from '@xylem/operations/errors';
import { enrolmentOperation, operation } from '@xylem/operations/operation';
import { authenticateSignature, authenticateToken } from '@xylem/operations/proofs';
import type { SignedLogin, TokenLogin } from '@xylem/operations/proofs';
import { accessTokenField, parseBody, parseRequestJson, signedBody } from '@xylem/operations/request-body';
import { UserService, descendingKey, selectPage } from '@xylem/wire/admin';
import type { user as wire } from '@xylem/wire/admin';
import * as z from 'zod';
import type { CallContext, EnrolmentContext, Operation, RegistryServices } from '../api/services.ts';
import { ADMIN_PREFIX } from '../ca/own-identity.ts';
import { describeRequest, describeRequestableRules, listRequestableNodes, summarizeOwnAccess } from './request-view.ts';

/** The web UI sends a command with the user's access token. The CLI signs it with the login's key. */
const commandBody = z.union([
  z.strictObject({ accessToken: accessTokenField, command: accessCommandSchema }),
  signedBody(z.string()),
]);

/** Holds a signed request for the largest number of nodes. */
const MAX_COMMAND_BYTES = 32 * 1_024;

/** Requests for temporary access, and the decisions on them. */
export const ACCESS_REQUEST_OPERATIONS: readonly Operation[] = [
  enrolmentOperation(
    { path: ACCESS_REQUESTS_PATH, body: commandBody, maxBodyBytes: MAX_COMMAND_BYTES },
    {
      caller: 'user',
      viaRootProxy: 'any-login',
      except: {
        what: 'approve a request',
        when: (body) => 'command' in body && body.command.action === 'approve',
        viaRootProxy: 'recent-login',
      },
      proof: identifyRequester,
      handle: async (body, context, { user }) => {
        const command =
          'command' in body ? body.command : parseBody(accessCommandSchema, parseRequestJson(body.request));
        await context.access.activePolicy.catchUp();
        if (user.startsWith(ADMIN_PREFIX))
          throw new RegistryRequestError('denied', 'a local administrator has no access requests', 'run: xylem login');
        return runCommand(context, user, command);
      },
    },
  ),
  operation(UserService.listAccessRequests, {
    route: 'GET /v1/requests',
    caller: 'user',
    viaRootProxy: 'never',
    handle: async (request, context) => {
      await context.access.activePolicy.catchUp();
      const all = context.access.requests.listVisible(context.callerName);
      const page = selectPage(all, ({ requestedAtMs, id }) => `${descendingKey(requestedAtMs)}-${id}`, request);
      const requests = page.records.map((each) =>
        toWire(describeRequest(each, context.callerName, context.access.activePolicy.requestContext)),
      );
      return { requests, nextPageToken: page.nextPageToken };
    },
  }),
  operation(UserService.getAccessRequest, {
    route: 'GET /v1/requests/{id}',
    caller: 'user',
    viaRootProxy: 'never',
    handle: ({ id }, context) => runForOne({ action: 'show', id }, context),
  }),
  operation(UserService.createAccessRequest, {
    route: 'POST /v1/requests',
    caller: 'user',
    viaRootProxy: 'never',
    creates: true,
    handle: async ({ target, targets, labels, wholeRule, duration, reason, rule }, context) => {
      const scope = {
        ...(target !== '' && { target }),
        ...(targets.length > 0 && { targets }),
        ...(labels.length > 0 && { labels }),
        ...(rule !== '' && { rule }),
      };
      const requests = await runForCaller({ action: 'request', ...scope, wholeRule, duration, reason }, context);
      return { request: requests[0], requests };
    },
  }),
  operation(UserService.extendAccessRequest, {
    route: 'POST /v1/requests/{id}/extend',
    caller: 'user',
    viaRootProxy: 'never',
    creates: true,
    handle: ({ id, duration, reason }, context) =>
      runForOne({ action: 'extend', id, duration, ...(reason !== '' && { reason }) }, context),
  }),
  operation(UserService.decideAccessRequest, {
    route: 'POST /v1/requests/{id}/decide',
    caller: 'user',
    viaRootProxy: 'never',
    handle: ({ action, id, comment }, context) => {
      if (action === 'approve' || action === 'deny' || action === 'revoke')
        return runForOne({ action, id, comment }, context);
      throw new RegistryRequestError('invalid', 'invalid action', 'specify approve, deny or revoke');
    },
  }),
  operation(UserService.listRequestableNodes, {
    route: 'GET /v1/requestable-nodes',
    caller: 'user',
    viaRootProxy: 'never',
    handle: async (request, context) => {
      await context.access.activePolicy.catchUp();
      const { inventory, callerName, access } = context;
      const all = listRequestableNodes(() => inventory.list(), callerName, access.activePolicy.requestContext);
      const { records, nextPageToken } = selectPage(all, ({ name }) => name, request);
      return { nodes: records, nextPageToken };
    },
  }),
];

async function identifyRequester(
  body: z.output<typeof commandBody>,
  context: EnrolmentContext,
): Promise<SignedLogin | TokenLogin> {
  if (!('command' in body)) return authenticateSignature(body, context);
  const login = await authenticateToken(body, context);
  if (login.token.content.by !== 'ssh-key') return login;
  const message = 'you cannot manage access requests when logged in with an SSH key';
  throw new RegistryRequestError('denied', message, 'run: xylem login');
}

/** Runs a command that concerns one request. */
async function runForOne(command: AccessCommand, context: CallContext): Promise<wire.GetAccessRequestResponse> {
  const [request] = await runForCaller(command, context);
  return { request };
}

async function runForCaller(command: AccessCommand, context: CallContext): Promise<wire.AccessRequest[]> {
  await context.access.activePolicy.catchUp();
  const result = await runCommand(context, context.callerName, parseBody(accessCommandSchema, command));
  return 'requests' in result ? result.requests.map(toWire) : [];
}

function toWire(view: AccessRequestView): wire.AccessRequest {
  const { decidedBy, revokedBy, extends: extended, coverage } = view;
  return {
    ...view,
    decidedBy: decidedBy ?? '',
    revokedBy: revokedBy ?? '',
    extends: extended ?? '',
    coverage: coverage ?? undefined,
  };
}

async function runCommand(
  { access: { requests, activePolicy }, inventory }: RegistryServices,
  user: string,
  command: AccessCommand,
): Promise<AccessRequestList | AccessSummary> {
  switch (command.action) {
    case 'list':
      return requests.list(user);
    case 'summary':
      return {
        pending: requests.countPending(user),
        ...summarizeOwnAccess(activePolicy.requests, () => inventory.list(), user, activePolicy.requestContext),
        rules: describeRequestableRules(user, activePolicy.requestContext),
      };
    case 'show':
      return { requests: [await requests.show(command.id, user)], omitted: 0 };
    case 'request':
      return { requests: [...(await requests.create(command, user))], omitted: 0 };
    case 'extend':
      return { requests: [...(await requests.extend(command, user))], omitted: 0 };
    case 'approve':
    case 'deny':
    case 'revoke':
      return { requests: [await requests.decide(command.action, command.id, user, command.comment ?? '')], omitted: 0 };
  }
}
