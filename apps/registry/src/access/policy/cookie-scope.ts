/**
 * Keeps shares out of the domains of the web UI and the apps. A page's script can set cookies for its whole registrable
 * domain, which no proxy can prevent, and any user who may share controls such a page.
 */

/** The last two labels, or three under a suffix such as `co.uk`. This approximates the Public Suffix List. */
const REGISTRABLE_DOMAIN = /[^.]+\.(?:(?:ac|co|com|edu|go|gov|ne|net|or|org)\.[a-z]{2}|[^.]+)$/;

/** Returns why shares under one of `shareDomains` cannot be beside `host`, or undefined if they can. */
export function findCookieConflict(shareDomains: readonly string[], host: string): string | undefined {
  const parent = REGISTRABLE_DOMAIN.exec(host)?.[0];
  const domain = shareDomains.find((each) => `.${each}`.endsWith(`.${parent}`));
  if (parent === undefined || domain === undefined) return undefined;
  return `pages shared under ${domain} could set cookies for ${host}, because both are in ${parent}; give shares a domain of their own, outside ${parent}`;
}
