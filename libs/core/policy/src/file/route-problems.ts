/** Finds the routes and names in a policy that could not be sent to other components. */
import { isReservedAppName, listNamedRoutes, MAX_ROUTED_HOST_LENGTH } from '../rules/routes.ts';
import type { Policy } from '../rules/types.ts';
import type { ProblemAtPath, YamlPath } from './document.ts';
import { POLICY_LIMITS } from './schema.ts';

export function findRouteProblems({ apps, rules }: Policy): readonly ProblemAtPath[] {
  const problems: ProblemAtPath[] = [];
  const checkName = (host: string, path: YamlPath): void => {
    if (isReservedAppName(host))
      problems.push({
        path,
        message: `${host} is reserved for Xylem itself since 0.9, and is not served; choose another host name`,
      });
  };
  for (const [index, [host, app]] of [...(apps ?? [])].entries()) {
    checkName(host, ['apps', index]);
    const message = `app ${host}: an app with routes needs a host name of at most ${MAX_ROUTED_HOST_LENGTH} characters`;
    if (app.options?.routes && host.length > MAX_ROUTED_HOST_LENGTH) problems.push({ path: ['apps', index], message });
  }
  for (const [index, { name, apps: named = [] }] of rules.entries()) {
    const path = ['rules', index, 'apps'];
    for (const { host } of named) checkName(host, path);
    const count = named.length + named.flatMap(({ host }) => listNamedRoutes(host, apps?.get(host))).length;
    const message = `rule ${name}: its apps and their routes have more than ${POLICY_LIMITS.names} upstreams; split the rule`;
    if (count > POLICY_LIMITS.names) problems.push({ path, message });
  }
  return problems;
}
