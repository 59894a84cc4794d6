import type { JsonRoute } from './routes.ts';

const ACCESS = '/xylem.access.v1.AccessService';
const UPGRADE = '/xylem.upgrade.v1.UpgradeService';

/**
 * The JSON routes that serve live state, copied from the root proxy's operation table. The CLI and the registry use
 * this list to forward such requests to a root proxy.
 */
export const ROOT_PROXY_ROUTES: readonly JsonRoute[] = [
  { route: 'GET /v1/status', path: `${ACCESS}/GetStatus` },
  { route: 'GET /v1/machines', path: `${ACCESS}/ListMachines` },
  { route: 'GET /v1/machines/{leaf}/{agent}', path: `${ACCESS}/GetMachine` },
  { route: 'GET /v1/machines/{leaf}/{agent}/access', path: `${ACCESS}/CheckMachineAccess` },
  { route: 'GET /v1/connections', path: `${ACCESS}/ListConnections` },
  { route: 'DELETE /v1/connections/{id}', path: `${ACCESS}/EndConnection` },
  { route: 'GET /v1/app-traffic', path: `${ACCESS}/GetAppTraffic` },
  { route: 'GET /v1/audit-events', path: `${ACCESS}/SearchAudit` },
  { route: 'GET /v1/agent-upgrades', path: `${UPGRADE}/DescribeAgents` },
  { route: 'POST /v1/agent-upgrades', path: `${UPGRADE}/DeliverOrder` },
  { route: 'GET /v1/live-problems', path: `${ACCESS}/CheckLiveState` },
];
