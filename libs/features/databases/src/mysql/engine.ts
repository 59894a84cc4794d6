import type { Duplex } from 'node:stream';
import { errorMessage } from '@xylem/base';
import { createTrialAccount } from '../trial-account.ts';
import { DatabaseError } from '../types.ts';
import type {
  AccountInventory,
  AdmittedLogin,
  DatabaseCheck,
  DatabaseEngine,
  DatabaseServer,
  DatabaseSession,
  DisablingCause,
  ProvisionedAccount,
  ServerSession,
} from '../types.ts';
import { Accounts } from './accounts.ts';
import { Administrator, assertPrimary } from './administrator.ts';
import { PacketChannel, closeGracefully } from './channel.ts';
import { checkServer } from './check.ts';
import type { KillScope, LocalHandler, SessionRules } from './commands.ts';
import { findRolesThatCan, listDefinedObjects, redefine } from './definers.ts';
import { encodeMysqlError } from './error-packet.ts';
import { parseLogin } from './handshake.ts';
import type { Login } from './handshake.ts';
import { LockTimers } from './lock-timers.ts';
import { ErrorCode, Reply, ServerError, encodePacket, hasCode } from './packets.ts';
import { SHA2_PLUGIN, Sha2 } from './passwords.ts';
import { Relay, toDatabaseError } from './relay.ts';
import { ServerConnection } from './server-connection.ts';

/** Must be shorter than MySQL's default `connect_timeout` of 10 s. */
const CLIENT_LOGIN_TIMEOUT_MS = 8_000;
/**
 * How long a delegated login's account stays unlocked for a new connection. The time is short, because the delegated
 * login can end while no agent is running.
 */
const DELEGATE_UNLOCKED_MS = 5_000;
const REPAIRABLE_CODES = [
  ErrorCode.loginDenied,
  ErrorCode.databaseDenied,
  ErrorCode.mysqlLocked,
  ErrorCode.mariadbLocked,
];

/** An authorized login, with the credential that the agent presents to the server. */
interface AcceptedLogin {
  readonly login: Login;
  readonly admitted: AdmittedLogin;
  readonly user: string;
  readonly password: string;
}

interface OpenSession extends Pick<AcceptedLogin, 'admitted' | 'user'> {
  readonly connectionId: number;
  readonly signal: AbortSignal;
}

/** Serves one MySQL or MariaDB server. */
export class MysqlEngine implements DatabaseEngine {
  readonly #server: DatabaseServer;
  readonly #administrator: Administrator;
  readonly #accounts: Accounts;
  /**
   * The open sessions, keyed by the server's connection ID. After a retried login, the ID in the greeting that the
   * client received is a second key.
   */
  readonly #sessions = new Map<number, OpenSession>();
  readonly #lockTimers = new LockTimers((name) => this.#administer((admin) => this.#accounts.lock(admin, name)));

  constructor(server: DatabaseServer) {
    this.#server = server;
    this.#administrator = new Administrator(server);
    this.#accounts = new Accounts(server);
  }

  async check(named: readonly string[], granted: readonly string[] = []): Promise<DatabaseCheck> {
    const roles = [...new Set([...named, ...granted])];
    const { isFixedAccount } = this.#server;
    const check = await this.#administer((admin) => checkServer(admin, roles, isFixedAccount), 'own');
    if (isFixedAccount || check.problems.some(({ isFatal }) => isFatal)) return { ...check, creatingRoles: [] };
    // Try only one role, because MariaDB would need an extra role to combine several.
    const { server, account } = createTrialAccount(
      this.#server,
      roles.filter((role) => check.roles.includes(role)).slice(0, 1),
    );
    const tried = await this.#administer((admin) => new Accounts(server).tryAccount(admin, account)).catch(
      (error: unknown) => [
        { text: `cannot create and disable a trial account: ${errorMessage(error)}`, isFatal: true },
      ],
    );
    const creatingRoles = await this.#administer((admin) => findRolesThatCan(admin, 'define', check.roles), 'own');
    return { ...check, creatingRoles, problems: [...check.problems, ...tried] };
  }

  async serve(client: Duplex, session: DatabaseSession): Promise<DatabaseError | undefined> {
    const channel = new PacketChannel(client, 'client');
    try {
      const greeted = await ServerConnection.open(this.#server);
      const accepted = await this.#accept(channel, greeted, session).catch((error: unknown) => {
        void this.#discard(greeted);
        throw error;
      });
      const { connection, ok } = await this.#logIn(greeted, accepted, session.signal);
      const { login, admitted, user } = accepted;
      // The client's password is ignored, but a client that sent a password waits for the plugin's success message.
      if (login.plugin === SHA2_PLUGIN && login.authResponse.length > 1)
        channel.write(Buffer.of(Reply.moreData, Sha2.accepted));
      channel.write(ok);
      const { connectionId } = connection.greeting;
      session.onStarted?.({ account: user, id: connectionId, startedAtMs: Date.now() });
      const rules: SessionRules = {
        statements: admitted.statements,
        allowsDatabase: (name) => admitted.allowsDatabase(name),
        findCancel: (id, scope) => this.#findCancel(accepted, id, scope),
      };
      const open: OpenSession = { admitted, user, connectionId, signal: session.signal };
      const ids = [greeted.greeting.connectionId, connectionId];
      for (const id of ids) this.#sessions.set(id, open);
      const dialect = { ...login, isMariadb: connection.isMariadb };
      const { failure, wasBusy } = await new Relay(client, connection.stream, rules, dialect).run(session.signal);
      // Delete only this session's entries, because a server that has restarted reuses connection IDs.
      for (const id of ids) if (this.#sessions.get(id) === open) this.#sessions.delete(id);
      return wasBusy ? await this.#stopStatement(user, connectionId, failure) : failure;
    } catch (error) {
      const failure = toDatabaseError(error);
      const packet =
        failure instanceof ServerError
          ? encodePacket(channel.sequence, failure.payload)
          : encodeMysqlError(failure.reason, failure.message, channel.sequence);
      closeGracefully(client, packet);
      return failure;
    }
  }

  endSession({ account, id, startedAtMs }: ServerSession): Promise<void> {
    return this.#administer(async (admin) => {
      // Skip the KILL if the server has restarted since the session began, because the ID may have been reused. Uptime
      // is in whole seconds.
      const [[, seconds] = []] = await admin.query("SHOW GLOBAL STATUS LIKE 'Uptime'");
      if ((Number(seconds) + 1) * 1_000 >= Date.now() - startedAtMs)
        await this.#accounts.endSessions(admin, account, id);
    });
  }

  async listAccounts(): Promise<readonly ProvisionedAccount[]> {
    if (this.#server.isFixedAccount) return [];
    const accounts = await this.#administer(
      (admin) => assertPrimary(admin).then(() => this.#accounts.list(admin)),
      'own',
    );
    return accounts.filter(
      ({ isRevoked, hasSessions, delegate }) => !isRevoked || hasSessions || delegate !== undefined,
    );
  }

  describeAccounts(newOwner?: string): Promise<readonly AccountInventory[]> {
    return this.#administer(async (admin) => {
      const described: AccountInventory[] = [];
      for (const account of await this.#accounts.list(admin)) {
        const objects = await listDefinedObjects(admin, account);
        const [creating = account.roles[0] ?? ''] =
          objects.length === 0 ? [] : await findRolesThatCan(admin, 'define', account.roles);
        const handoverSql: string[] = [];
        for (const object of objects)
          if (object.runsAsOwner) handoverSql.push(...(await redefine(admin, object, newOwner ?? creating)));
        described.push({ ...account, objects, handoverSql });
      }
      return described;
    }, 'own');
  }

  /**
   * Locks an account and, unless it is merely unused, revokes its roles. There are two exceptions:
   *
   * - An account that is the definer of triggers keeps its roles until the triggers are transferred, because all writes
   * to the triggers' tables would otherwise fail. This does not apply if the user could exploit the roles, either by
   * writing with another account or through a view, routine or event.
   * - If a delegated login has ended and its account is the definer of objects, the account keeps its roles for as long
   * as the user has those roles. This does not apply if one of the objects is an event, which would keep running.
   */
  async disableAccount(
    account: ProvisionedAccount,
    cause: DisablingCause,
    otherRoles: readonly string[] = [],
  ): Promise<void> {
    if (this.#server.isFixedAccount) return;
    const row = await this.#administer((admin) => this.#accounts.disable(admin, account, cause), 'own');
    if (row === undefined || cause === 'unused') return;
    const objects = await this.#administer((admin) => listDefinedObjects(admin, row), 'own');
    const isPassive = objects.every(({ kind, runsAsOwner }) => runsAsOwner && kind !== 'event');
    if (cause === 'delegation-ended' && objects.length > 0 && isPassive) return;
    const triggers = objects.filter(({ kind }) => kind === 'trigger');
    const keepsRoles =
      triggers.length > 0 &&
      triggers.length === objects.length &&
      (await this.#administer((admin) => findRolesThatCan(admin, 'write', otherRoles), 'own')).length === 0;
    if (!keepsRoles) await this.#administer((admin) => this.#accounts.revoke(admin, row, triggers.length === 0), 'own');
    if (account.delegate !== undefined && objects.length === 0)
      await this.#administer((admin) => this.#accounts.drop(admin, row));
    if (triggers.length === 0) return;
    const tables = [...new Set(triggers.map(({ database, table }) => `${database}.${table}`))].join(', ');
    const effect = keepsRoles
      ? `its roles are not revoked, because writes to ${tables} would fail`
      : `writes to ${tables} fail, because the account's roles were revoked; otherwise the user could still use those roles through another object or account`;
    throw new DatabaseError(
      'unavailable',
      `the account is locked, but is the definer of triggers: ${effect}; to transfer the triggers to a role, see: xylem db accounts`,
    );
  }

  async close(): Promise<void> {
    await this.#lockTimers.close();
    await this.#administrator.close();
  }

  /**
   * Reads and authorizes the client's login, and enables the account before logging in to the server. Enabling it only
   * after a failed login would need a new server connection. That connection's ID would differ from the ID that the
   * client received in the greeting and uses for KILL QUERY.
   */
  async #accept(
    client: PacketChannel,
    { greeting }: ServerConnection,
    session: DatabaseSession,
  ): Promise<AcceptedLogin> {
    client.write(greeting.forClient);
    const asked = parseLogin(await client.read(CLIENT_LOGIN_TIMEOUT_MS), greeting);
    const { login, admitted } = await this.#admit(asked, session);
    if (this.#server.isFixedAccount)
      return { login, admitted, user: this.#server.user, password: await this.#server.password() };
    await this.#enable(admitted, 'if-needed', session.signal);
    await this.#accounts.assertConfined(admitted.account).catch(async (error: unknown) => {
      if (!hasCode(error, ...REPAIRABLE_CODES)) throw error;
      await this.#enable(admitted, 'repair', session.signal);
      await this.#accounts.assertConfined(admitted.account);
    });
    const user = admitted.account.name;
    return { login, admitted, user, password: this.#accounts.password(user) };
  }

  async #admit(asked: Login, session: DatabaseSession): Promise<Pick<AcceptedLogin, 'login' | 'admitted'>> {
    const database = asked.database ?? this.#server.database;
    try {
      return { login: { ...asked, database }, admitted: await session.admit(asked.user, database) };
    } catch (error) {
      // Some logins specify no database, such as those of mysqldump or of a client that handles Ctrl-C. Use the roles
      // of the first granted database for them.
      const [granted] = session.databases ?? [];
      if (asked.database !== undefined || granted === undefined || toDatabaseError(error).reason !== 'denied')
        throw error;
      return { login: asked, admitted: await session.admit(asked.user, granted) };
    }
  }

  /**
   * Returns a handler for a KILL (Ctrl-C) that the server would reject, because the client has a stale connection ID or
   * sends the KILL from another account. The account can differ because the cancelling connection names no database,
   * and so may get other roles.
   */
  #findCancel(own: AcceptedLogin, askedId: number, scope: KillScope): LocalHandler | undefined {
    const target = this.#sessions.get(askedId);
    if (target?.admitted.account.user !== own.admitted.account.user) return undefined;
    if (target.admitted.account.delegate?.id !== own.admitted.account.delegate?.id) return undefined;
    if (target.user === own.user && target.connectionId === askedId) return undefined;
    return async () => {
      if (!this.#server.isFixedAccount) await this.#enable(target.admitted, 'if-needed', target.signal);
      await this.#accounts.kill(target.user, scope, target.connectionId);
    };
  }

  async #logIn(
    greeted: ServerConnection,
    accepted: AcceptedLogin,
    signal: AbortSignal,
  ): Promise<{ connection: ServerConnection; ok: Buffer }> {
    const { login, admitted, user, password } = accepted;
    if (greeted.stream.readable && greeted.stream.readableLength === 0) {
      try {
        return { connection: greeted, ok: await greeted.logIn(user, password, login) };
      } catch (error) {
        if (this.#server.isFixedAccount || !hasCode(error, ...REPAIRABLE_CODES)) throw error;
        await this.#enable(admitted, 'repair', signal);
      }
    }
    // Reconnect, because the server timed out or the account needed repair. The client's connection ID becomes stale.
    greeted.stream.destroy();
    const connection = await ServerConnection.open(this.#server);
    if (connection.greeting.version === greeted.greeting.version)
      return { connection, ok: await connection.logIn(user, password, login) };
    void this.#discard(connection);
    throw new DatabaseError('unavailable', "the server's version changed during the login; connect again");
  }

  async #enable({ account, untilMs }: AdmittedLogin, mode: 'if-needed' | 'repair', signal: AbortSignal): Promise<void> {
    try {
      await this.#administer((admin) => {
        signal.throwIfAborted();
        return this.#accounts.enable(admin, account, mode);
      });
      signal.throwIfAborted();
    } finally {
      const lockAtMs = account.delegate === undefined ? untilMs : Math.min(untilMs, Date.now() + DELEGATE_UNLOCKED_MS);
      this.#lockTimers.set(account.name, signal.aborted ? 0 : lockAtMs);
    }
  }

  /** Kills the session at the server, which does not notice a closed connection while it runs a statement. */
  async #stopStatement(
    user: string,
    id: number,
    failure: DatabaseError | undefined,
  ): Promise<DatabaseError | undefined> {
    try {
      await this.#administer((admin) => this.#accounts.endSessions(admin, user, id));
      return failure;
    } catch (cause) {
      const message = `${failure?.message ?? 'the client disconnected'}; its statement may still run: ${errorMessage(cause)}`;
      return new DatabaseError(failure?.reason ?? 'unavailable', message, { cause });
    }
  }

  /**
   * Completes the handshake of an unneeded connection, and closes the connection. The server would block the agent
   * after `max_connect_errors` abandoned handshakes.
   */
  async #discard(connection: ServerConnection): Promise<void> {
    try {
      await connection.logIn(this.#server.user, await this.#server.password());
      connection.quit();
    } catch {
      connection.stream.destroy();
    }
  }

  async #administer<Result>(
    task: (admin: ServerConnection) => Promise<Result>,
    sharing: 'shared' | 'own' = 'shared',
  ): Promise<Result> {
    try {
      return await this.#administrator.run(task, sharing);
    } catch (cause) {
      if (!(cause instanceof ServerError)) throw toDatabaseError(cause);
      const { loginDenied, databaseDenied, tableDenied, privilegeNeeded } = ErrorCode;
      const isDenied = hasCode(cause, loginDenied, databaseDenied, tableDenied, privilegeNeeded);
      const message = `the agent cannot use ${this.#server.name} as ${JSON.stringify(this.#server.user)}: ${cause.message}`;
      throw new DatabaseError(
        'unavailable',
        isDenied ? `${message}; check that account's password and privileges` : message,
        {
          cause,
        },
      );
    }
  }
}
