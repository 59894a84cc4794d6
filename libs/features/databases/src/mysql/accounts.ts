import { randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { BoundedMap } from '@xylem/base/bounded-map';
import { assertRoomForDelegate } from '../delegates.ts';
import { describeFailedLogin } from '../trial-account.ts';
import { DatabaseError } from '../types.ts';
import type { DatabaseProblem, DatabaseServer, DisablingCause, PersonalAccount, ProvisionedAccount } from '../types.ts';
import {
  createTable,
  insertRow,
  isMarked,
  readDelegates,
  readRows,
  readServerAccounts,
  releaseRows,
  setEnabled,
  setRevoked,
} from './account-table.ts';
import type { AccountRow, ServerAccount } from './account-table.ts';
import { assertPrimary, quoteAccount, quoteName, quoteString } from './administrator.ts';
import { findRoleProblems } from './check.ts';
import type { KillScope } from './commands.ts';
import { ErrorCode, ServerError, hasCode } from './packets.ts';
import { NATIVE_PLUGIN, SHA2_PLUGIN, nativeVerifier, sha2Verifier } from './passwords.ts';
import { findCombinedRole, grantRoles, revokeRoles } from './roles.ts';
import { ServerConnection } from './server-connection.ts';

/** A login skips updating an `enabledAtMs` newer than this, so that a burst of logins causes only one update. */
const REFRESH_INTERVAL_MS = 1_000;
/** Satisfies plugins that require every class of character. */
const PASSWORD_SUFFIX = 'aA1!';
/** Schemas that every account can see. They show only the rows that the account's privileges allow. */
const CATALOGS = ['information_schema', 'performance_schema'];

interface AccountState {
  readonly row: AccountRow | undefined;
  /** The server's account, if Xylem created it. */
  readonly marked: ServerAccount | undefined;
  readonly foreign: ServerAccount | undefined;
}

/**
 * Creates, unlocks and locks personal accounts. Every step is idempotent, so the next login completes any work that a
 * crash interrupted. Agents therefore need no shared lock. A user could hold such a lock to block the agents.
 */
export class Accounts {
  readonly #server: DatabaseServer;
  readonly #sha2Verifiers = new BoundedMap<string, string>(10_000);

  constructor(server: DatabaseServer) {
    this.#server = server;
  }

  password(name: string): string {
    return this.#server.derivePassword(name) + PASSWORD_SUFFIX;
  }

  /**
   * Makes the account accept its derived password. In `repair` mode, sets the account up again even if it looks ready.
   */
  async enable(admin: ServerConnection, account: PersonalAccount, mode: 'if-needed' | 'repair'): Promise<void> {
    const { name } = account;
    const { row, marked } = await this.#readOwn(admin, account);
    const isReady =
      row?.isEnabled === true &&
      marked?.isLocked === false &&
      marked.verifier === this.#verifier(admin, this.password(name));
    if (isReady && mode === 'if-needed' && Date.now() - row.enabledAtMs < REFRESH_INTERVAL_MS) return;
    if (await admin.isReadOnly()) {
      if (isReady) return;
      throw new DatabaseError(
        'unavailable',
        `cannot enable the account ${name}: the server is read-only; use the primary server, or set "fixedAccount"`,
      );
    }
    if (!isReady || mode === 'repair') {
      const [problem] = await findRoleProblems(admin, account.roles);
      if (problem !== undefined)
        throw new DatabaseError(
          'unavailable',
          problem.text + (problem.sql ? `; its administrator must run: ${problem.sql}` : ''),
        );
      // Clear the revoked state before granting, so that sweeps find the account even if the agent stops halfway.
      if (row?.mayHoldRoles === false) await setEnabled(admin, name, false);
      await this.#grantAndUnlock(admin, account, marked?.serial ?? (await this.#create(admin, account)));
    }
    await setEnabled(admin, name, true).catch((error: unknown) => {
      // A backup's global read lock can block this update. That must not fail the login of an account that is ready.
      if (!isReady || !hasCode(error, ErrorCode.lockTimeout)) throw error;
    });
  }

  async list(admin: ServerConnection): Promise<(ProvisionedAccount & AccountRow)[]> {
    const rows = new Map((await readRows(admin, 'node', this.#server.name)).map((row) => [row.name, row]));
    const delegates = await readDelegates(admin, this.#server.name);
    const connected = new Set((await admin.query('SELECT DISTINCT USER FROM information_schema.PROCESSLIST')).flat());
    return (await readServerAccounts(admin)).flatMap((account) => {
      const row = rows.get(account.name);
      if (row === undefined || !isMarked(account, row)) return [];
      const isEnabled = row.isEnabled || !account.isLocked;
      return {
        ...row,
        delegate: delegates.get(row.name),
        isEnabled,
        hasSessions: connected.has(row.name),
        isRevoked: !isEnabled && !row.mayHoldRoles,
      };
    });
  }

  /** Refuses new logins. Open sessions continue. */
  async lock(admin: ServerConnection, name: string): Promise<void> {
    await assertPrimary(admin);
    const { row, marked } = await readState(admin, name);
    if (row?.node === this.#server.name && marked?.isLocked === false) await lockAndConfirm(admin, name);
  }

  /**
   * Locks an account, and also ends its sessions unless `cause` is `unused`. Returns the account's row, or undefined if
   * the account no longer exists, belongs to another node, or was enabled again after its revocation.
   */
  async disable(
    admin: ServerConnection,
    account: ProvisionedAccount,
    cause: DisablingCause,
  ): Promise<AccountRow | undefined> {
    await assertPrimary(admin);
    const { row, marked } = await readState(admin, account.name);
    if (row?.node !== this.#server.name || marked === undefined) return undefined;
    if (account.isRevoked && row.enabledAtMs !== account.enabledAtMs) return undefined;
    try {
      if (!marked.isLocked) await lockAndConfirm(admin, account.name);
    } finally {
      if (cause !== 'unused') await this.endSessions(admin, account.name);
    }
    if (row.isEnabled) await setEnabled(admin, account.name, false);
    if (row.isEnabled || !marked.isLocked) this.#server.onAccountChange('disabled', account);
    return row;
  }

  /** Revokes the roles of a disabled account. If `isComplete` is false, the account stays listed for later sweeps. */
  async revoke(admin: ServerConnection, row: AccountRow, isComplete: boolean): Promise<void> {
    await assertPrimary(admin);
    await revokeRoles(admin, row);
    // End sessions again, because a scheduled event may have started before the roles were revoked.
    await this.endSessions(admin, row.name);
    await (isComplete ? setRevoked(admin, row) : setEnabled(admin, row.name, false));
  }

  /** Drops the revoked account of a delegated login. */
  async drop(admin: ServerConnection, row: AccountRow): Promise<void> {
    const combined = findCombinedRole(admin, row);
    if (combined !== undefined) await admin.query(`DROP ROLE IF EXISTS ${quoteName(combined)}`);
    try {
      await admin.query(`DROP USER IF EXISTS ${quoteAccount(row.name)}`);
      await releaseRows(admin, row.name);
    } catch (error) {
      // MySQL refuses to drop an account that is an object's definer, even if the object runs as its invoker. Keep such
      // an account.
      if (admin.isMariadb || !hasCode(error, ErrorCode.mysqlStillDefiner)) throw error;
    }
  }

  /**
   * Throws if a delegated login's account can access a database that was not delegated. A statement can name any
   * database, so only the account's privileges enforce the restriction.
   */
  async assertConfined({ name, roles, delegate }: PersonalAccount): Promise<void> {
    const allowed = delegate?.databases;
    if (allowed === undefined) return;
    await this.#runAs(name, this.password(name), async (own) => {
      const reached = [
        ...(await own.query('SELECT SCHEMA_NAME FROM information_schema.SCHEMATA')),
        ...(await own.query('SELECT DISTINCT ROUTINE_SCHEMA FROM information_schema.ROUTINES')),
      ];
      const other = reached.flat().find((each) => !allowed.includes(each) && !CATALOGS.includes(each));
      if (other === undefined) return;
      throw new DatabaseError(
        'denied',
        `the server cannot limit this delegated login to ${allowed.join(', ')}, because an account with ${roles.join(', ')} can also use the database ${JSON.stringify(other)}; delegate a role without privileges there, or leave out --database`,
      );
    });
  }

  /**
   * Tests the agent's privileges by creating, using, disabling and dropping a trial account. The account gets no row in
   * `xylem.accounts`, because the agent cannot delete rows.
   */
  async tryAccount(admin: ServerConnection, account: PersonalAccount): Promise<readonly DatabaseProblem[]> {
    const { name } = account;
    await createTable(admin);
    await this.#setPassword(admin, 'CREATE', name, this.password(name), 'ACCOUNT LOCK');
    try {
      await this.#unlock(admin, name, this.password(name));
      try {
        await this.#runAs(name, this.password(name), (own) => own.query('SELECT 1'));
      } catch (error) {
        return [describeFailedLogin(error, "drop any anonymous account for the agent's host")];
      }
      await this.#grantAndUnlock(admin, account, 0);
      await lockAndConfirm(admin, name);
      await revokeRoles(admin, { ...account, serial: 0 });
      return [];
    } finally {
      await admin.query(`DROP USER ${quoteAccount(name)}`);
    }
  }

  /**
   * Runs KILL as the account `name`, which must be enabled, so that the server verifies that the account owns the
   * session.
   */
  async kill(name: string, scope: KillScope, connectionId: number): Promise<void> {
    const password = this.#server.isFixedAccount ? await this.#server.password() : this.password(name);
    await this.#runAs(name, password, (own) => own.query(`KILL ${scope} ${connectionId}`));
  }

  /** Ends all sessions of an account, or the one with `connectionId`. */
  async endSessions(admin: ServerConnection, name: string, connectionId?: number): Promise<void> {
    const sessions = `SELECT ID FROM information_schema.PROCESSLIST WHERE ID = ${connectionId ?? 'ID'}
      AND ID <> CONNECTION_ID() AND HEX(USER) = '${Buffer.from(name).toString('hex').toUpperCase()}'`;
    try {
      await killAll(admin, sessions);
    } catch (error) {
      if (!hasCode(error, ErrorCode.killDenied) || (await readState(admin, name)).marked === undefined) throw error;
      // Managed servers may deny KILL to the agent. Log in as the account instead, which can always end its own
      // sessions.
      await assertPrimary(admin);
      const password = randomUUID() + PASSWORD_SUFFIX;
      await this.#unlock(admin, name, password);
      try {
        await this.#runAs(name, password, async (own) => {
          await this.lock(admin, name);
          await killAll(own, sessions);
        });
      } finally {
        await this.lock(admin, name);
      }
    }
  }

  async #readOwn(admin: ServerConnection, { name, user, roles }: PersonalAccount): Promise<AccountState> {
    const state = await readState(admin, name);
    const { row, foreign } = state;
    if (foreign !== undefined)
      throw new DatabaseError(
        'denied',
        `the server has an account ${name}@${foreign.host} that Xylem did not create; its administrator must rename or drop it`,
      );
    if (row !== undefined && !isDeepStrictEqual([row.node, row.user, row.roles], [this.#server.name, user, roles]))
      throw new DatabaseError(
        'denied',
        `the account ${name} belongs to another node, user or set of roles; ` +
          "the server's administrator must drop it and delete its row in xylem.accounts",
      );
    return state;
  }

  /** Creates the account locked, and returns its serial number. */
  async #create(admin: ServerConnection, account: PersonalAccount): Promise<number> {
    if (account.delegate !== undefined) assertRoomForDelegate(account.user, await this.list(admin));
    await createTable(admin);
    await insertRow(admin, this.#server.name, account);
    const { row } = await this.#readOwn(admin, account);
    if (row === undefined) throw new DatabaseError('unavailable', `the account ${account.name} was removed; try again`);
    const options = `WITH MAX_CONNECTIONS_PER_HOUR ${row.serial} ACCOUNT LOCK`;
    try {
      await this.#setPassword(admin, 'CREATE', account.name, this.password(account.name), options);
      this.#server.onAccountChange('created', account);
    } catch (error) {
      const byAnotherAgent = error instanceof ServerError && (await this.#readOwn(admin, account)).marked !== undefined;
      if (!byAnotherAgent) throw error;
    }
    return row.serial;
  }

  async #grantAndUnlock(admin: ServerConnection, { name, roles }: PersonalAccount, serial: number): Promise<void> {
    const granted = await grantRoles(admin, { name, roles, serial });
    const defaultRole = `DEFAULT ROLE ${granted.join(', ') || 'NONE'}`;
    if (!admin.isMariadb) await admin.query(`ALTER USER ${quoteAccount(name)} ${defaultRole}`);
    await this.#unlock(admin, name, this.password(name));
    // Set the default role as the account itself. Setting it for another account needs write access to MariaDB's grant
    // tables.
    if (admin.isMariadb) await this.#runAs(name, this.password(name), (own) => own.query(`SET ${defaultRole}`));
  }

  /** Unlocks the account, and replaces any password that the user has set. */
  #unlock(admin: ServerConnection, name: string, password: string): Promise<void> {
    return this.#setPassword(admin, 'ALTER', name, password, 'PASSWORD EXPIRE NEVER ACCOUNT UNLOCK');
  }

  async #setPassword(
    admin: ServerConnection,
    verb: 'CREATE' | 'ALTER',
    name: string,
    password: string,
    options: string,
  ): Promise<void> {
    const start = `${verb} USER ${quoteAccount(name)} IDENTIFIED`;
    const verifier = quoteString(this.#verifier(admin, password));
    // Without these options, a policy against password reuse would reject the derived password.
    const allowReuse = 'PASSWORD HISTORY 0 PASSWORD REUSE INTERVAL 0 DAY';
    try {
      if (admin.isMariadb) await admin.query(`${start} WITH ${NATIVE_PLUGIN} AS ${verifier} ${options}`);
      else await admin.query(`${start} WITH ${SHA2_PLUGIN} AS ${verifier} ${options} ${allowReuse}`);
    } catch (error) {
      if (!admin.isMariadb || !hasCode(error, ErrorCode.preventedByOption) || (await admin.isReadOnly())) throw error;
      // With a password validation plugin, MariaDB refuses password hashes, so send the plain password.
      await admin.query(`${start} BY ${quoteString(password)} ${options}`);
    }
  }

  #verifier(admin: ServerConnection, password: string): string {
    if (admin.isMariadb) return nativeVerifier(password);
    const verifier = this.#sha2Verifiers.get(password) ?? sha2Verifier(password);
    this.#sha2Verifiers.set(password, verifier);
    return verifier;
  }

  async #runAs(
    name: string,
    password: string,
    task: (connection: ServerConnection) => Promise<unknown>,
  ): Promise<void> {
    const connection = await ServerConnection.open(this.#server);
    await connection.logIn(name, password);
    await task(connection).finally(() => connection.quit());
  }
}

async function readState(admin: ServerConnection, name: string): Promise<AccountState> {
  // The row is written first and read last, so an account that another agent is creating never looks foreign.
  const accounts = await readServerAccounts(admin, name);
  const [row] = await readRows(admin, 'name', name);
  const marked = accounts.find((account) => isMarked(account, row));
  return { row, marked, foreign: accounts.find((account) => account !== marked) };
}

async function lockAndConfirm(admin: ServerConnection, name: string): Promise<void> {
  await admin.query(`ALTER USER ${quoteAccount(name)} ACCOUNT LOCK`);
  if ((await readServerAccounts(admin, name)).some(({ host, isLocked }) => host === '%' && !isLocked))
    throw new DatabaseError('unavailable', `the server still shows the account ${name} as unlocked`);
}

async function killAll(connection: ServerConnection, selectIds: string): Promise<void> {
  for (const [id] of await connection.query(selectIds)) {
    await connection.query(`KILL CONNECTION ${Number(id)}`).catch((error: unknown) => {
      if (!hasCode(error, ErrorCode.unknownThread)) throw error;
    });
  }
}
