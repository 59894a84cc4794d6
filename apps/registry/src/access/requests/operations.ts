import { accessCommandSchema } from '@xylem/api';
import type { AccessCommand, AccessRequestList, AccessRequestView, AccessSummary } from '@xylem/api';
import { RegistryRequestError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import type { Call, Operation } from '@xylem/operations/operation';
import { parseBody } from '@xylem/operations/request-body';
import { UserService, descendingKey, selectPage } from '@xylem/wire/admin';
import type { user as wire } from '@xylem/wire/admin';
import type { AccessServices } from '../services.ts';
import { describeRequest, describeRequestableRules, listRequestableNodes, summarizeOwnAccess } from './request-view.ts';

type Services = Pick<AccessServices, 'activePolicy' | 'requests'>;

export const APPROVAL = {
  what: 'approve a request',
  when: ({ action }: { readonly action: string }) => action === 'approve',
  viaRootProxy: 'recent-login',
} as const;

export const ACCESS_REQUEST_OPERATIONS: readonly Operation<Services>[] = [
  operation(UserService.listAccessRequests, {
    route: 'GET /v1/requests',
    caller: 'user',
    viaRootProxy: 'any-login',
    handle: async (request, context) => {
      await context.activePolicy.catchUp();
      const all = context.requests.listVisible(context.callerName);
      const page = selectPage(all, ({ requestedAtMs, id }) => `${descendingKey(requestedAtMs)}-${id}`, request);
      const requests = page.records.map((each) =>
        toWire(describeRequest(each, context.callerName, context.activePolicy.requestContext)),
      );
      return { requests, nextPageToken: page.nextPageToken };
    },
  }),
  operation(UserService.getAccessRequest, {
    route: 'GET /v1/requests/{id}',
    caller: 'user',
    viaRootProxy: 'any-login',
    handle: ({ id }, context) => runForOne({ action: 'show', id }, context),
  }),
  operation(UserService.createAccessRequest, {
    route: 'POST /v1/requests',
    caller: 'user',
    viaRootProxy: 'any-login',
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
    viaRootProxy: 'any-login',
    creates: true,
    handle: ({ id, duration, reason }, context) =>
      runForOne({ action: 'extend', id, duration, ...(reason !== '' && { reason }) }, context),
  }),
  operation(UserService.decideAccessRequest, {
    route: 'POST /v1/requests/{id}/decide',
    caller: 'user',
    viaRootProxy: 'any-login',
    except: APPROVAL,
    mayRemoveAccess: true,
    handle: ({ action, id, comment }, context) => {
      if (action === 'approve' || action === 'deny' || action === 'revoke')
        return runForOne({ action, id, comment }, context);
      throw new RegistryRequestError('invalid', 'invalid action', 'specify approve, deny or revoke');
    },
  }),
  operation(UserService.listRequestableNodes, {
    route: 'GET /v1/requestable-nodes',
    caller: 'user',
    viaRootProxy: 'any-login',
    handle: async (request, context) => {
      await context.activePolicy.catchUp();
      const { callerName, requests, activePolicy } = context;
      const all = listRequestableNodes(requests.listAgents, callerName, activePolicy.requestContext);
      const { records, nextPageToken } = selectPage(all, ({ name }) => name, request);
      return { nodes: records, nextPageToken };
    },
  }),
];

/** Runs a command that concerns one request. */
async function runForOne(command: AccessCommand, context: Call & Services): Promise<wire.GetAccessRequestResponse> {
  const [request] = await runForCaller(command, context);
  return { request };
}

async function runForCaller(command: AccessCommand, context: Call & Services): Promise<wire.AccessRequest[]> {
  const result = await runAccessCommand(context, context.callerName, parseBody(accessCommandSchema, command));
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

export async function runAccessCommand(
  { requests, activePolicy }: Services,
  user: string,
  command: AccessCommand,
): Promise<AccessRequestList | AccessSummary> {
  await activePolicy.catchUp();
  switch (command.action) {
    case 'list':
      return requests.list(user);
    case 'summary':
      return {
        pending: requests.countPending(user),
        ...summarizeOwnAccess(activePolicy.requests, requests.listAgents, user, activePolicy.requestContext),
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
