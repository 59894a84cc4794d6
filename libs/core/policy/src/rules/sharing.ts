import { matchesSubject, resolvePrincipals } from './principals.ts';
import type { Policy, SharingWay } from './types.ts';

/** Returns the domains under which the user may share in all of these ways. Entries for one domain add up. */
export function listSharingDomains(
  policy: Policy,
  user: string,
  groups: readonly string[],
  ways: readonly SharingWay[],
): readonly string[] {
  const principals = resolvePrincipals(policy, user, groups);
  const own = (policy.sharing ?? []).filter(({ subjects }) =>
    subjects.some((each) => matchesSubject(each, principals)),
  );
  return [...Map.groupBy(own, ({ domain }) => domain)]
    .filter(([, entries]) => ways.every((way) => entries.some((entry) => entry.ways.includes(way))))
    .map(([domain]) => domain);
}
