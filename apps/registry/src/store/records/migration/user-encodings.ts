/**
 * Releases 0.3 to 0.8 store a user in a form that is safe for 0.2 to read: the name is escaped, unusual group names are
 * base64-encoded, the password hash of a user who needs a second factor is marked, and restricted publications and keys
 * are in lists of their own.
 */
import { isBasicGroupName, isGroupName, unescapeUserName } from '@xylem/base';
import * as z from 'zod';

const ENCODED_GROUP = 'b64:';

const list = z.array(z.unknown()).default([]);
const keys = z.array(z.looseObject({ sinceMs: z.number() }));
const keyedHosts = z
  .array(
    z
      .looseObject({ keys, pathKeys: keys.default([]), limitedKeys: keys.default([]) })
      .transform(({ pathKeys, limitedKeys, ...host }) => ({
        ...host,
        keys: [...host.keys, ...pathKeys, ...limitedKeys].sort((a, b) => a.sinceMs - b.sinceMs),
      })),
  )
  .default([]);

/** Converts a stored user record to the plain form, which has one list of publications. A plain record is unchanged. */
export const toPlainUser = z
  .looseObject({
    name: z.string().transform(unescapeUserName),
    groups: z.array(z.string().transform(decodeGroup)),
    password: z.looseObject({ hash: z.string().transform((hash) => hash.replace(/^mfa:/, '')) }).optional(),
    published: list,
    keyedHosts,
    appKeys: keyedHosts,
    passthroughHosts: list,
    limitedPublications: list,
    expiringPublications: list,
  })
  .transform((user): unknown => ({
    ...user,
    published: [
      user.published,
      user.keyedHosts,
      user.appKeys,
      user.passthroughHosts,
      user.limitedPublications,
      user.expiringPublications,
    ].flat(),
  }));

/** Returns the group that a stored name stands for. */
export function decodeGroup(stored: string): string {
  if (!stored.startsWith(ENCODED_GROUP)) return stored;
  const encoded = stored.slice(ENCODED_GROUP.length);
  const group = Buffer.from(encoded, 'base64').toString();
  const isEncoding = Buffer.from(group).toString('base64').replaceAll('=', '') === encoded;
  return isEncoding && isGroupName(group) && !isBasicGroupName(group) ? group : stored;
}
