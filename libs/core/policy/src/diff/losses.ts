/** Finds what a policy change destroys. Setting the earlier policy again does not restore it. */
import { formatTarget } from '@xylem/base';
import type { Policy } from '../rules/types.ts';
import { formatRoutes } from '../rules/routes.ts';
import { listClosedUpstreams } from '../rules/reservations.ts';

/** A publication, or with `isApp` the keys that one user has created for the app at `at`. */
export interface PublicationSummary {
  readonly at: string;
  readonly to: string;
  readonly user: string;
  readonly isApp: boolean;
  readonly keyNames: string[];
}

export type AppsChange = readonly [before: Policy['apps'], after: Policy['apps']];

/**
 * Whether a change ends the publication at a host. A new app takes the name over. Earlier releases kept the publication
 * hidden behind the app, so it must also end when the app is removed.
 */
export function displacesPublication([before, after]: AppsChange, host: string): boolean {
  return (before?.has(host) ?? false) !== (after?.has(host) ?? false);
}

/** Returns a warning for each publication that the change removes, suspends or resumes, and for the keys of each app that loses them. */
export function describeLosses(change: AppsChange, publications: readonly PublicationSummary[]): string[] {
  const [wasClosed, isClosed] = [listClosedUpstreams(change[0]), listClosedUpstreams(change[1])];
  return publications.flatMap(({ at, to, user, isApp, keyNames }) => {
    const app = change[1]?.get(at);
    const names = keyNames.join(', ');
    if (isApp) {
      const isInPlace = app !== undefined && formatTarget(app) === to;
      if (isInPlace && formatRoutes(app) === formatRoutes(change[0]?.get(at) ?? app)) return [];
      const cause = app === undefined ? 'removing' : `changing the ${isInPlace ? 'routes' : 'upstream'} of`;
      return `${cause} the app ${at} permanently revokes its keys: ${names}`;
    }
    if (!displacesPublication(change, at)) {
      if (wasClosed.has(to) === isClosed.has(to)) return [];
      const state = isClosed.has(to)
        ? 'is suspended while an exclusive app closes'
        : 'can be served again, because no exclusive app closes';
      return `the publication at ${at} ${state} ${to}; to remove it, run: xylem publish rm ${at}`;
    }
    const effect = `permanently removes the publication of ${to} by ${user} at that name`;
    return `${app === undefined ? 'removing' : 'adding'} the app ${at} ${effect}${names && `, and its keys: ${names}`}`;
  });
}

/** @param clients The host names of the apps that have an OpenID client. */
export function describeClientLosses([before, after]: AppsChange, clients: readonly string[]): string[] {
  return clients
    .filter((host) => before?.has(host) === true && after?.has(host) !== true)
    .map((host) => `removing the app ${host} permanently removes its OpenID client`);
}
