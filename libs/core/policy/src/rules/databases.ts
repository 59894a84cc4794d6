/** What the rules with `databaseRoles` grant on a database node. */
import { matchesPattern } from './pattern.ts';
import type { Pattern, Policy, Rule } from './types.ts';

/** The pattern of a rule without `databases`. */
export const EVERY_DATABASE = '*';

export interface DatabaseAccess {
  /** Sorted, and never empty. */
  readonly roles: readonly string[];
  /** The role that a session acts as, if a rule names one. */
  readonly sessionRole?: string;
  /** When the first of the roles ends, in Unix milliseconds, or Infinity. */
  readonly untilMs: number;
}

export interface GrantedRole {
  readonly role: string;
  readonly database: Pattern;
  /** In Unix milliseconds, or Infinity. */
  readonly untilMs: number;
}

export function isDatabaseRule({ databaseRoles }: Pick<Rule, 'databaseRoles'>): boolean {
  return databaseRoles !== undefined;
}

/**
 * Returns the roles of those rules of a grant that cover one database, or undefined if none does.
 *
 * @param database Undefined for a session that selects none, which only the rules for every database cover.
 */
export function findDatabaseAccess(
  { rules }: Pick<Policy, 'rules'>,
  database: string | undefined,
): DatabaseAccess | undefined {
  const name = database ?? EVERY_DATABASE;
  const covering = rules.filter((rule) => coversDatabase(rule, name));
  const roles = listRoleNames(covering);
  if (roles.length === 0) return undefined;
  const sessionRole = chooseSessionRole(covering);
  const untilMs = Math.min(...roles.map((role) => findRoleExpiry(covering, role, name)));
  return { roles, ...(sessionRole !== undefined && { sessionRole }), untilMs };
}

/** Temporary access wins, because it was granted for the task at hand. The order of the rules never matters. */
export function chooseSessionRole(rules: readonly Rule[]): string | undefined {
  const first = (some: readonly Rule[]): string | undefined =>
    some.flatMap(({ databaseSessionRole }) => databaseSessionRole ?? []).sort()[0];
  return first(rules.filter(({ untilMs }) => untilMs !== undefined)) ?? first(rules);
}

/** Returns the roles that a site's rules grant anyone on a node, and those of them that a rule grants without a session role. */
export function listNodeRoles(
  { rules }: Pick<Policy, 'rules'>,
  name: string,
): { readonly roles: readonly string[]; readonly withoutSessionRole: readonly string[] } {
  const granting = rules.filter(
    ({ effect, targets }) => effect === 'allow' && targets.some(({ node }) => matchesPattern(node, name)),
  );
  const personal = granting.filter(({ databaseSessionRole }) => databaseSessionRole === undefined);
  return { roles: listRoleNames(granting), withoutSessionRole: listRoleNames(personal) };
}

/** Returns when the last rule expires that grants the role in every database that matches, or 0 if no rule does. */
export function findRoleExpiry(rules: readonly Rule[], role: string, database: Pattern): number {
  const granting = rules.filter((rule) => rule.databaseRoles?.includes(role) && coversDatabase(rule, database));
  return Math.max(0, ...granting.map(({ untilMs = Infinity }) => untilMs));
}

/** Returns the patterns of the databases in which the rules grant a role. */
export function listRoleDatabases(rules: readonly Rule[], role: string): readonly Pattern[] {
  const granting = rules.filter(({ databaseRoles }) => databaseRoles?.includes(role));
  const patterns = new Set(granting.flatMap(({ databases = [EVERY_DATABASE] }) => databases));
  return patterns.has(EVERY_DATABASE) ? [EVERY_DATABASE] : [...patterns].sort();
}

/** Returns each role and database pattern of the rules, unless the role lasts as long in every database. */
export function listGrantedRoles(rules: readonly Rule[]): readonly GrantedRole[] {
  return listRoleNames(rules).flatMap((role) => {
    const granting = rules.filter(({ databaseRoles }) => databaseRoles?.includes(role));
    const everywhereUntilMs = findRoleExpiry(granting, role, EVERY_DATABASE);
    return [...new Set(granting.flatMap(({ databases = [EVERY_DATABASE] }) => databases))]
      .sort()
      .map((database) => ({ role, database, untilMs: findRoleExpiry(granting, role, database) }))
      .filter(({ database, untilMs }) => database === EVERY_DATABASE || untilMs > everywhereUntilMs);
  });
}

export function listRoleNames(rules: readonly Rule[]): readonly string[] {
  return [...new Set(rules.flatMap(({ databaseRoles = [] }) => databaseRoles))].sort();
}

/** Describes the roles that the rules grant, such as `reader` and `writer in orders`. */
export function describeDatabaseRoles(rules: readonly Rule[]): readonly string[] {
  const roles = listRoleNames(rules);
  return roles.flatMap((role) => {
    const note = rules.some(({ databaseSessionRole }) => databaseSessionRole === role) ? ' (session role)' : '';
    return listRoleDatabases(rules, role).map((database) => formatDatabaseRole(role, database) + note);
  });
}

export function formatDatabaseRole(role: string, database: Pattern): string {
  return database === EVERY_DATABASE ? role : `${role} in ${database}`;
}

export function coversDatabase({ databases = [EVERY_DATABASE] }: Rule, name: string): boolean {
  return databases.some((pattern) => matchesPattern(pattern, name));
}
