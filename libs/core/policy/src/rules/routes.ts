/**
 * The routes of an app, which send some of its paths to other upstreams. Routes are not an access boundary: a rule that names
 * an app covers all of its upstreams.
 */
import { formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { AppRoute, NamedApp, Policy, WebApp } from './types.ts';
import { decodeAppKey, encodeAppKey } from './wildcards.ts';

/** Components of 0.7 and 0.8 know one upstream for each host name, so they are sent an alias for each further upstream. */
const ROUTE_ALIAS = /\bxylem-route-[0-9a-f]{8}\./g;
/** Leaves room for the alias within the 253 characters of a host name. */
export const MAX_ROUTED_HOST_LENGTH = 220;

const routedApps = new WeakMap<WebApp, ReadonlyMap<AppRoute, WebApp>>();

/** Returns, for each route, the app with that route's upstream. Every call returns the same objects. */
export function indexRoutes(app: WebApp): ReadonlyMap<AppRoute, WebApp> {
  const known = routedApps.get(app);
  if (known !== undefined) return known;
  const { routes = [], trust: _trust, serverName: _serverName, protocol: _protocol, ...shared } = app.options ?? {};
  const index = new Map(
    routes.map((route) => {
      const { path: _path, options, ...target } = route;
      return [route, { ...app, ...target, options: { ...shared, ...options } }];
    }),
  );
  routedApps.set(app, index);
  return index;
}

/** Returns the app, followed by the app with the upstream of each route. */
export function listUpstreams(app: WebApp): readonly WebApp[] {
  return app.options?.routes === undefined ? [app] : [app, ...indexRoutes(app).values()];
}

/** Returns the upstreams of all apps, each with the key of its app. */
export function listAllUpstreams(apps: Policy['apps']): readonly (readonly [host: string, upstream: WebApp])[] {
  return [...(apps ?? [])].flatMap(([host, app]) => listUpstreams(app).map((upstream) => [host, upstream] as const));
}

/** Returns the upstream of an app that is written as `node.site:port`. */
export function findUpstream(app: WebApp | undefined, target: string | undefined): WebApp | undefined {
  return app && listUpstreams(app).find((upstream) => formatTarget(upstream) === target);
}

/** Returns an entry for each upstream that only the app's routes lead to. */
export function listNamedRoutes(host: string, app: WebApp | undefined): readonly NamedApp[] {
  const routes = new Map(app?.options?.routes?.map((route) => [formatTarget(route), route]));
  if (app !== undefined) routes.delete(formatTarget(app));
  return [...routes.values()].map(({ leaf, node, port }) => ({ host, leaf, node, port, isRoute: true }));
}

/** Describes where an app's routes lead, such as `/api to api.berlin:8080`. Empty without routes. */
export function formatRoutes(app: WebApp | undefined): string {
  return (app?.options?.routes ?? []).map((route) => `${route.path} to ${formatTarget(route)}`).join(', ');
}

/** Returns the name that other components are sent for one upstream of an app. */
export function encodeNamedApp(app: Target & Pick<NamedApp, 'host' | 'isRoute'>): string {
  if (app.isRoute !== true) return encodeAppKey(app.host);
  // FNV-1a, because browsers run this package too, and have no synchronous hash function.
  let hash = 0x81_1c_9d_c5;
  for (const byte of new TextEncoder().encode(formatTarget(app))) hash = Math.imul(hash ^ byte, 0x01_00_01_93);
  return `xylem-route-${(hash >>> 0).toString(16).padStart(8, '0')}.${encodeAppKey(app.host)}`;
}

/** Returns the name with which a dial for an app reaches one of its upstreams. */
export function encodeDialledApp(key: string, app: WebApp | undefined, target: Target): string {
  const isRoute = app?.options?.routes !== undefined && formatTarget(app) !== formatTarget(target);
  return encodeNamedApp({ ...target, host: key, ...(isRoute && { isRoute }) });
}

/** A name that only looks like a route's alias is kept, so that its rules never apply to another app. */
export function decodeNamedApp(app: NamedApp): NamedApp {
  const route = { ...app, host: decodeAppName(app.host), isRoute: true } as const;
  return encodeNamedApp(route) === app.host ? route : { ...app, host: decodeAppKey(app.host) };
}

/** Whether a host name has the form of an alias. Release 0.8 could store such an app, which root proxies do not serve. */
export function isReservedAppName(host: string): boolean {
  return decodeAppName(host) !== host;
}

/** Returns the key of the app that a result of `encodeNamedApp` stands for. */
export function decodeAppName(name: string): string {
  return decodeAppKey(removeRouteAliases(name));
}

/** Replaces each alias in a text with the name of its app. */
export function removeRouteAliases(text: string): string {
  return text.replaceAll(ROUTE_ALIAS, '');
}
