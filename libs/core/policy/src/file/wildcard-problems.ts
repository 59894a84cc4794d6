/** Finds the options and rules that a wildcard app does not support. */
import type { Policy } from '../rules/types.ts';
import { isWildcard, resolveAppKey } from '../rules/wildcards.ts';
import type { ProblemAtPath } from './document.ts';

export function findWildcardProblems({ apps, rules }: Policy): readonly ProblemAtPath[] {
  const options = [...(apps ?? [])].flatMap(([key, app], index) => {
    const causes = [
      app.options?.cookieDomain && 'cookieDomain, which would let each of its names set cookies for all the others',
      app.signInTtlMs && 'signInTtl, because a lasting sign-in is stored for each host name',
    ];
    return (isWildcard(key) ? causes.filter(Boolean) : []).map((cause) => ({
      path: ['apps', index],
      message: `the wildcard app ${key} cannot have ${cause}; remove the option, or set it on an app with an exact name`,
    }));
  });
  // Such a rule would match no request, so a deny rule would silently deny nothing.
  const names = rules.flatMap((rule, index) =>
    (rule.apps ?? []).flatMap(({ host }) => {
      const key = resolveAppKey(apps, host) ?? host;
      const message = `rule ${rule.name}: ${host} is served by the wildcard app ${key}, whose names all have the same rules; name '${key}' instead, or add an app ${host}`;
      return key === host ? [] : { path: ['rules', index, 'apps'], message };
    }),
  );
  return [...options, ...names];
}
