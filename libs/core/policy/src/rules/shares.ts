/** The names of a share, and the rule that admits its visitors. `sharing.ts` decides who may start one. */
import { toNamedApp, withApps } from './apps.ts';
import type { Policy, Rule, Share, SharingWay } from './types.ts';

/** With 32 hex digits, it is the name of a share's site. No machine can join such a site, and no allow rule matches it. */
export const SHARE_SITE_PREFIX = 'xylem-share-';
const SHARE_SITE = new RegExp(`^${SHARE_SITE_PREFIX}[0-9a-f]{32}$`);
/** The name of a share's only node, and of its only agent. */
export const SHARE_NODE = 'share';
/** The name of the derived rule that admits a share's visitors. */
const SHARE_RULE = 'sharing';

export function isShareSite(leaf: string): boolean {
  return SHARE_SITE.test(leaf);
}

/** Returns the location of a share's key or public entry, in the form that `findSharedAppHost` reads. */
export function toShareKeyLocation({ host }: Pick<Share, 'host'>): string {
  return `${host}/share`;
}

/** Returns the domain under which a host name is reserved for shares, whether or not such a share is running. */
export function findShareDomain({ sharing }: Pick<Policy, 'sharing'>, host: string): string | undefined {
  const parent = host.slice(host.indexOf('.') + 1);
  return sharing?.find(({ domain }) => domain === parent)?.domain;
}

/** Returns the ways in which a share admits others than its owner. */
export function listShareWays(
  share: Pick<Share, 'keyHash' | 'isPublic'> & { readonly audience: readonly unknown[] },
): readonly SharingWay[] {
  return [
    ...(share.audience.length > 0 ? (['users'] as const) : []),
    ...(share.keyHash === undefined ? [] : (['key'] as const)),
    ...(share.isPublic ? (['public'] as const) : []),
  ];
}

/** Returns the app rule that admits a share's owner and audience. */
export function toShareRule(share: Share): Rule {
  const subjects = [{ kind: 'user', user: share.user } as const, ...share.audience];
  const rule: Rule = { name: SHARE_RULE, effect: 'allow', subjects, leaves: [], targets: [] };
  return withApps({ ...rule, isDerived: true, forbidsDelegation: true }, [toNamedApp(share.host, share)]);
}

/** Returns the rules that restrict a share's site. No allow rule of the document applies there. */
export function selectRestrictions(rules: readonly Rule[]): readonly Rule[] {
  return rules.filter(({ effect }) => effect !== 'allow');
}
