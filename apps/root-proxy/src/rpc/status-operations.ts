/**
 * The operations that show users the state of the deployment, and those with which root proxies collect that state from
 * each other.
 */
import { AccessService, selectPage } from '@xylem/wire/access';
import { PeerService } from '@xylem/wire/peer';
import type { AppTraffic } from './app-traffic.ts';
import type { ClusterAuditSearch } from './audit-search.ts';
import type { DialRouter } from '../routing/router.ts';
import type { DeploymentOverview } from './overview.ts';
import type { LiveConnections } from './live-connections.ts';
import type { MachineDirectory } from './machines.ts';
import { withRequestableNodes } from './requestable-nodes.ts';
import { withListedLabels } from './visible-labels.ts';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { VisibleNodes } from './visible-nodes.ts';
import { operation } from '@xylem/proxy/operations/operation';
import type { Operation } from '@xylem/proxy/operations/operation';

/** The number of audit lines to search for if the request does not set `enough`. */
const DEFAULT_AUDIT_LINES = 100;

export interface StatusServices {
  readonly authorizer: DialAuthorizer;
  readonly apps: { of(user: string): readonly Record<'host' | 'address', string>[] };
  readonly dials: DialRouter;
  readonly overview: DeploymentOverview;
  readonly machines: MachineDirectory;
  readonly live: LiveConnections;
  readonly appTraffic: AppTraffic;
  readonly trail: ClusterAuditSearch;
}

export const STATUS_OPERATIONS: readonly Operation<StatusServices>[] = [
  operation(AccessService.listNodes, {
    caller: 'user',
    acceptsDelegation: true,
    handle: async ({ leaf, includeRequestable }, { overview, authorizer, apps, caller: { user, delegation } }) => {
      // Both calls share one query of the peers. A delegated login cannot sign in to an app.
      const [all, entries] = await Promise.all([
        overview.nodes(leaf, delegation !== undefined || !authorizer.mayAudit(user)),
        overview.omitUnservedApps(delegation === undefined ? apps.of(user) : [], leaf),
      ]);
      const nodes = withListedLabels(new VisibleNodes(authorizer, user, delegation).list(all, leaf), authorizer.labels);
      const listed = entries.length === 0 ? nodes : { ...nodes, apps: { entries } };
      if (includeRequestable !== true) return listed;
      if (delegation !== undefined) return withRequestableNodes(listed, undefined, user, authorizer);
      const waitingRequests = authorizer.overview.countWaitingRequests(user);
      return withRequestableNodes({ ...listed, waitingRequests }, all, user, authorizer);
    },
  }),
  operation(AccessService.getStatus, {
    route: 'GET /v1/status',
    caller: 'user',
    handle: async (_request, { overview, authorizer, caller }) => {
      const [status, changes, siteProxies] = await Promise.all([
        overview.status(),
        authorizer.mayAudit(caller.user) ? overview.changes() : undefined,
        authorizer.mayAudit(caller.user) ? overview.siteProxies() : undefined,
      ]);
      return {
        ...new VisibleNodes(authorizer, caller.user).status(status),
        waitingRequests: authorizer.overview.countWaitingRequests(caller.user),
        changes,
        siteProxies,
      };
    },
  }),
  operation(AccessService.listMachines, {
    route: 'GET /v1/machines',
    caller: 'user',
    handle: (request, { machines, caller }) => machines.list(caller.user, request),
  }),
  operation(AccessService.getMachine, {
    route: 'GET /v1/machines/{leaf}/{agent}',
    caller: 'user',
    handle: (request, { machines, caller }) => machines.get(caller.user, request),
  }),
  operation(AccessService.checkMachineAccess, {
    route: 'GET /v1/machines/{leaf}/{agent}/access',
    caller: 'auditor',
    refusal: 'only administrators and auditors can see who can reach a machine',
    handle: (request, { machines, caller }) => machines.checkAccess(caller.user, request),
  }),
  operation(AccessService.listConnections, {
    route: 'GET /v1/connections',
    caller: 'user',
    handle: async (request, { live, authorizer, caller: { user } }) => {
      const all = await live.list(authorizer.mayAudit(user) ? '' : user);
      if (!request.pageSize) return all;
      const { records, nextPageToken } = selectPage(all.connections, ({ id }) => id, request);
      return { ...all, connections: records, nextPageToken };
    },
  }),
  operation(AccessService.endConnection, {
    route: 'DELETE /v1/connections/{id}',
    caller: 'user',
    handle: async ({ id }, { live, authorizer, caller: { user } }) => {
      await live.end({ id, user, any: authorizer.isAdmin(user) });
      return {};
    },
  }),
  operation(AccessService.getAppTraffic, {
    route: 'GET /v1/app-traffic',
    caller: 'auditor',
    refusal: "only administrators and auditors can see the apps' requests",
    handle: (request, { appTraffic }) => appTraffic.summarize(request),
  }),
  operation(AccessService.searchAudit, {
    route: 'GET /v1/audit-events',
    caller: 'auditor',
    refusal: 'only administrators and auditors can read the audit log',
    handle: (request, { trail }) => trail.search({ ...request, enough: request.enough || DEFAULT_AUDIT_LINES }),
  }),
  operation(PeerService.locate, { caller: 'root-proxy', handle: (request, { dials }) => dials.locate(request) }),
  operation(PeerService.describe, {
    caller: 'root-proxy',
    handle: ({ leaf }, { overview }) => ({ status: overview.own(leaf) }),
  }),
  operation(PeerService.describeMachine, {
    caller: 'root-proxy',
    handle: (request, { machines }) => machines.own(request),
  }),
  operation(PeerService.listConnections, { caller: 'root-proxy', handle: ({ user }, { live }) => live.own(user) }),
  operation(PeerService.endConnection, {
    caller: 'root-proxy',
    handle: (request, { live }) => ({ ended: live.endOwn(request) }),
  }),
  operation(PeerService.countAppRequests, {
    caller: 'root-proxy',
    handle: (request, { appTraffic }) => appTraffic.own(request),
  }),
  operation(PeerService.searchAudit, { caller: 'root-proxy', handle: (request, { trail }) => trail.own(request) }),
];
