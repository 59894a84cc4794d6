/** Which app and which target must answer a request: "Wildcard apps" and "Routes" in docs/reference/web-apps.md. */
import type { Policy } from './state.ts';
import type { Attempt } from './steps.ts';
import type { App, Target } from './world.ts';

/** Returns every target of an app, or none if the policy does not have the app. */
export function listUpstreams({ apps, secondApp, wildcard, routedApp }: Policy, app: App): readonly Target[] {
  if (app === 'routed') return routedApp ? [...new Set<Target>(['web:http', ...Object.values(routedApp.routes)])] : [];
  if (app === 'exact') return wildcard === 'with an exact app' ? ['app:http'] : [];
  return { first: apps, second: secondApp, wildcard }[app] === undefined ? [] : ['web:http'];
}

/** Whether the target is one of the app's, but not its `upstream`. */
export function isRouteTarget(policy: Policy, app: App | undefined, target: Target): boolean {
  return app !== undefined && listUpstreams(policy, app).indexOf(target) > 0;
}

/** A wildcard matches one label, and an exact name wins. */
function findApp({ wildcard }: Policy, label: Attempt['label']): App | undefined {
  if (label?.includes('.')) return undefined;
  return label === 'exact' && wildcard === 'with an exact app' ? 'exact' : 'wildcard';
}

/** The longest prefix wins, and it matches whole segments. */
function findPrefix(routes: object, path: string): string | undefined {
  const matching = Object.keys(routes).filter((prefix) => `${path}/`.startsWith(`${prefix}/`));
  return matching.toSorted((a, b) => b.length - a.length)[0];
}

/** Returns a path as a lenient server reads it. */
function normalize(path: string): string {
  const segments: string[] = [];
  for (const segment of decodeURIComponent(path)
    .replaceAll(/;[^/]*/g, '')
    .split('/')) {
    if (segment === '..') segments.pop();
    else if (segment !== '' && segment !== '.') segments.push(segment);
  }
  return `/${segments.join('/')}`;
}

/** Returns undefined if no app may answer, or if the path could mean two routes. */
export function findDestination(
  policy: Policy,
  { open, label, url = '/' }: Pick<Attempt, 'open' | 'label' | 'url'>,
): { readonly app: App; readonly target: Target } | undefined {
  const app = open === 'web-app-route' ? 'routed' : findApp(policy, label);
  const [upstream] = app === undefined ? [] : listUpstreams(policy, app);
  if (app === undefined || upstream === undefined) return undefined;
  const routes = (app === 'routed' && policy.routedApp?.routes) || {};
  const prefix = findPrefix(routes, url);
  return prefix === findPrefix(routes, normalize(url)) ? { app, target: routes[prefix ?? ''] ?? upstream } : undefined;
}

/** Whether the policy, and not the attempt, chooses the target. */
export function isRouted(path: Attempt['open']): boolean {
  return path === 'web-app-wildcard' || path === 'web-app-route';
}
