/** Ties the keys of an app to what they opened when they were created. */
import { hash } from 'node:crypto';
import { formatTarget } from '@xylem/base';
import { findSharedAppHost, formatRoutes } from '@xylem/policy';
import type { Policy, WebApp } from '@xylem/policy';
import type { PublicationRecord } from '../../store/records/user-record.ts';

/** Returns undefined for an app without routes. */
export function digestRoutes(app: WebApp): string | undefined {
  const routes = formatRoutes(app);
  return routes === '' ? undefined : hash('sha256', routes, 'base64url');
}

/** Whether a record holds the keys of an app that has since been removed, or given another upstream or other routes. */
export function holdsObsoleteKeys({ apps }: Pick<Policy, 'apps'>, record: PublicationRecord): boolean {
  const host = findSharedAppHost(record.at);
  if (host === undefined) return false;
  const app = apps?.get(host);
  return app === undefined || formatTarget(app) !== formatTarget(record) || digestRoutes(app) !== record.routesDigest;
}
