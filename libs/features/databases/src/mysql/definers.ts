/**
 * Finds the views, routines, triggers and events that run as a personal account. To see these objects, the agent
 * activates the account's roles on its connection. A connection passed to these functions must therefore not be reused.
 */
import { randomBytes } from 'node:crypto';
import { escapeUnprintable } from '@xylem/base';
import type { OwnedObject } from '../types.ts';
import type { AccountRow } from './account-table.ts';
import { quoteName, quoteString } from './administrator.ts';
import { ServerError } from './packets.ts';
import { findCombinedRole } from './roles.ts';
import type { ServerConnection } from './server-connection.ts';

const OBJECTS = `
  SELECT 'trigger' AS kind, TRIGGER_SCHEMA, TRIGGER_NAME, EVENT_OBJECT_TABLE, DEFINER, ACTION_ORDER FROM information_schema.TRIGGERS
  UNION ALL SELECT 'event', EVENT_SCHEMA, EVENT_NAME, '', DEFINER, 0 FROM information_schema.EVENTS
  UNION ALL SELECT 'view', TABLE_SCHEMA, TABLE_NAME, '', DEFINER, 0 FROM information_schema.VIEWS WHERE SECURITY_TYPE = 'DEFINER'
  UNION ALL SELECT LOWER(ROUTINE_TYPE), ROUTINE_SCHEMA, ROUTINE_NAME, '', DEFINER, 0 FROM information_schema.ROUTINES
    WHERE SECURITY_TYPE = 'DEFINER'`;
const GRANTS_TO = {
  define: /^GRANT [A-Z_, ]*\b(?:ALL PRIVILEGES|TRIGGER|EVENT|CREATE VIEW|CREATE ROUTINE)\b/,
  write: /^GRANT .*\b(?:ALL PRIVILEGES|INSERT|UPDATE|DELETE|EXECUTE)\b/,
} as const;
const CAVEATS: Readonly<Record<string, string>> = {
  TRIGGER: '-- It will run after any other trigger for the same event.',
  PROCEDURE: '-- Dropping it removes the grants on it. Note them in mysql.procs_priv first, and grant them again.',
};

export interface DefinedObject extends OwnedObject {
  /** The table of a trigger. */
  readonly table: string;
  /** The roles that can see the object. */
  readonly visibleTo: readonly string[];
}

/**
 * Lists the objects whose definer is the account. For each role that the agent cannot activate, the list has a
 * placeholder of the kind `unknown`.
 */
export async function listDefinedObjects(
  admin: ServerConnection,
  account: AccountRow,
): Promise<readonly DefinedObject[]> {
  const combined = findCombinedRole(admin, account);
  const definers = [`${account.name}@%`, ...(combined === undefined ? [] : [combined, `${combined}@`])];
  const query = `SELECT * FROM (${OBJECTS}) objects WHERE DEFINER IN (${definers.map(quoteString).join()}) ORDER BY kind, ACTION_ORDER`;
  const found = new Map<string, DefinedObject>();
  for (const role of account.roles) {
    const rows = (await queryAs(admin, role, query)) ?? [['unknown', '', `the agent cannot activate the role ${role}`]];
    for (const [kind = '', database = '', name = '', table = ''] of rows) {
      const key = JSON.stringify([kind, database, name]);
      const visibleTo = [...(found.get(key)?.visibleTo ?? []), role];
      found.set(key, { kind, database, name, table, visibleTo, runsAsOwner: kind !== 'unknown' });
    }
  }
  return [...found.values()];
}

export async function findRolesThatCan(
  admin: ServerConnection,
  action: keyof typeof GRANTS_TO,
  roles: readonly string[],
): Promise<readonly string[]> {
  const own = new Set(await admin.query('SET ROLE NONE').then(async () => (await admin.query('SHOW GRANTS')).flat()));
  const found: string[] = [];
  for (const role of roles) {
    const grants = (await queryAs(admin, role, 'SHOW GRANTS'))?.flat() ?? [];
    if (grants.some((grant) => !own.has(grant) && GRANTS_TO[action].test(grant))) found.push(role);
  }
  return found;
}

/** Returns a script that recreates the object, because MySQL has no statement that changes only the definer. */
export async function redefine(
  admin: ServerConnection,
  object: DefinedObject,
  role: string,
): Promise<readonly string[]> {
  const kind = object.kind.toUpperCase();
  const name = `${quoteName(object.database)}.${quoteName(object.name)}`;
  const definer = `DEFINER=${quoteName(role)}`;
  // Skip database names with special characters, because the client's USE command has its own quoting rules.
  for (const viewer of /^[\p{L}\d_$-]+$/u.test(object.database) ? object.visibleTo : []) {
    const [[, ...columns] = []] = (await queryAs(admin, viewer, `SHOW CREATE ${kind} ${name}`)) ?? [];
    const create = columns.find((column) => column.startsWith('CREATE '))?.replace(/DEFINER=\S+/, () => definer);
    // Skip a definition with unprintable characters, which a terminal could not show unchanged.
    if (create === undefined || create.split(/\r?\n|\t/).some((piece) => piece !== escapeUnprintable(piece))) continue;
    const [mode = '', zone = ''] = columns;
    const statements =
      kind === 'VIEW'
        ? ["SET sql_mode = ''", create.replace('CREATE', 'ALTER')]
        : [`SET sql_mode = ${quoteString(mode)}`, `DROP ${kind} ${name}`, create];
    if (kind === 'EVENT') statements.unshift(`SET time_zone = ${quoteString(zone)}`);
    // Lock the table, so that no write happens between dropping the trigger and creating it again.
    const locked =
      kind === 'TRIGGER'
        ? [`LOCK TABLES ${quoteName(object.table)} WRITE`, ...statements, 'UNLOCK TABLES']
        : statements;
    const caveat = CAVEATS[kind === 'FUNCTION' ? 'PROCEDURE' : kind];
    // The delimiter is random, so that the object's author cannot embed it in the definition.
    const end = `//${randomBytes(4).toString('hex')}`;
    return [
      ...(caveat === undefined ? [] : [caveat]),
      `USE ${quoteName(object.database)};`,
      `DELIMITER ${end}`,
      ...locked.map((sql) => `${sql}${sql === create ? '\n' : ' '}${end}`),
      'DELIMITER ;',
    ];
  }
  return [
    escapeUnprintable(
      `-- The agent cannot print this definition. Run SHOW CREATE ${kind} ${name}, and create it again with ${definer}.`,
    ),
  ];
}

/** Returns undefined if the server refuses the role or the query. */
async function queryAs(admin: ServerConnection, role: string, sql: string): Promise<string[][] | undefined> {
  try {
    await admin.query(`SET ROLE ${quoteName(role)}`);
    return await admin.query(sql);
  } catch (error) {
    if (error instanceof ServerError) return undefined;
    throw error;
  }
}
