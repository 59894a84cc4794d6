/**
 * The table `xylem.accounts`, which maps each personal account to its user. Account comments cannot hold this mapping:
 * MariaDB has none, and MySQL lets users rewrite their own.
 *
 * A row is tied to its account by a random serial number. The number is also stored as the account's
 * MAX_CONNECTIONS_PER_HOUR, where it is too large to act as a limit. CREATE USER sets it atomically and the user cannot
 * change it, so an account that someone else creates under the same name does not match the row.
 *
 * The agent has no privilege to add a column or delete a row. Delegated logins are therefore in `xylem.delegates`, and
 * the rows of a dropped account get an empty `node`, which marks them for reuse.
 */
import { randomInt } from 'node:crypto';
import { parseJson } from '@xylem/base';
import { delegateSchema } from '../delegates.ts';
import type { AccountDelegate, PersonalAccount, ProvisionedAccount } from '../types.ts';
import { quoteString } from './administrator.ts';
import { ErrorCode, hasCode } from './packets.ts';
import type { ServerConnection } from './server-connection.ts';

/**
 * The value of `is_enabled` once the roles are revoked. The column is reused because the agent cannot add a column.
 * Older agents read this value as FALSE.
 */
const REVOKED = -1;

export interface AccountRow extends Omit<ProvisionedAccount, 'hasSessions' | 'isRevoked'> {
  readonly mayHoldRoles: boolean;
  readonly node: string;
  readonly serial: number;
}

export interface ServerAccount {
  readonly name: string;
  readonly host: string;
  readonly serial: number;
  readonly isLocked: boolean;
  readonly verifier: string;
}

export function isMarked(account: ServerAccount, row: AccountRow | undefined): boolean {
  return account.name === row?.name && account.host === '%' && account.serial === row.serial;
}

export async function createTable(admin: ServerConnection): Promise<void> {
  await admin.query('CREATE DATABASE IF NOT EXISTS xylem');
  await admin.query(`CREATE TABLE IF NOT EXISTS xylem.accounts (
    name VARCHAR(128) PRIMARY KEY, node TEXT NOT NULL, user TEXT NOT NULL, roles TEXT NOT NULL, serial INT NOT NULL,
    enabled_at_ms BIGINT NOT NULL, is_enabled BOOLEAN NOT NULL) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin`);
}

/** Inserts an account's rows, unless another agent has already inserted them. */
export async function insertRow(admin: ServerConnection, node: string, account: PersonalAccount): Promise<void> {
  const name = `name = ${quoteString(account.name)}`;
  const insert = async (table: string, rest: string): Promise<void> => {
    const values = `${name}, node = ${quoteString(node)}, ${rest}`;
    if (account.delegate !== undefined)
      await admin.query(`UPDATE IGNORE ${table} SET ${values} WHERE node = '' ORDER BY ${name} DESC, name LIMIT 1`);
    await admin.query(`INSERT INTO ${table} SET ${values} ON DUPLICATE KEY UPDATE name = name`);
  };
  if (account.delegate !== undefined) {
    await admin.query(`CREATE TABLE IF NOT EXISTS xylem.delegates (
      name VARCHAR(128) PRIMARY KEY, node TEXT NOT NULL, delegate TEXT NOT NULL) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin`);
    await insert('xylem.delegates', `delegate = ${quoteString(JSON.stringify(account.delegate))}`);
  }
  await insert(
    'xylem.accounts',
    `user = ${quoteString(account.user)}, roles = ${quoteString(JSON.stringify(account.roles))},
    serial = ${randomInt(2 ** 30, 2 ** 31)}, enabled_at_ms = ${Date.now()}, is_enabled = FALSE`,
  );
}

/** Frees the rows of a dropped account, unless another agent has begun to create it again. */
export async function releaseRows(admin: ServerConnection, name: string): Promise<void> {
  await admin.query(`UPDATE xylem.accounts a JOIN xylem.delegates d USING (name) SET a.node = '', d.node = ''
    WHERE a.name = ${quoteString(name)} AND is_enabled = ${REVOKED}`);
}

/** Returns a node's delegated logins, keyed by account name. */
export async function readDelegates(
  admin: ServerConnection,
  node: string,
): Promise<ReadonlyMap<string, AccountDelegate | undefined>> {
  const rows = await selectIfCreated(
    admin,
    `SELECT name, delegate FROM xylem.delegates WHERE node = ${quoteString(node)}`,
  );
  return new Map(rows.map(([name = '', json = '']) => [name, delegateSchema.safeParse(parseJson(json)).data]));
}

export async function setEnabled(admin: ServerConnection, name: string, isEnabled: boolean): Promise<void> {
  const values = isEnabled ? `is_enabled = TRUE, enabled_at_ms = ${Date.now()}` : 'is_enabled = FALSE';
  await admin.query(`UPDATE xylem.accounts SET ${values} WHERE name = ${quoteString(name)}`);
}

/** Notes that the roles are revoked, unless another agent has enabled the account since `row` was read. */
export async function setRevoked(admin: ServerConnection, row: AccountRow): Promise<void> {
  await admin.query(`UPDATE xylem.accounts SET is_enabled = IF(enabled_at_ms = ${row.enabledAtMs}, ${REVOKED}, FALSE)
    WHERE name = ${quoteString(row.name)}`);
}

export async function readRows(admin: ServerConnection, column: 'name' | 'node', value: string): Promise<AccountRow[]> {
  const sql = `SELECT name, node, user, roles, serial, enabled_at_ms, is_enabled FROM xylem.accounts
    WHERE ${column} = ${quoteString(value)} AND node <> ''`;
  const rows = await selectIfCreated(admin, sql);
  return rows.map(([name = '', node = '', user = '', json = '', serial, enabledAtMs, isEnabled]) => {
    const list = parseJson(json);
    const roles = Array.isArray(list) ? list.map(String) : [];
    return {
      name,
      node,
      user,
      roles,
      serial: Number(serial),
      enabledAtMs: Number(enabledAtMs),
      isEnabled: isEnabled === '1',
      mayHoldRoles: Number(isEnabled) !== REVOKED,
    };
  });
}

/** Lists all accounts, or those of one name at any host. */
export async function readServerAccounts(admin: ServerConnection, only?: string): Promise<ServerAccount[]> {
  const select = admin.isMariadb
    ? `SELECT User, Host, IFNULL(JSON_VALUE(Priv, '$.max_connections'), 0),
        IFNULL(JSON_VALUE(Priv, '$.account_locked'), '') IN ('1', 'true'),
        IFNULL(JSON_VALUE(Priv, '$.authentication_string'), '') FROM mysql.global_priv`
    : `SELECT User, Host, max_connections, account_locked = 'Y', IFNULL(authentication_string, '') FROM mysql.user`;
  const rows = await admin.query(only === undefined ? select : `${select} WHERE User = ${quoteString(only)}`);
  return rows.map(([name = '', host = '', serial, isLocked, verifier = '']) => ({
    name,
    host,
    serial: Number(serial),
    isLocked: isLocked === '1',
    verifier,
  }));
}

function selectIfCreated(admin: ServerConnection, sql: string): Promise<string[][]> {
  return admin.query(sql).catch((error: unknown) => {
    if (hasCode(error, ErrorCode.unknownDatabase, ErrorCode.unknownTable)) return [];
    throw error;
  });
}
