/** The contract between the agent, which decides, and an engine, which speaks one database's protocol. */
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';

/** `mysql` includes MariaDB. */
export type DatabaseProtocol = 'postgres' | 'mysql';

/** How long a server may take to accept a connection. A serverless one needs about 15 s to resume. */
export const WAKE_TIMEOUT_MS = 45_000;

/** One configured database server. */
export interface DatabaseServer {
  /** `node.site`. It marks the accounts that belong to this node. */
  readonly name: string;
  /** Opens a TCP or Unix socket, within a deadline. */
  readonly connect: () => Promise<Socket>;
  /** Undefined turns TLS off. `full` checks the certificate and `serverName`, and `ca` only the certificate. */
  readonly tls:
    | { readonly verify: 'full' | 'ca' | 'none'; readonly serverName: string; readonly ca: readonly string[] }
    | undefined;
  /** The account that may create roles. With `isFixedAccount`, every user logs in as it, and none is created. */
  readonly user: string;
  readonly password: () => Promise<string>;
  readonly isFixedAccount: boolean;
  /** The database for administrative statements, and for a client that names none. */
  readonly database: string | undefined;
  /** Returns the password of a personal account, which is the same at every agent of the site. */
  readonly derivePassword: (account: string) => string;
  readonly onAccountChange: (change: 'created' | 'disabled', account: PersonalAccount) => void;
}

/** The delegated login that an account belongs to, and ends with. */
export interface AccountDelegate {
  readonly id: string;
  readonly name: string;
  readonly untilMs: number;
  /** The identities whose revocation ends the login, with their issue times. */
  readonly issued: readonly (readonly [identity: string, atMs: number])[];
  /** Set if the login is limited to these databases. */
  readonly databases?: readonly string[] | undefined;
}

/** With `delegation-ended`, the delegated login is over, but its user still has the account's roles. */
export type DisablingCause = 'unused' | 'ended' | 'delegation-ended';

/** An account that belongs to one user or delegated login, and one set of roles. */
export interface PersonalAccount {
  /** The name at the server. It has only ASCII characters that need no escaping, and fits the server's limit. */
  readonly name: string;
  readonly user: string;
  /** Sorted. They come from the policy, and can contain any character. */
  readonly roles: readonly string[];
  /** The one of `roles` that its sessions act as, and that owns what they create. Only PostgreSQL has it. */
  readonly sessionRole?: string | undefined;
  readonly delegate?: AccountDelegate | undefined;
}

/** A personal account as the server has it. An account cannot change these facts about itself. */
export interface ProvisionedAccount extends PersonalAccount {
  /** When an agent last enabled it, in Unix milliseconds. */
  readonly enabledAtMs: number;
  readonly isEnabled: boolean;
  /** Whether the server has a session of it, through any agent or none. */
  readonly hasSessions: boolean;
  /** Set if it is disabled and has lost its roles. */
  readonly isRevoked: boolean;
}

/** Something at the server that depends on a personal account. */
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
  /** A script for the server's own client, with which its administrator hands the objects over to a role. */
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

/** A session as the server knows it. */
export interface ServerSession {
  readonly account: string;
  /** The process or connection ID. */
  readonly id: number;
  readonly startedAtMs: number;
}

/** What the agent has decided about one client's connection. */
export interface DatabaseSession {
  /** The authenticated user. */
  readonly user: string;
  /** The patterns of databases that the user's rules name. `admit` also accepts one of them as the database. */
  readonly databases?: readonly string[];
  /**
   * Decides the client's login, and starts the recording if one is required. Rejects with a DatabaseError.
   *
   * @param askedUser The account name that the client sent.
   * @param database The database that the server will be asked for.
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
  /** Set from each statement until it is durable. Meanwhile, the engine must forward nothing from the client. */
  readonly needsDrain: boolean;
  /** Resolves to an error if recording has failed, after which the session must be closed. */
  drained(): Promise<Error | undefined>;
  /** Starts a text of any length. The engine writes each piece before it forwards that piece. */
  openText(): { write(piece: Buffer): void; end(): StatementText };
  /** Records an execution before the server has all of it. A prepared statement reuses its text. */
  start(text: StatementText, parameters?: readonly (string | null)[]): RunningStatement;
}

/** Stands for a recorded text. Its size is bounded, however long the text is. */
export interface StatementText {
  readonly id: number;
}

export interface RunningStatement {
  /** `skipped` follows an earlier failure in a pipeline. A statement that never finishes has an unknown outcome. */
  finish(result: {
    readonly outcome: 'done' | 'failed' | 'skipped';
    readonly rows?: number | undefined;
    readonly error?: { readonly code: string; readonly message: string } | undefined;
  }): void;
}

export interface DatabaseProblem {
  readonly text: string;
  /** What the server's administrator must run. */
  readonly sql?: string;
  readonly isFatal: boolean;
}

/** What `xylem db add` finds out about a server and its credential. */
export interface DatabaseCheck {
  /** Such as `PostgreSQL 18.1`. */
  readonly version: string;
  /** The roles that the credential can grant. */
  readonly roles: readonly string[];
  /** Those of `roles` with which a personal account can create objects that depend on it. */
  readonly creatingRoles: readonly string[];
  readonly problems: readonly DatabaseProblem[];
}

/** Methods reject with a DatabaseError, and every wait has a deadline. */
export interface DatabaseEngine {
  /**
   * Also creates a trial account, logs in with it, disables it and drops it.
   *
   * @param roles The roles that rules are going to grant.
   * @param granted Those that rules grant already. A problem with one of them is not fatal, because a rule may cover many servers.
   */
  check(roles: readonly string[], granted?: readonly string[]): Promise<DatabaseCheck>;
  /** Logs the client in, then forwards bytes unchanged. Resolves when the session is over, with its failure if any. */
  serve(client: Duplex, session: DatabaseSession): Promise<DatabaseError | undefined>;
  /** Stops what a session of an earlier process of the agent may still be running. */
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
   * Refuses further logins with any password. `ended` also ends all of its sessions and revokes its roles, which its
   * views and routines would lend to others, even if it is disabled already. Resolves once the primary has confirmed it.
   * The account of a delegated login is then dropped, unless something depends on it.
   *
   * @param otherRoles The roles that its user still has through other enabled accounts.
   */
  disableAccount(account: ProvisionedAccount, cause: DisablingCause, otherRoles?: readonly string[]): Promise<void>;
  close(): Promise<void>;
}
