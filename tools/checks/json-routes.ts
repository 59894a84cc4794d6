/** Freezes the registry's hand-written JSON routes, which are in neither proto/ nor the OpenAPI document. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

import type * as table from '@xylem/registry/api';

import type { Problem } from './check.ts';

export const OPERATION_TABLE = 'apps/registry/src/api/table.ts';

/** Clients of earlier releases call these routes, so none may be removed either. */
export const FROZEN_ROUTES: ReadonlySet<string> = new Set([
  'GET /v1/ca-handovers',
  'GET /v1/login',
  'POST /v1/access-requests',
  'POST /v1/account',
  'POST /v1/delegations',
  'POST /v1/fleet-join',
  'POST /v1/invitation',
  'POST /v1/join',
  'POST /v1/login',
  'POST /v1/login/api-key',
  'POST /v1/login/device/poll',
  'POST /v1/login/device/review',
  'POST /v1/login/device/start',
  'POST /v1/login/oidc',
  'POST /v1/login/oidc/finish',
  'POST /v1/login/oidc/start',
  'POST /v1/login/passkey',
  'POST /v1/logins',
  'POST /v1/logout',
  'POST /v1/mfa',
  'POST /v1/passkeys',
  'POST /v1/passkeys/approve',
  'POST /v1/publish',
  'POST /v1/renew',
  'POST /v1/sealing',
  'POST /v1/ssh',
  'POST /v1/ssh/accounts',
  'POST /v1/ssh/logins',
  'POST /v1/ssh/recorded',
  'POST /v1/ssh/sign',
  'POST /v1/workload/join',
  'POST /v1/workload/login',
]);

/** Loads the table instead of reading its source, so that the routes of features and computed paths count too. */
export async function findJsonRouteProblems(root: string): Promise<readonly Problem[]> {
  const { OPERATIONS } = (await import(pathToFileURL(join(root, OPERATION_TABLE)).href)) as typeof table;
  const served = OPERATIONS.flatMap((each) =>
    each.kind === 'enrolment' ? `${each.method ?? 'POST'} ${each.path}` : [],
  );
  const added = served.filter((route) => !FROZEN_ROUTES.has(route));
  const removed = [...FROZEN_ROUTES].filter((route) => !served.includes(route));
  return [
    ...added.map((route) => `${route} is a new hand-written route; define a method in proto/, and give it a route`),
    ...removed.map((route) => `${route} is no longer served; keep it for clients of earlier releases`),
  ].map((message) => ({ file: OPERATION_TABLE, message }));
}
