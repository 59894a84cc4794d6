import { findShareDomain, resolvePrincipals } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import type { JWTPayload } from 'jose';
import { findOwnEmail, getUserGroups } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';

/** Keeps all identity headers together below the 8 KiB that many servers accept. */
const MAX_GROUPS_BYTES = 2_048;

/**
 * Returns what an app's assertion says about a user besides the name. Too many groups are all replaced by their number,
 * because a partial list could lack a group that restricts the user in the app.
 */
export function buildAppClaims(
  policy: Policy,
  host: string,
  id: string | undefined,
  user: UserRecord | undefined,
  all: readonly UserRecord[],
  nowMs: number,
): JWTPayload {
  if (user === undefined) return {};
  // A share belongs to an ordinary user, who could otherwise learn the groups of anyone who follows a link.
  if (findShareDomain(policy, host) !== undefined) return { user_id: id };
  const groups = [...resolvePrincipals(policy, user.name, getUserGroups(user, nowMs)).groups].sort();
  const fits = Buffer.byteLength(JSON.stringify(groups)) <= MAX_GROUPS_BYTES;
  return { user_id: id, email: findOwnEmail(user, all), ...(fits ? { groups } : { groups_omitted: groups.length }) };
}
