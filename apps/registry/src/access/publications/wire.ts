import { findSharedAppHost } from '@xylem/policy';
import type { registry as wire } from '@xylem/wire/registry';
import type { UserPublication } from '../policy/active-policy.ts';

type PublicationList =
  | 'published'
  | 'keyedHosts'
  | 'appKeys'
  | 'passthroughHosts'
  | 'limitedPublications'
  | 'expiringPublications';
type SeparateKeys = Partial<Record<'pathKeys' | 'limitedKeys', UserPublication['keys']>>;

/**
 * Splits publications into one list per kind of restriction, because a root proxy serves everything in
 * `published` to anyone. One that does not know a list ignores its publications or keys.
 */
function splitByRestriction(
  all: readonly UserPublication[],
): Partial<Record<PublicationList, (UserPublication & SeparateKeys)[]>> {
  const split = all.map((one) => {
    if (one.keys === undefined || (one.sources ?? one.untilMs) !== undefined) return one;
    const lists = Object.groupBy(one.keys, (key) => {
      if ((key.sources ?? key.isCertificate ?? key.isPublic) !== undefined) return 'limitedKeys';
      return key.pathPrefix === undefined ? 'keys' : 'pathKeys';
    });
    return { ...one, ...lists, keys: lists.keys ?? [] };
  });
  return Object.groupBy(split, ({ at, keys, passthrough, sources: networks, untilMs }): PublicationList => {
    if (untilMs !== undefined) return 'expiringPublications';
    if (networks !== undefined) return 'limitedPublications';
    if (keys === undefined) return passthrough === true ? 'passthroughHosts' : 'published';
    return findSharedAppHost(at) === undefined ? 'keyedHosts' : 'appKeys';
  });
}

export function encodePublications(all: readonly UserPublication[]): Pick<wire.Security, PublicationList> {
  const {
    published = [],
    keyedHosts = [],
    appKeys = [],
    passthroughHosts = [],
    limitedPublications = [],
    expiringPublications = [],
  } = splitByRestriction(all);
  const encode = ({ at, user, leaf, node, port }: UserPublication): wire.Published => ({
    at,
    target: { leaf, node, port },
    user,
  });
  const encodeKeyed = (one: (typeof keyedHosts)[number]): wire.KeyedHost => ({
    published: encode(one),
    keys: encodeKeys(one.keys),
    pathKeys: encodeKeys(one.pathKeys),
    limitedKeys: encodeKeys(one.limitedKeys),
  });
  const encodeLimited = (one: UserPublication): wire.LimitedPublication => ({
    published: encode(one),
    sources: one.sources ?? [],
    requiresKey: one.keys !== undefined,
    keys: encodeKeys(one.keys),
    passthrough: one.passthrough === true,
    untilMs: one.untilMs,
  });
  return {
    published: published.map(encode),
    keyedHosts: keyedHosts.map(encodeKeyed),
    appKeys: appKeys.map(encodeKeyed),
    passthroughHosts: passthroughHosts.map(encode),
    limitedPublications: limitedPublications.map(encodeLimited),
    expiringPublications: expiringPublications.map(encodeLimited),
  };
}

function encodeKeys(keys: UserPublication['keys'] = []): wire.PublicationKey[] {
  return keys.map((key) => ({ ...key, sources: key.sources ?? [] }));
}
