/** What an app learns about a user. */
import { listFirst } from '@xylem/base';
import { resolvePrincipals } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import { findOwnEmail, getUserEmail, getUserGroups } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';

export const CLAIM_NAMES = ['sub', 'name', 'preferred_username', 'email', 'email_verified', 'groups'];

const MAX_NAMED = 10;

/** Returns the claims other than `sub`. Only an administrator or the identity provider can set an email address. */
export function buildClaims(user: UserRecord, all: readonly UserRecord[], policy: Policy): Record<string, unknown> {
  const email = findOwnEmail(user, all);
  return {
    name: user.name,
    preferred_username: user.name,
    ...(email !== undefined && { email, email_verified: true }),
    groups: [...resolvePrincipals(policy, user.name, getUserGroups(user, Date.now())).groups].sort(),
  };
}

/** Names those of an app's users for whom it gets no email address. */
export function warnOfEmails(users: readonly UserRecord[], all: readonly UserRecord[]): string[] {
  const { missing, shared } = Object.groupBy(
    users.filter((user) => findOwnEmail(user, all) === undefined),
    (user) => (getUserEmail(user) === undefined ? 'missing' : 'shared'),
  );
  const describe = (those: readonly UserRecord[] | undefined, cause: string): string[] =>
    those === undefined
      ? []
      : [
          `the app gets no email address for ${listFirst(
            those.map(({ name }) => name),
            MAX_NAMED,
          )}, because ${cause}, and many apps need one; set one with: xylem users set NAME --email ADDRESS`,
        ];
  return [...describe(missing, 'none is set'), ...describe(shared, 'another user has the same')];
}
