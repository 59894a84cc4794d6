/** Creates, enables and disables personal accounts. */
import { setTimeout as sleep } from 'node:timers/promises';
import { BoundedMap } from '@xylem/base/bounded-map';
import * as z from 'zod';
import { assertRoomForDelegate } from '../delegates.ts';
import { DatabaseError } from '../types.ts';
import type { DatabaseServer, PersonalAccount, ProvisionedAccount } from '../types.ts';
import { SERIALIZATION_FAILURE, quoteName, quoteText } from './admin.ts';
import type { Admin, AdminConnection } from './admin.ts';
import { readAccount, readAccounts, writeMark } from './catalog.ts';
import type { CatalogAccount } from './catalog.ts';
import { STANDBY, checkServer } from './check.ts';
import { detachAccount } from './detach.ts';
import { ServerError, notPostgres } from './messages.ts';
import { isPasswordRefusal, lockAccount, refuseLogins, revokeRoles, terminate } from './revocation.ts';
import { createVerifier } from './scram.ts';

/**
 * A user can change their password but not its expiry, so this limit applies even if no agent is left to disable the
 * account.
 */
const PASSWORD_VALIDITY_MS = 15 * 60_000;
const RENEW_AFTER_MS = 5 * 60_000;
const MAX_ATTEMPTS = 5;
/** Another agent changed the role first: unique violation, duplicate object, deadlock, concurrent update. */
const CONFLICTS = new Set(['23505', '42710', '40P01', SERIALIZATION_FAILURE]);

/** One attempt to enable an account. Concurrent and later logins share its result. */
export interface Provisioning {
  /** Resolves to the user name with which to log in. */
  readonly done: Promise<string>;
  readonly startedAtMs: number;
  readonly validUntilMs: number;
}

export class Accounts {
  readonly #server: DatabaseServer;
  readonly #admin: Admin;
  readonly #recent = new BoundedMap<string, Provisioning>(10_000);
  /** Set once the server has refused a SCRAM verifier but accepted the plain password. */
  #needsPlainPasswords = false;

  constructor(server: DatabaseServer, admin: Admin) {
    this.#server = server;
    this.#admin = admin;
  }

  /** @param stale An earlier result that must not be reused, because a login failed with it. */
  provision(account: PersonalAccount, untilMs: number, stale?: Provisioning): Provisioning {
    const now = Date.now();
    const key = cacheKey(account);
    const recent = this.#recent.get(key);
    if (recent !== undefined && recent !== stale && isCurrent(recent, now, untilMs)) return recent;
    const validUntilMs = Math.min(untilMs, now + PASSWORD_VALIDITY_MS);
    const done = this.#change(`set up the account ${account.name}`, (connection) =>
      this.#enable(connection, account, validUntilMs).catch((error: unknown) =>
        this.#explain(connection, account, error),
      ),
    );
    done.catch(() => this.#recent.set(key, undefined));
    const provisioning = { done, startedAtMs: now, validUntilMs };
    this.#recent.set(key, provisioning);
    return provisioning;
  }

  async list(): Promise<readonly ProvisionedAccount[]> {
    if (this.#server.isFixedAccount) return [];
    const accounts = await this.#change('list the accounts', (connection) =>
      readAccounts(connection, this.#server.name),
    );
    return accounts.filter(
      ({ isRevoked, hasSessions, isDroppable, databases, mark }) =>
        !isRevoked || hasSessions || isDroppable || (databases.length > 0 && mark.isDetached !== true),
    );
  }

  async disable(account: ProvisionedAccount, cause: 'unused' | 'ended'): Promise<void> {
    const { name } = account;
    const action = `disable the account ${name}`;
    const read = (connection: AdminConnection): Promise<CatalogAccount | undefined> =>
      readAccount(connection, this.#server.name, name);
    // Collect failures and throw later, so that the roles are still revoked.
    const failures: unknown[] = [];
    const locked = await this.#change(action, async (connection) => {
      const current = await read(connection);
      const isUsedAgain = current?.enabledAtMs !== account.enabledAtMs && (cause === 'unused' || account.isRevoked);
      if (current === undefined || isUsedAgain) return undefined;
      this.#recent.set(cacheKey(account), undefined);
      if (current.isEnabled) {
        // End the sessions first, because an open transaction that has changed the password would block ALTER ROLE.
        if (cause === 'ended') await terminate(connection, name).catch(() => undefined);
        await lockAccount(connection, name).catch((error: unknown) =>
          this.#explain(connection, { name, roles: [] }, error),
        );
        this.#server.onAccountChange('disabled', account);
      }
      if (cause === 'unused') return undefined;
      await terminate(connection, name).catch((error: unknown) => failures.push(error));
      return read(connection);
    });
    if (locked === undefined) return;
    for (const database of locked.databases)
      await this.#change(
        `keep the tables of ${name} in the database ${quoteName(database)} working`,
        (connection) => detachAccount(connection, locked, database),
        database,
      ).catch((error: unknown) => failures.push(error));
    await this.#change(action, async (connection) => {
      await revokeRoles(connection, locked);
      const revoked = await read(connection);
      if (revoked?.isRevoked === false) throw new Error('the server still shows it as enabled, or with its roles');
      if (revoked?.isDroppable === true) await connection.change([`DROP ROLE IF EXISTS ${quoteName(name)}`]);
      else if (failures.length === 0 && locked.databases.length > 0)
        await connection.change([writeMark(name, { ...locked.mark, isDetached: true }), refuseLogins(name)]);
    });
    if (failures.length > 0) throw failures[0];
  }

  /** @param name Undefined for the fixed account. */
  endProcess(name: string | undefined, pid: number): Promise<void> {
    return this.#admin.run('end the session', async (connection) =>
      terminate(connection, name ?? (await connection.facts()).admin, pid),
    );
  }

  /** Reports whether a server process runs as an account of this user. A fixed account belongs to every user. */
  ownsProcess(user: string, pid: number): Promise<boolean> {
    const owner = `SELECT usesysid FROM pg_stat_activity WHERE pid = ${pid}`;
    return this.#admin.run('find the session', async (connection) =>
      this.#server.isFixedAccount
        ? (await connection.select(z.unknown(), `${owner} AND usename = session_user`)).length > 0
        : (await readAccounts(connection, this.#server.name, `oid IN (${owner})`))[0]?.user === user,
    );
  }

  /** Runs a task on the primary, and retries it after a conflict with another agent's change. */
  #change<Result>(
    action: string,
    task: (connection: AdminConnection) => Promise<Result>,
    database?: string,
  ): Promise<Result> {
    const repeat = async (connection: AdminConnection): Promise<Result> => {
      if ((await connection.facts()).standby) throw new Error(STANDBY);
      for (let attempt = 1; ; attempt += 1) {
        try {
          return await task(connection);
        } catch (error) {
          if (attempt === MAX_ATTEMPTS || !(error instanceof ServerError) || !CONFLICTS.has(error.code)) throw error;
          await sleep(Math.random() * 20 * attempt);
        }
      }
    };
    return this.#admin.run(action, repeat, database);
  }

  async #enable(connection: AdminConnection, account: PersonalAccount, validUntilMs: number): Promise<string> {
    const { user, roles, sessionRole, delegate } = account;
    const name = quoteName(account.name);
    const grants = roles.map((role) => `GRANT ${quoteName(role)} TO ${name}`);
    // Compute the expiry on the server, which checks it against its own clock.
    const [found] = await connection.select(
      z.object({ expiry: z.string(), isNew: z.boolean() }),
      `SELECT now() + interval '${validUntilMs - Date.now()} ms' AS expiry, to_regrole(${quoteText(name)}) IS NULL AS "isNew"`,
    );
    if (found === undefined) throw notPostgres();
    const existing = found.isNew ? undefined : await readAccount(connection, this.#server.name, account.name);
    if (!found.isNew && (existing === undefined || cacheKey(existing) !== cacheKey(account)))
      throw new DatabaseError(
        'denied',
        `the role ${name} exists, but Xylem did not create it for ${user} at ${this.#server.name}; ask the database's administrator to rename or drop it`,
      );
    if (found.isNew && delegate !== undefined)
      assertRoomForDelegate(user, await readAccounts(connection, this.#server.name));
    const { admin, major, superuser } = await connection.facts();
    // Grant the ADMIN option in advance. PostgreSQL 16 requires it, and upgrading the server does not add it.
    if (major < 16 && !superuser && existing?.isAdministered !== true)
      grants.push(`GRANT ${name} TO ${quoteName(admin)} WITH ADMIN OPTION`);
    await this.#setPassword(connection, this.#server.derivePassword(account.name), (password) => [
      ...(found.isNew ? [`CREATE ROLE ${name}`] : []),
      // COMMENT locks the role, which serializes agents. An advisory lock is unsuitable, because any user could hold
      // it.
      writeMark(account.name, {
        xylem: this.#server.name,
        user,
        roles,
        sessionRole,
        delegate,
        enabledAtMs: Date.now(),
      }),
      `ALTER ROLE ${name} LOGIN PASSWORD ${quoteText(password)} VALID UNTIL ${quoteText(found.expiry)}`,
      ...grants,
      // Make the session role the account's default. Unlike SET ROLE, a default survives RESET ROLE and DISCARD ALL.
      ...(sessionRole === undefined ? [] : [`ALTER ROLE ${name} SET role = ${quoteText(sessionRole)}`]),
    ]);
    if (found.isNew) this.#server.onAccountChange('created', account);
    // A shared pooler identifies the tenant by a suffix on the user name, so copy any such suffix from the agent's user
    // name.
    return account.name + (this.#server.user.startsWith(admin) ? this.#server.user.slice(admin.length) : '');
  }

  /**
   * Sends a SCRAM verifier instead of the plain password if the server accepts it, because the server may log the
   * statement.
   */
  async #setPassword(
    connection: AdminConnection,
    password: string,
    listStatements: (password: string) => readonly string[],
  ): Promise<void> {
    const sendVerifier = async (): Promise<void> => connection.change(listStatements(await createVerifier(password)));
    try {
      // Try the verifier twice before sending the plain password, because a single failure may have another cause.
      if (!this.#needsPlainPasswords)
        return await sendVerifier().catch((error: unknown) => {
          if (isPasswordRefusal(error)) return sendVerifier();
          throw error;
        });
    } catch (error) {
      if (!isPasswordRefusal(error)) throw error;
      if (!connection.isPrivate)
        throw new Error(
          `${error.message}; if the server needs plain passwords, turn TLS on, because the agent does not send them over an unencrypted connection`,
          { cause: error },
        );
    }
    await connection.change(listStatements(password));
    this.#needsPlainPasswords = true;
  }

  /** Rethrows a failure, with the remedy if a check of the server finds one. */
  async #explain(
    connection: AdminConnection,
    { name, roles }: Pick<PersonalAccount, 'name' | 'roles'>,
    error: unknown,
  ): Promise<never> {
    if (!(error instanceof ServerError) || CONFLICTS.has(error.code)) throw error;
    const accounts = await readAccounts(connection, this.#server.name, `rolname = ${quoteText(name)}`);
    const problem = (await checkServer(connection, roles, accounts)).problems.find(({ isFatal }) => isFatal);
    if (problem === undefined) throw error;
    const remedy =
      problem.sql === undefined
        ? ''
        : `; ask the database's administrator to run: ${problem.sql.replaceAll('\n', ' ')}`;
    throw new ServerError({ code: error.code, message: problem.text + remedy });
  }
}

function cacheKey({ name, user, roles }: PersonalAccount): string {
  return JSON.stringify([name, user, roles]);
}

function isCurrent({ startedAtMs, validUntilMs }: Provisioning, now: number, untilMs: number): boolean {
  return now < startedAtMs + RENEW_AFTER_MS && now < validUntilMs && validUntilMs <= untilMs;
}
