import type { registry as wire } from '@xylem/wire/registry';
import type { UserPublication } from '../policy/active-policy.ts';
import { splitByRestriction } from '../users/user-record.ts';

export function encodePublications(
  all: readonly UserPublication[],
): Pick<wire.Security, 'published' | 'keyedHosts' | 'appKeys' | 'passthroughHosts'> {
  const { published = [], keyedHosts = [], appKeys = [], passthroughHosts = [] } = splitByRestriction(all);
  const encode = ({ at, user, leaf, node, port }: UserPublication): wire.Published => ({
    at,
    target: { leaf, node, port },
    user,
  });
  const encodeKeyed = (one: (typeof keyedHosts)[number]): wire.KeyedHost => ({
    published: encode(one),
    keys: one.keys ?? [],
    pathKeys: one.pathKeys ?? [],
  });
  return {
    published: published.map(encode),
    keyedHosts: keyedHosts.map(encodeKeyed),
    appKeys: appKeys.map(encodeKeyed),
    passthroughHosts: passthroughHosts.map(encode),
  };
}
