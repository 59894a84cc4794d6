/**
 * Prepares one database for revoking an account's roles, so that the account's tables keep working for other users, and
 * its views and routines no longer give access to the roles' privileges.
 *
 * The server checks a foreign key as the owner of the table that it reads, who needs USAGE on the schema. If the roles
 * cannot grant USAGE, or a cascade fires triggers as the owner, the table is transferred to the first of those roles,
 * by name, that can create tables in the schema. A table is never transferred if it would then run a personal account's
 * code with that role's privileges.
 *
 * A delegated login's account is never used again, so all of its objects are transferred, provided that the role is
 * unambiguous and the objects would not expose the role's privileges to other users.
 */
import * as z from 'zod';
import { DatabaseError } from '../types.ts';
import { quoteName, quoteText, quoteTexts } from './admin.ts';
import type { AdminConnection } from './admin.ts';
import { actAs } from './catalog.ts';
import type { CatalogAccount } from './catalog.ts';
import { ServerError } from './messages.ts';

const roleSchema = z.object({ rolname: z.string() });
const stepSchema = z.object({ sql: z.string(), isPossible: z.boolean() });

/** The statements that are still needed, and whether the account's roles may run them. */
const STEPS = `
  tables AS (
    SELECT c.oid, relnamespace,
      EXISTS (SELECT FROM pg_constraint WHERE contype = 'f' AND c.oid IN (conrelid, confrelid)) AS has_key,
      EXISTS (
        SELECT FROM pg_constraint JOIN pg_trigger ON tgrelid = conrelid AND NOT tgisinternal
        WHERE conrelid = c.oid AND (confdeltype IN ('c', 'n', 'd') OR confupdtype IN ('c', 'n', 'd'))
      ) AS fires_triggers,
      (
        SELECT min(rolname::text) FROM roles r
        WHERE has_schema_privilege(r.oid, relnamespace, 'CREATE') AND has_schema_privilege(r.oid, relnamespace, 'USAGE')
          AND NOT EXISTS (SELECT FROM pg_rewrite WHERE ev_class = c.oid)
          AND NOT EXISTS (
            SELECT FROM (
              SELECT c.tableoid AS classid, c.oid AS objid
              UNION SELECT classid, objid FROM pg_depend WHERE refclassid = c.tableoid AND refobjid = c.oid
            ) part
            JOIN pg_depend used USING (classid, objid)
            JOIN pg_shdepend owned ON (owned.classid, owned.objid, owned.deptype) = (used.refclassid, used.refobjid, 'o')
            WHERE owned.classid IN ('pg_proc'::regclass, 'pg_type'::regclass, 'pg_operator'::regclass)
              AND owned.objid NOT IN (SELECT enumtypid FROM pg_enum)
              AND shobj_description(owned.refobjid, 'pg_authid') LIKE '{"xylem":%'
          )
      ) AS new_owner
    FROM pg_class c JOIN account ON account.oid = relowner WHERE relkind IN ('r', 'p') AND relpersistence <> 't'
  ),
  lacking AS (
    SELECT t.*, nspname, EXISTS (SELECT FROM roles r WHERE has_schema_privilege(r.oid, n.oid, 'USAGE WITH GRANT OPTION')) AS is_grantable
    FROM account, tables t JOIN pg_namespace n ON n.oid = ANY (relnamespace || ARRAY(
      SELECT oprnamespace FROM pg_constraint JOIN pg_operator o ON o.oid = ANY (conpfeqop) WHERE t.oid IN (conrelid, confrelid)
    ))
    WHERE nspowner <> account.oid
      AND NOT EXISTS (SELECT FROM aclexplode(nspacl) WHERE grantee IN (0, account.oid) AND privilege_type = 'USAGE')
  ),
  privileges AS (
    SELECT 'TABLE ' || oid::regclass AS object, relowner AS owner, relacl AS acl FROM pg_class
    UNION ALL SELECT 'TABLE ' || oid::regclass, relowner, attacl FROM pg_attribute JOIN pg_class ON oid = attrelid WHERE NOT attisdropped
    UNION ALL SELECT 'ROUTINE ' || oid::regprocedure, proowner, proacl FROM pg_proc
  )
  SELECT format('GRANT USAGE ON SCHEMA %I TO %I', nspname, rolname) AS sql, is_grantable AS "isPossible"
  FROM account, lacking WHERE is_grantable OR (has_key AND new_owner IS NULL)
  UNION SELECT format('ALTER TABLE %s OWNER TO %I', oid::regclass, new_owner), true
  FROM tables WHERE new_owner IS NOT NULL AND (fires_triggers OR oid IN (SELECT oid FROM lacking WHERE has_key AND NOT is_grantable))
  -- Revoke privileges that the user copied from a role to the account. If the account has granted them to others,
  -- leave this to the administrator, because those grants would be lost.
  UNION SELECT format('REVOKE ALL ON %s FROM %I', object, rolname) || CASE WHEN is_passed_on THEN ' CASCADE' ELSE '' END, NOT is_passed_on
  FROM account, privileges, aclexplode(acl) held,
    LATERAL (SELECT account.oid IN (SELECT grantor FROM aclexplode(acl) WHERE grantee <> account.oid) AS is_passed_on) passed
  WHERE acl IS NOT NULL AND held.grantee = account.oid AND owner <> account.oid
    AND EXISTS (SELECT FROM roles r WHERE pg_has_role(r.oid, held.grantor, 'USAGE'))
  ORDER BY 1 DESC`;

/**
 * Selects the roles that could have created everything that the account owns in this database. Selects none if an
 * object would let other users act with the new owner's privileges.
 */
const NEW_OWNERS = `
  SELECT r.rolname FROM account, roles r WHERE NOT EXISTS (
    SELECT FROM pg_database d JOIN pg_shdepend owned ON dbid = d.oid LEFT JOIN pg_depend used USING (classid, objid)
    JOIN pg_namespace n ON (n.tableoid, n.oid) IN ((used.refclassid, used.refobjid), (classid, objid))
    WHERE datname = current_database() AND owned.refobjid = account.oid AND owned.deptype = 'o'
      AND NOT CASE WHEN nspowner = account.oid THEN has_database_privilege(r.oid, d.oid, 'CREATE')
        ELSE has_schema_privilege(r.oid, n.oid, 'CREATE') AND has_schema_privilege(r.oid, n.oid, 'USAGE') END
  )
  AND NOT EXISTS (SELECT FROM pg_proc WHERE proowner = account.oid AND prosecdef)
  AND NOT EXISTS (
    SELECT FROM pg_class c WHERE relowner = account.oid AND relhasrules
      AND (relacl IS NOT NULL OR EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attacl IS NOT NULL))
  )`;

/**
 * Makes the account's objects independent of its roles. If some steps need the server's administrator, rejects with an
 * error that lists their SQL.
 */
export async function detachAccount(
  connection: AdminConnection,
  account: CatalogAccount,
  database: string,
): Promise<void> {
  const held = account.memberships.map(({ role }) => role);
  const roles = `SELECT oid, rolname FROM pg_roles WHERE rolname = ANY (${quoteTexts([...account.roles, ...held])})`;
  const start = `WITH account AS (SELECT oid, rolname FROM pg_roles WHERE rolname = ${quoteText(account.name)}), roles AS (${roles})`;
  const runAsAccount = async (statements: readonly string[]): Promise<void> => {
    // If the account has already lost its roles, grant them again for this transaction only. No other session sees
    // these grants.
    const existing = await connection.select(roleSchema, roles);
    const lost = existing.filter(({ rolname }) => !held.includes(rolname)).map(({ rolname }) => quoteName(rolname));
    await connection.change([
      // Use a short timeout, because other sessions queue behind this transaction while it waits for a lock.
      "SET LOCAL lock_timeout = '500ms'",
      ...lost.map((role) => `GRANT ${role} TO ${quoteName(account.name)}`),
      ...(await actAs(connection, account.name, statements)),
      ...lost.map((role) => `REVOKE ${role} FROM ${quoteName(account.name)}`),
    ]);
  };
  const candidates = account.delegate === undefined ? [] : await connection.select(roleSchema, start + NEW_OWNERS);
  // Never guess among several roles, because a table could end up owned by a role that is meant to be read-only.
  const newOwner = candidates.find(({ rolname }) => candidates.length === 1 || rolname === account.sessionRole);
  let postponed: ServerError | undefined;
  try {
    if (newOwner !== undefined)
      await runAsAccount([`REASSIGN OWNED BY ${quoteName(account.name)} TO ${quoteName(newOwner.rolname)}`]);
  } catch (error) {
    if (!(error instanceof ServerError)) throw error;
    // Throw only after the steps below, because the tables must keep working even though the transfer failed. Do not
    // report a permission error, because it is permanent.
    if (error.reason !== 'denied') postponed = error;
  }
  const query = `${start}, ${STEPS}`;
  let steps = await connection.select(stepSchema, query);
  const possible = steps.filter(({ isPossible }) => isPossible).map(({ sql }) => sql);
  // Use separate transactions, so that the grants persist even if a change of owner cannot get its table's lock.
  const { grants, owners } = Object.groupBy(possible, (sql) => (sql.startsWith('ALTER') ? 'owners' : 'grants'));
  for (const statements of [grants, owners].filter((each) => each !== undefined)) {
    await runAsAccount(statements);
    steps = await connection.select(stepSchema, query);
  }
  if (postponed !== undefined) throw postponed;
  if (steps.length === 0) return;
  throw new DatabaseError(
    'unavailable',
    `foreign keys or grants in the database ${quoteName(database)} depend on the account; ask its administrator to review and run: ${steps.map(({ sql }) => `${sql};`).join(' ')}`,
  );
}
