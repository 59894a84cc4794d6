import { listFirst } from '@xylem/base';
import { IDENTITIES_PREFIX, decodeIdentity } from '@xylem/pki';
import { findUserMentions } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import type { StoreMirror } from '../../store/mirror.ts';

/* The policy grants rights to user names. If a user is removed, a new user with the same name inherits those rights. */

const MAX_MENTIONS = 8;

/** Returns a warning if the policy still refers to a user who has just been removed. */
export function removalWarnings(policy: Policy, user: string): string[] {
  const places = formatMentions(policy, user);
  if (places === undefined) return [];
  return [
    `the policy still names ${user} (${places}); delete the name there, or a new user of that name inherits these rights`,
  ];
}

/** Returns warnings about what a user who has just been created inherits with the name. */
export function creationWarnings(policy: Policy, user: string, isReused = false): string[] {
  const places = formatMentions(policy, user);
  const rights = `the policy already names ${user} (${places}), so the new user inherits these rights; if they were meant for an earlier user of that name, edit the policy`;
  return [...(places === undefined ? [] : [rights]), ...(isReused ? appAccountWarnings(policy, user) : [])];
}

/** Returns a warning if the new holder of a reused name could inherit an account in an app. */
export function appAccountWarnings({ apps }: Policy, user: string): string[] {
  if ((apps?.size ?? 0) === 0) return [];
  return [
    `an earlier user was also called ${user}, and an app that identifies users by name gives the new user the earlier user's account; remove the account in the app, or choose another name`,
  ];
}

/** Returns the names of all users who have ever logged in, including removed ones. */
export function listPastLoginNames(mirror: Pick<StoreMirror, 'under'>): readonly string[] {
  const records = mirror.under(`${IDENTITIES_PREFIX}user/`).flatMap((text) => decodeIdentity(text) ?? []);
  return records.map(({ identity }) => identity.slice('user/'.length));
}

function formatMentions(policy: Policy, user: string): string | undefined {
  const places = findUserMentions(policy).get(user);
  if (places === undefined) return undefined;
  return listFirst(places, MAX_MENTIONS);
}
