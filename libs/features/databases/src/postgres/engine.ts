/** Serves PostgreSQL clients: reads the startup packet, provisions the account, logs in and relays the session. */
import { setMaxListeners } from 'node:events';
import type { Duplex } from 'node:stream';
import { errorMessage } from '@xylem/base';
import * as z from 'zod';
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
import { Admin, DEFAULT_DATABASE, quoteText } from './admin.ts';
import { readAccounts } from './catalog.ts';
import { checkFixedAccount, checkServer } from './check.ts';
import { Connector } from './connector.ts';
import type { Backend, Login } from './connector.ts';
import { toDatabaseError, runStep } from './deadline.ts';
import { describeAccounts, findCreatingRoles } from './inventory.ts';
import { ServerError } from './messages.ts';
import { encodePostgresRefusal, SESSION_SQL_STATES } from './refusal.ts';
import { Relay } from './relay.ts';
import { readStartup } from './startup.ts';
import type { StartupRequest } from './startup.ts';
import { tryAccount } from './try-account.ts';

const INVALID_PASSWORD = '28P01';
const STARTUP_TIMEOUT_MS = 15_000;

export class PostgresEngine implements DatabaseEngine {
  readonly #server: DatabaseServer;
  readonly #connector: Connector;
  readonly #admin: Admin;
  readonly #accounts: Accounts;
  /**
   * `#closing` aborts the sessions. `#closed` aborts the administrative tasks, and does so later, because these tasks
   * stop the sessions' statements.
   */
  readonly #closing = new AbortController();
  readonly #closed = new AbortController();
  readonly #sessions = new Set<Promise<unknown>>();
  /** The user of each open session, by cancel key. */
  readonly #owners = new Map<string, string>();

  constructor(server: DatabaseServer) {
    this.#server = server;
    this.#connector = new Connector(server);
    this.#admin = new Admin(server, this.#connector, this.#closed.signal);
    this.#accounts = new Accounts(server, this.#admin);
    setMaxListeners(0, this.#closed.signal);
  }

  async check(named: readonly string[], granted: readonly string[] = []): Promise<DatabaseCheck> {
    const { name, isFixedAccount } = this.#server;
    if (isFixedAccount) return this.#admin.run(`check ${name}`, checkFixedAccount);
    const check = await this.#admin.run(`check ${name}`, async (connection) =>
      checkServer(connection, named, await readAccounts(connection, name), granted),
    );
    const roles = check.roles.filter((role) => named.includes(role) || granted.includes(role));
    const tried = check.problems.some(({ isFatal }) => isFatal)
      ? []
      : await tryAccount(this.#server, this.#admin, this.#connector, roles, this.#closed.signal);
    return {
      ...check,
      creatingRoles: await findCreatingRoles(this.#admin, check.roles),
      problems: [...check.problems, ...tried],
    };
  }

  serve(client: Duplex, session: DatabaseSession): Promise<DatabaseError | undefined> {
    const served = this.#serve(client, session).finally(() => this.#sessions.delete(served));
    this.#sessions.add(served);
    return served;
  }

  endSession({ account, id }: ServerSession): Promise<void> {
    return this.#accounts.endProcess(this.#server.isFixedAccount ? undefined : account, id);
  }

  listAccounts(): Promise<readonly ProvisionedAccount[]> {
    return this.#accounts.list();
  }

  describeAccounts(newOwner?: string): Promise<readonly AccountInventory[]> {
    return describeAccounts(this.#admin, this.#server.name, newOwner);
  }

  disableAccount(account: ProvisionedAccount, cause: DisablingCause): Promise<void> {
    return this.#accounts.disable(account, cause === 'unused' ? cause : 'ended');
  }

  async close(): Promise<void> {
    const reason = new DatabaseError(
      'unavailable',
      `the agent has stopped serving ${this.#server.name}; connect again`,
    );
    this.#closing.abort(reason);
    await Promise.all(this.#sessions);
    this.#closed.abort(reason);
  }

  async #serve(client: Duplex, session: DatabaseSession): Promise<DatabaseError | undefined> {
    const signal = AbortSignal.any([session.signal, this.#closing.signal]);
    client.on('error', () => undefined);
    try {
      const request = await runStep(
        'read the startup packet',
        signal,
        (step) => readStartup(client, step),
        STARTUP_TIMEOUT_MS,
      );
      if (!('cancelKey' in request)) return await this.#runSession(client, session, request, signal);
      await this.#cancel(request.cancelKey, session.user, signal);
      hangUp(client, undefined);
      return undefined;
    } catch (error) {
      const failure = toDatabaseError(error, `connect to ${this.#server.name}`);
      hangUp(client, failure);
      return failure;
    }
  }

  async #runSession(
    client: Duplex,
    session: DatabaseSession,
    request: StartupRequest,
    signal: AbortSignal,
  ): Promise<DatabaseError | undefined> {
    const { name, isFixedAccount } = this.#server;
    const database = await this.#chooseDatabase(request);
    const admitted = await session.admit(request.user, database);
    const { socket, greeting, cancelKey } = await runStep(`log in to ${name}`, signal, (step) =>
      this.#logIn({ ...request, database }, admitted, step).catch(explainRefusedPassword),
    );
    const id = cancelKey?.toString('hex') ?? '';
    this.#owners.set(id, session.user);
    if (cancelKey !== undefined)
      session.onStarted?.({ account: admitted.account.name, id: cancelKey.readInt32BE(), startedAtMs: Date.now() });
    client.write(greeting);
    const relay = new Relay(client, socket, admitted.statements);
    const failure = await relay.run(signal);
    this.#owners.delete(id);
    hangUp(client, relay.canSendError ? failure : undefined, failure && SESSION_SQL_STATES[failure.reason]);
    try {
      if (relay.mayBeRunning && cancelKey !== undefined)
        await this.#stopStatement(isFixedAccount ? undefined : admitted.account.name, cancelKey);
      return failure;
    } catch (cause) {
      const message = `${failure?.message ?? 'the client disconnected'}; its statement may still run: ${errorMessage(cause)}`;
      return new DatabaseError(failure?.reason ?? 'unavailable', message, { cause });
    } finally {
      // Close the connection last, because a pooler forwards a cancellation only while the connection is open.
      socket.destroy();
    }
  }

  /**
   * Clients send the user name as the database when none is given. In that case, use the default database unless a
   * database of that name exists.
   */
  async #chooseDatabase({ user, database }: StartupRequest): Promise<string> {
    const fallback = this.#server.database ?? DEFAULT_DATABASE;
    if (database !== user || database === fallback) return database ?? fallback;
    const found = await this.#admin.run(`connect to ${this.#server.name}`, (connection) =>
      connection.select(z.unknown(), `SELECT FROM pg_database WHERE datname = ${quoteText(database)}`),
    );
    return found.length > 0 ? database : fallback;
  }

  async #logIn(
    request: Omit<Login, 'user' | 'password'>,
    { account, untilMs }: AdmittedLogin,
    signal: AbortSignal,
  ): Promise<Backend> {
    if (this.#server.isFixedAccount)
      return this.#connector.logIn(
        { ...request, user: this.#server.user, password: await this.#server.password() },
        signal,
      );
    const provisioning = this.#accounts.provision(account, untilMs);
    const login = { ...request, user: await provisioning.done, password: this.#server.derivePassword(account.name) };
    try {
      return await this.#connector.logIn(login, signal);
    } catch (error) {
      // Provision again and retry, because the user may have changed the password, or another agent may have disabled
      // the account. Poolers report such failures as 08P01 or XX000.
      if (!(error instanceof ServerError) || (error.reason !== 'denied' && !['08P01', 'XX000'].includes(error.code)))
        throw error;
      await this.#accounts.provision(account, untilMs, provisioning).done;
      return this.#connector.logIn(login, signal);
    }
  }

  /**
   * Forwards a CancelRequest for one of the user's own sessions. If the session runs through another agent, asks the
   * server who owns the session.
   */
  #cancel(key: Buffer, user: string, signal: AbortSignal): Promise<void> {
    return runStep('cancel the statement', signal, async (step) => {
      const owner = this.#owners.get(key.toString('hex'));
      const pid = key.readInt32BE();
      const isOwn = owner === undefined ? await this.#accounts.ownsProcess(user, pid) : owner === user;
      if (!isOwn)
        throw new DatabaseError('denied', `cannot cancel the statement: process ${pid} is not a session of ${user}`);
      await this.#connector.cancel(key, step);
    });
  }

  /**
   * Stops a statement that would otherwise outlive its connection. Both cancels the statement and terminates its
   * process, because either can fail: a statement can catch a cancellation, and terminating needs a free connection
   * slot.
   */
  async #stopStatement(account: string | undefined, key: Buffer): Promise<void> {
    const [, ended] = await Promise.allSettled([
      runStep('cancel the statement', this.#closed.signal, (step) => this.#connector.cancel(key, step)),
      this.#accounts.endProcess(account, key.readInt32BE()),
    ]);
    if (ended.status === 'rejected') throw ended.reason;
  }
}

/** Rewrites an invalid-password error, which would otherwise make the client prompt its user for a password. */
function explainRefusedPassword(error: unknown): never {
  if (!(error instanceof ServerError) || error.code !== INVALID_PASSWORD) throw error;
  throw new Error(
    `the server refused the agent's password: ${error.message}; check pg_hba.conf, and check that all of the site's agents have the current database password (and the same --secret-file, if you use one)`,
    { cause: error },
  );
}

function hangUp(client: Duplex, failure: DatabaseError | undefined, sqlState?: string): void {
  if (failure !== undefined && client.writable)
    client.write(
      encodePostgresRefusal(failure.reason, failure.message, failure instanceof ServerError ? failure.code : sqlState),
    );
  client.end().resume();
}
