import type { Grant } from '@xylem/policy';

/**
 * Returns when a grant stops covering an account with these roles, in Unix milliseconds or as Infinity, or 0 if it
 * does not cover it. A role counts in any database, because all databases of a server share the account.
 */
export function findAccountExpiry(grant: Grant, roles: readonly string[]): number {
  const findExpiry = (role: string): number => {
    const granting = grant.rules.filter(({ databaseRoles }) => databaseRoles?.includes(role));
    return Math.max(0, ...granting.map(({ untilMs = Infinity }) => untilMs));
  };
  return Math.min(grant.untilMs, ...roles.map(findExpiry));
}
