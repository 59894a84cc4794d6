/** Decides which apps receive the user's identity in plain headers, which any direct connection to the app can forge. */
import { formatTarget } from '@xylem/base';
import { isExclusiveApp, listClosedUpstreams } from './reservations.ts';
import { findUpstream, listAllUpstreams, listUpstreams } from './routes.ts';
import type { Policy } from './types.ts';

/**
 * `signed`: only the assertion. `plain`: the plain headers too, because every upstream is closed. `forgeable`: the plain
 * headers too, because `plainIdentityHeaders` asks for them on an open port.
 */
export type IdentityHeaders = 'signed' | 'plain' | 'forgeable';

/** Returns the identity headers of each app, by host name. */
export function indexIdentityHeaders(apps: Policy['apps']): ReadonlyMap<string, IdentityHeaders> {
  const closed = listClosedUpstreams(apps);
  return new Map(
    [...(apps ?? [])].map(([host, app]) => {
      if (listUpstreams(app).every((upstream) => closed.has(formatTarget(upstream)))) return [host, 'plain'];
      return [host, app.plainIdentityHeaders ? 'forgeable' : 'signed'];
    }),
  );
}

/** An app that stays on a port which a policy change opens. */
export interface ExposedApp {
  readonly host: string;
  readonly upstream: string;
  /** An exclusive app that closed the port before. */
  readonly closedBy: string;
  /** Whether the port opens only because its exclusive apps were removed or moved, and none had the option turned off. */
  readonly isSideEffect: boolean;
}

/** Returns the apps whose port only other apps have closed, and which a change opens. */
export function listExposedApps(before: Policy['apps'], after: Policy['apps']): readonly ExposedApp[] {
  const closed = listClosedUpstreams(after);
  const stays = (host: string, upstream: string): boolean => findUpstream(after?.get(host), upstream) !== undefined;
  return [...Map.groupBy(listAllUpstreams(before), ([, app]) => formatTarget(app))].flatMap(([upstream, apps]) => {
    const closing = apps.flatMap(([host, app]) => (isExclusiveApp(app) ? host : []));
    const [closedBy] = closing;
    if (closedBy === undefined || closed.has(upstream)) return [];
    const isSideEffect = !closing.some((host) => stays(host, upstream));
    return [...new Map(apps).keys()].flatMap((host) =>
      closing.includes(host) || !stays(host, upstream) ? [] : { host, upstream, closedBy, isSideEffect },
    );
  });
}
