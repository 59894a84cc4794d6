/** Turns the options of a request that name routes into the value of an app's `routes`. */
import { suggest } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { admin } from '@xylem/wire/admin';

export function isRouteOption({ name }: admin.AppOption): boolean {
  return name.startsWith('/');
}

/**
 * Returns the routes after the options' changes, or undefined if none remains. A route that gets another upstream keeps
 * its other keys.
 *
 * @param written The value of `routes` in the policy.
 */
export function editRoutes(host: string, written: unknown, options: readonly admin.AppOption[]): object | undefined {
  const routes = new Map<string, unknown>(Object.entries(written ?? {}));
  const added = new Set<string>();
  for (const { name: path, values } of options.filter(isRouteOption)) {
    const [upstream] = values;
    if (values.length > 1 || added.has(path))
      throw new RegistryRequestError('invalid', `the route ${JSON.stringify(path)} was given more than once; keep one`);
    const before = routes.get(path);
    if (upstream !== undefined) {
      added.add(path);
      routes.set(path, typeof before === 'object' ? { ...before, upstream } : upstream);
    } else if (!routes.delete(path))
      throw new RegistryRequestError(
        'invalid',
        `${host} has no route ${JSON.stringify(path)}`,
        suggest('see-app', host),
      );
  }
  return routes.size === 0 ? undefined : Object.fromEntries(routes);
}
