import type { registry as wire } from '@xylem/wire/registry';
import type { UserPublication } from '../policy/active-policy.ts';
import { splitByRestriction } from '../../store/records/user-record.ts';

export function encodePublications(
  all: readonly UserPublication[],
): Pick<wire.Security, 'published' | 'keyedHosts' | 'appKeys' | 'passthroughHosts' | 'limitedPublications'> {
  const {
    published = [],
    keyedHosts = [],
    appKeys = [],
    passthroughHosts = [],
    limitedPublications = [],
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
  return {
    published: published.map(encode),
    keyedHosts: keyedHosts.map(encodeKeyed),
    appKeys: appKeys.map(encodeKeyed),
    passthroughHosts: passthroughHosts.map(encode),
    limitedPublications: limitedPublications.map((one) => ({
      published: encode(one),
      sources: one.sources ?? [],
      requiresKey: one.keys !== undefined,
      keys: encodeKeys(one.keys),
      passthrough: one.passthrough === true,
    })),
  };
}

function encodeKeys(keys: UserPublication['keys'] = []): wire.PublicationKey[] {
  return keys.map((key) => ({ ...key, sources: key.sources ?? [] }));
}
