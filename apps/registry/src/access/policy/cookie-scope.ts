/**
 * Keeps shares out of the domains of the web UI and the apps. A page's script can set cookies for its whole registrable
 * domain, which no proxy can prevent, and any user who may share controls such a page.
 */
import { getDomain } from 'tldts';

/** Returns why shares under one of `shareDomains` cannot be beside `host`, or undefined if they can. */
export function findCookieConflict(shareDomains: readonly string[], host: string): string | undefined {
  const parent = findRegistrableDomain(host.replace('*', 'any'));
  const domain = shareDomains.find((each) => findRegistrableDomain(`any.${each}`) === parent);
  if (parent === null || domain === undefined) return undefined;
  return `pages shared under ${domain} could set cookies for ${host}, because both are in ${parent}; give shares a domain of their own, outside ${parent}`;
}

/** Browsers also apply the private section of the Public Suffix List, which has domains such as `duckdns.org`. */
function findRegistrableDomain(host: string): string | null {
  return getDomain(host, { allowPrivateDomains: true });
}
