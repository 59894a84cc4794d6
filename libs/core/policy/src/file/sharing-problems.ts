/** Finds the apps of a policy that conflict with shares. */
import { findShareDomain, isShareSite } from '../rules/shares.ts';
import type { Policy, WebApp } from '../rules/types.ts';
import type { ProblemAtPath } from './document.ts';

export function findSharingProblems(policy: Policy): readonly ProblemAtPath[] {
  return [...(policy.apps ?? [])].flatMap(([host, app], index) => {
    const message = findConflict(policy, host, app);
    return message === undefined ? [] : { path: ['apps', index], message };
  });
}

function findConflict(policy: Policy, host: string, app: WebApp): string | undefined {
  const domain = findShareDomain(policy, host);
  if (domain !== undefined)
    return `the app ${host} overlaps ${domain}, whose names "sharing" reserves for shares; give shares a domain of their own`;
  if ([app, ...(app.options?.routes ?? [])].some(({ leaf }) => isShareSite(leaf)))
    return `the app ${host} leads to a share, which only its own address can reach; name a node of another site`;
  const cookieDomain = app.options?.cookieDomain;
  const exposed = cookieDomain && policy.sharing?.find((entry) => `.${entry.domain}`.endsWith(`.${cookieDomain}`));
  if (!exposed) return undefined;
  return `the app ${host} sets cookies for ${cookieDomain}, which browsers would send to every share under ${exposed.domain}; give shares a domain outside it`;
}
