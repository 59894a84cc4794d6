/**
 * The interface between the agent, which authorizes sessions, and an engine, which implements one database protocol.
 */
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';

/** `mysql` includes MariaDB. */
export type DatabaseProtocol = 'postgres' | 'mysql';

/** How long a server may take to accept a connection. A paused serverless database needs about 15 s to resume. */
export const WAKE_TIMEOUT_MS = 45_000;

export interface DatabaseServer {
  /** The node's name, as `node.site`. It is stored with each account, to mark the account as belonging to this node. */
  readonly name: string;
  /** Opens a TCP or Unix socket, within a deadline. */
  readonly connect: () => Promise<Socket>;
  /** Undefined turns TLS off. `full` checks the certificate and `serverName`, and `ca` only the certificate. */
  readonly tls:
    | { readonly verify: 'full' | 'ca' | 'none'; readonly serverName: string; readonly ca: readonly string[] }
    | undefined;
  /**
   * The agent's database account, which creates personal accounts. With `isFixedAccount`, every user logs in as this
   * account instead.
   */
  readonly user: string;
  readonly password: () => Promise<string>;
  readonly isFixedAccount: boolean;
  /** The database for administrative statements, and for a client that names none. */
  readonly database: string | undefined;
  /** Returns the password of a personal account. Every agent of the site derives the same password. */
  readonly derivePassword: (account: string) => string;
  readonly onAccountChange: (change: 'created' | 'disabled', account: PersonalAccount) => void;
}

/** The delegated login to which an account belongs. The account is disabled when that login ends. */
export interface AccountDelegate {
  readonly id: string;
  readonly name: string;
  readonly untilMs: number;
  /** The identities whose revocation ends the login, with their issue times. */
  readonly issued: readonly (readonly [identity: string, atMs: number])[];
  /** Set if the login is limited to these databases. */
  readonly databases?: readonly string[] | undefined;
}

/**
 * Why an account is disabled. `ended` means that its user has lost access. `delegation-ended` means that the delegated
 * login is over, but its user still has the account's roles.
 */
export type DisablingCause = 'unused' | 'ended' | 'delegation-ended';

/** A database account for one user or delegated login, with one set of roles. */
export interface PersonalAccount {
  /** The name at the server. It has only ASCII characters that need no escaping, and fits the server's limit. */
  readonly name: string;
  readonly user: string;
  /** The account's roles, sorted. The names come from the policy, and can contain any character. */
  readonly roles: readonly string[];
  /** The role in `roles` that sessions act as, and that owns the objects they create. PostgreSQL only. */
  readonly sessionRole?: string | undefined;
  readonly delegate?: AccountDelegate | undefined;
}

/** A personal account with its state on the server. The account itself cannot alter this state. */
export interface ProvisionedAccount extends PersonalAccount {
  /** When an agent last enabled the account, in Unix milliseconds. */
  readonly enabledAtMs: number;
  readonly isEnabled: boolean;
  /** Whether the account has a session on the server, through any agent or by a direct connection. */
  readonly hasSessions: boolean;
  /** Whether the account is disabled and its roles are revoked. */
  readonly isRevoked: boolean;
}

/** A database object that depends on a personal account. */
export interface OwnedObject {
  readonly database: string;
  /** Such as `table`, `view` or `trigger`. */
  readonly kind: string;
  readonly name: string;
  /** Whether it runs with the account's privileges, and so stops working when the account loses its roles. */
  readonly runsAsOwner: boolean;
}

export interface AccountInventory extends ProvisionedAccount {
  readonly objects: readonly OwnedObject[];
  /** A script for the database's command-line client, with which an administrator transfers the objects to a role. */
  readonly handoverSql: readonly string[];
}

/** A refusal or failure that is sent to the client in its own protocol. */
export class DatabaseError extends Error {
  readonly reason: 'denied' | 'unavailable' | 'protocol';

  constructor(reason: DatabaseError['reason'], message: string, options?: ErrorOptions) {
    super(message, options);
    this.reason = reason;
  }
}

/** Identifies a session on the database server. */
export interface ServerSession {
  readonly account: string;
  /** The process or connection ID. */
  readonly id: number;
  readonly startedAtMs: number;
}

/** The agent's side of one client connection. The engine calls it to authorize the client. */
export interface DatabaseSession {
  readonly user: string;
  /** The database name patterns in the user's rules. `admit` also accepts such a pattern as the database. */
  readonly databases?: readonly string[];
  /**
   * Authorizes the client's login, and starts the recording if one is required. Rejects with a DatabaseError.
   *
   * @param askedUser The account name that the client sent.
   * @param database The database that the session will open.
   */
  admit(askedUser: string, database: string | undefined): Promise<AdmittedLogin>;
  /** Called when the server has accepted the login. */
  onStarted?(session: ServerSession): void;
  /** Aborts with a DatabaseError when the access ends. The engine then also stops the statement that is running. */
  readonly signal: AbortSignal;
}

export interface AdmittedLogin {
  readonly account: PersonalAccount;
  /** The account must not accept logins after this time, in Unix milliseconds. It may be Infinity. */
  readonly untilMs: number;
  /** Reports whether the policy lets this account switch to a database. */
  allowsDatabase(name: string): boolean;
  readonly statements: StatementLog | undefined;
}

/** Records statements, with passwords masked. No method throws, and none keeps a buffer that it is given. */
export interface StatementLog {
  readonly wantsParameters: boolean;
  /**
   * True until every statement so far is durably recorded. Meanwhile, the engine must forward nothing from the client.
   */
  readonly needsDrain: boolean;
  /** Resolves to an error if recording has failed, after which the session must be closed. */
  drained(): Promise<Error | undefined>;
  /** Starts recording an SQL text of any length. The engine must write each piece before forwarding it. */
  openText(): { write(piece: Buffer): void; end(): StatementText };
  /**
   * Records an execution. Call it before the server has the whole request. Executions of a prepared statement share one
   * text.
   */
  start(text: StatementText, parameters?: readonly (string | null)[]): RunningStatement;
}

/** A fixed-size handle to a recorded SQL text. */
export interface StatementText {
  readonly id: number;
}

export interface RunningStatement {
  /**
   * The outcome is `skipped` if an earlier statement in the pipeline failed. If this method is never called, the
   * outcome is unknown.
   */
  finish(result: {
    readonly outcome: 'done' | 'failed' | 'skipped';
    readonly rows?: number | undefined;
    readonly error?: { readonly code: string; readonly message: string } | undefined;
  }): void;
}

export interface DatabaseProblem {
  readonly text: string;
  /** SQL with which the server's administrator can fix the problem. */
  readonly sql?: string;
  readonly isFatal: boolean;
}

/** What `xylem db add` finds out about a server and its credential. */
export interface DatabaseCheck {
  /** Such as `PostgreSQL 18.1`. */
  readonly version: string;
  /** The roles that the credential can grant. */
  readonly roles: readonly string[];
  /** The subset of `roles` that lets a personal account create objects, which then depend on that account. */
  readonly creatingRoles: readonly string[];
  readonly problems: readonly DatabaseProblem[];
}

/** Implements one database protocol. Methods reject with a DatabaseError, and every wait has a deadline. */
export interface DatabaseEngine {
  /**
   * Checks the server and the agent's privileges. Also creates a trial account, logs in with it, disables it and drops
   * it.
   *
   * @param roles The roles that rules are going to grant.
   * @param granted The roles that rules already grant. A problem with such a role is not fatal, because a rule may
   * cover many servers.
   */
  check(roles: readonly string[], granted?: readonly string[]): Promise<DatabaseCheck>;
  /** Logs the client in, then forwards bytes unchanged. Resolves when the session is over, with its failure if any. */
  serve(client: Duplex, session: DatabaseSession): Promise<DatabaseError | undefined>;
  /** Terminates a server session that an earlier agent process left behind, which may still be running a statement. */
  endSession(session: ServerSession): Promise<void>;
  /** Asks the primary server for this node's accounts, except those whose revocation is complete. */
  listAccounts(): Promise<readonly ProvisionedAccount[]>;
  /**
   * Lists all of this node's accounts, with what depends on them.
   *
   * @param newOwner The role for `handoverSql`. The default is one of each account's roles that can create objects.
   */
  describeAccounts(newOwner?: string): Promise<readonly AccountInventory[]>;
  /**
   * Makes the account refuse logins with any password, and resolves once the primary server has confirmed the change.
   * The cause `ended` also ends the account's sessions and revokes its roles, even if it is already disabled, because
   * other users could still use those roles through its views and routines. The account of a delegated login is then
   * dropped, unless objects depend on it.
   *
   * @param otherRoles The roles that the user still has through other enabled accounts.
   */
  disableAccount(account: ProvisionedAccount, cause: DisablingCause, otherRoles?: readonly string[]): Promise<void>;
  close(): Promise<void>;
}
