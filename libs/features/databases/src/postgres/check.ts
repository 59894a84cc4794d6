/** Checks whether the agent's database account can create accounts with the given roles. */
import * as z from 'zod';
import type { DatabaseCheck, DatabaseProblem as Problem } from '../types.ts';
import { describeInvalidName, isValidName, quoteName } from './admin.ts';
import type { AdminConnection, ServerFacts } from './admin.ts';
import type { CatalogAccount } from './catalog.ts';

export const STANDBY =
  'the server is a read-only standby, which cannot change accounts; use the primary, or a fixed account';

const roleSchema = z.object({
  name: z.string(),
  superuser: z.boolean(),
  login: z.boolean(),
  administered: z.boolean(),
  privileged: z.boolean(),
});
const ROLES_QUERY = `
  SELECT rolname AS name, rolsuper AS superuser, rolcanlogin AS login,
    pg_has_role(oid, 'MEMBER WITH ADMIN OPTION') AS administered,
    EXISTS (SELECT FROM pg_roles p WHERE (p.rolsuper OR p.rolcreaterole) AND pg_has_role(r.oid, p.oid, 'MEMBER')) AS privileged
  FROM pg_roles r WHERE coalesce(shobj_description(oid, 'pg_authid'), '') NOT LIKE '{"xylem":%' ORDER BY rolname`;

type RoleFacts = z.infer<typeof roleSchema>;

export async function checkFixedAccount(connection: AdminConnection): Promise<DatabaseCheck> {
  const { version, admin, superuser, createrole } = await connection.facts();
  const text = `every user will log in as ${admin}, which can create accounts; use an account with fewer privileges`;
  const problems = superuser || createrole ? [{ text, isFatal: false }] : [];
  return { version: `PostgreSQL ${version}`, roles: [], creatingRoles: [], problems };
}

/** @param accounts The existing accounts that the agent must be able to change. */
export async function checkServer(
  connection: AdminConnection,
  required: readonly string[],
  accounts: readonly CatalogAccount[],
  optional: readonly string[] = [],
): Promise<Omit<DatabaseCheck, 'creatingRoles'>> {
  const server = await connection.facts();
  const wanted = [...new Set([...required, ...optional])];
  const roles = await connection.select(roleSchema, ROLES_QUERY);
  const offered = roles.filter(({ name, login }) => wanted.includes(name) || (!login && !name.startsWith('pg_')));
  return {
    version: `PostgreSQL ${server.version}`,
    roles: offered.filter((role) => canGrant(server, role)).map(({ name }) => name),
    problems: [
      ...findServerProblems(server),
      ...wanted.flatMap((name) => {
        const problem = findRoleProblem(
          server,
          name,
          roles.find((role) => role.name === name),
        );
        return problem === undefined ? [] : { ...problem, isFatal: problem.isFatal && required.includes(name) };
      }),
      ...findAccountProblems(server, accounts, roles),
    ],
  };
}

/**
 * Reports accounts that the agent cannot alter or revoke. This happens after an upgrade from a version before 16,
 * because pg_upgrade and pg_dumpall make the superuser the grantor of every membership.
 */
function* findAccountProblems(
  server: ServerFacts,
  accounts: readonly CatalogAccount[],
  roles: readonly RoleFacts[],
): Generator<Problem> {
  if (server.superuser || server.major < 16) return;
  const agent = quoteName(server.admin);
  const administer = (name: string): string => `GRANT ${quoteName(name)} TO ${agent} WITH ADMIN TRUE, INHERIT FALSE;`;
  const statements = accounts.flatMap(({ name, isAdministered, memberships }) => [
    ...(isAdministered ? [] : [administer(name)]),
    ...memberships.flatMap(({ role, grantor, isRevocable }) =>
      isRevocable || grantor === null
        ? []
        : [
            ...(roles.some((each) => each.name === role && each.administered) ? [] : [administer(role)]),
            `GRANT ${quoteName(role)} TO ${quoteName(name)} GRANTED BY ${agent};`,
            `REVOKE ${quoteName(role)} FROM ${quoteName(name)} GRANTED BY ${quoteName(grantor)};`,
          ],
    ),
  ]);
  const text = `${server.admin} lacks permission to alter some existing personal accounts or revoke their roles (an upgrade to PostgreSQL 16 or later can cause this)`;
  if (statements.length > 0) yield { text, sql: [...new Set(statements)].join('\n'), isFatal: true };
}

/**
 * Before version 16, an account with CREATEROLE can grant any role except a superuser. From version 16, the account
 * needs the ADMIN option on the role.
 */
function canGrant(server: ServerFacts, role: RoleFacts): boolean {
  return server.superuser || (!role.superuser && (server.major < 16 || role.administered));
}

function* findServerProblems({ standby, superuser, createrole, admin, major }: ServerFacts): Generator<Problem> {
  if (standby) yield { text: STANDBY, isFatal: true };
  if (!superuser && !createrole)
    yield { text: `${admin} may not create roles`, sql: `ALTER ROLE ${quoteName(admin)} CREATEROLE;`, isFatal: true };
  if (major < 15)
    yield {
      text: 'before PostgreSQL 15, a user can grant their own account to another role; upgrade the server',
      isFatal: false,
    };
}

function findRoleProblem(server: ServerFacts, name: string, role: RoleFacts | undefined): Problem | undefined {
  if (!isValidName(name)) return { text: describeInvalidName(name), isFatal: true };
  const quoted = quoteName(name);
  const grant = `GRANT ${quoted} TO ${quoteName(server.admin)} WITH ADMIN TRUE, INHERIT FALSE;`;
  if (role === undefined) {
    const sql = `CREATE ROLE ${quoted};${server.major < 16 || server.superuser ? '' : ` ${grant}`}`;
    return { text: `the role ${quoted} does not exist`, sql, isFatal: true };
  }
  if (!canGrant(server, role)) {
    const text = `${server.admin} may not grant the role ${quoted}`;
    if (role.superuser || name === server.admin)
      return { text: `${text}; use a role with fewer privileges`, isFatal: true };
    return { text, sql: grant, isFatal: true };
  }
  if (!role.privileged) return undefined;
  return { text: `users with the role ${quoted} can create accounts that outlast their access`, isFatal: false };
}
