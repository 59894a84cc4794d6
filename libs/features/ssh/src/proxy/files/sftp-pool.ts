import { errorMessage, findExplanation } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { FilesLogin } from './messages.ts';
import { InteractiveLogin } from '../../index.ts';
import type { NodeCredential } from '../../index.ts';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { needsSecondFactor, NotConnectedError } from '@xylem/proxy/routing/in-process';
import { LoginNameRequiredError } from '../node-ssh.ts';
import type { NodeLogin, NodeSshClient, ReusedLogin } from '../node-ssh.ts';
import { scheduleLoginExpiry } from '@xylem/proxy/auth/principal';
import { RemoteFiles } from './remote-files.ts';
import { Uploads } from './uploads.ts';
import type { UserPrincipal } from '@xylem/proxy/auth/principal';
import { HttpStatusError, SecondFactorRequiredError } from '@xylem/proxy/http/http-error';

interface PooledSession extends ReusedLogin {
  readonly files: RemoteFiles;
  readonly uploads: Uploads;
  readonly auditDetails: Readonly<Record<string, string>>;
  /** The accounts that the user may choose, and the policy epoch in which they were listed. */
  accounts: { readonly logins: readonly string[]; readonly epoch: string };
  /** The policy epoch in which the agent last allowed the session. */
  epoch: string;
  /** Number of requests in progress. */
  uses: number;
  idle: NodeJS.Timeout | undefined;
}

/** A request to log in to a node. The credentials in the request are never stored. */
export interface FilesLoginRequest {
  /** Login name on the node, or empty for the policy's default. */
  readonly login: string;
  /** A password or key for nodes that do not accept the certificate. */
  readonly proof?: NodeCredential | undefined;
  /** Answers to the challenge in the previous response. */
  readonly answers?: readonly string[] | undefined;
}

interface PendingLogin {
  readonly login: InteractiveLogin<NodeLogin>;
  /** `form` is set once the node has asked for a password or key. */
  readonly state: { banner: string; form?: FilesLogin };
}

const IDLE_MS = 10 * 60_000;
const CLEANUP_MS = 5_000;
/** Maximum number of SFTP sessions. Each holds an SSH connection, and several megabytes during a transfer. */
const MAX_LOGINS = 500;
const MAX_LOGINS_OF_USER = 16;
const MAX_CHOICES = 5_000;
/** The outcomes of a dial that may succeed when the agent or the node is back. */
const TRANSIENT: ReadonlySet<string> = new Set([
  'leaf-offline',
  'tunnel-lost',
  'timed-out',
  'refused',
  'unreachable',
  'overloaded',
]);

/**
 * Pools the file browser's SFTP sessions, one per Xylem login, node and account. Different Xylem logins never share a session.
 */
export class SftpSessionPool {
  readonly #ssh: Pick<NodeSshClient, 'connect' | 'confirmFileSession' | 'listAccounts'>;
  readonly #gate: Pick<DialAuthorizer, 'epoch' | 'cutsOpenConnections'>;
  /** Keyed by user, access token, node address and account. */
  readonly #pool = new Map<string, PooledSession>();
  /** The account of the latest login, which outlives its session. Keyed by user, access token and node address. */
  readonly #chosen = new Map<string, string>();
  /** Logins that wait for the user's answers, keyed like `#chosen`. An entry is removed when its login times out. */
  readonly #pending = new Map<string, PendingLogin>();

  constructor(
    ssh: Pick<NodeSshClient, 'connect' | 'confirmFileSession' | 'listAccounts'>,
    gate: Pick<DialAuthorizer, 'epoch' | 'cutsOpenConnections'>,
  ) {
    this.#ssh = ssh;
    this.#gate = gate;
  }

  /** Logs in to a node, or continues a login with answers. Rejects with HttpStatusError. */
  async logIn(principal: UserPrincipal, target: Target, request: FilesLoginRequest): Promise<FilesLogin> {
    const { login: wanted, proof, answers } = request;
    const key = keyOf(principal, target);
    const knownKey = `${key} ${wanted || (this.#chosen.get(key) ?? '')}`;
    const known = this.#pool.get(knownKey);
    if (known !== undefined && (proof ?? answers) === undefined) {
      await this.#confirm(knownKey, principal);
      this.#choose(key, known.login);
      return { kind: 'open', login: known.login, logins: await this.#listAccounts(known, principal) };
    }
    const { epoch } = this.#gate;
    const waiting = this.#pending.get(key);
    this.#pending.delete(key);
    if (answers === undefined) waiting?.login.cancel();
    else waiting?.login.answer(answers);
    const pending = (answers && waiting) ?? this.#startLogin(principal, target, request);
    const step = await pending.login.step();
    const { banner, form } = pending.state;
    if (step.kind === 'challenge') {
      this.#pending.get(key)?.login.cancel();
      this.#pending.set(key, pending);
      return { ...step, banner };
    }
    if (step.kind === 'failed') {
      if (step.error instanceof LoginNameRequiredError) return { kind: 'login', login: '', problem: '' };
      if (form !== undefined) return form;
      throw toRefusal(step.error);
    }
    const { client, login, logins, grant, isRecorded, auditDetails, denial, end } = step.node;
    const files = await RemoteFiles.open(client, denial).catch((error: unknown) => {
      end();
      throw error instanceof HttpStatusError ? error : new HttpStatusError(409, errorMessage(error));
    });
    const accounts = { logins, epoch };
    this.#choose(key, login);
    this.#keep(`${key} ${login}`, principal, {
      files,
      target,
      login,
      accounts,
      grant,
      isRecorded,
      auditDetails,
      epoch,
    });
    return { kind: 'open', login, logins };
  }

  #choose(key: string, login: string): void {
    this.#chosen.delete(key);
    const [oldest = ''] = this.#chosen.set(key, login).keys();
    if (this.#chosen.size > MAX_CHOICES) this.#chosen.delete(oldest);
  }

  #startLogin(principal: UserPrincipal, target: Target, { login: wanted, proof }: FilesLoginRequest): PendingLogin {
    this.#check(principal);
    const key = keyOf(principal, target);
    const proofs = proof === undefined ? [] : [proof];
    const state: PendingLogin['state'] = { banner: '' };
    const credential = (name: string, problem: string): Promise<NodeCredential | undefined> => {
      if (proofs.length === 0) state.form = { kind: 'login', login: name, problem, banner: state.banner };
      return Promise.resolve(proofs.shift());
    };
    const notice = (text: string): void => void (state.banner += text);
    const login = new InteractiveLogin((challenge) =>
      this.#ssh
        .connect(target, principal, { login: wanted, path: 'files' }, { credential, challenge, notice })
        .finally(() => {
          if (this.#pending.get(key)?.state === state) this.#pending.delete(key);
        }),
    );
    return { login, state };
  }

  /**
   * Runs an operation on the user's session, logging in by certificate if there is none. Rejects with HttpStatusError.
   *
   * @param wanted The account, or empty for that of the latest login. No other account ever stands in for it.
   */
  async use(
    principal: UserPrincipal,
    target: Target,
    wanted: string,
    work: (open: Pick<PooledSession, 'files' | 'uploads' | 'login' | 'isRecorded' | 'auditDetails'>) => Promise<void>,
  ): Promise<void> {
    const key = keyOf(principal, target);
    let login = wanted || (this.#chosen.get(key) ?? '');
    await this.#confirm(`${key} ${login}`, principal);
    if (!this.#pool.has(`${key} ${login}`) && !this.#pending.has(key)) {
      const outcome = await this.logIn(principal, target, { login });
      if (outcome.kind === 'open') login = outcome.login;
    }
    const pooled = this.#pool.get(`${key} ${login}`);
    if (pooled === undefined) throw new HttpStatusError(409, `Log in to ${target.node}.${target.leaf} first.`);
    clearTimeout(pooled.idle);
    pooled.uses += 1;
    try {
      await work(pooled);
    } finally {
      pooled.uses -= 1;
      if (pooled.uses === 0) this.#rest(pooled);
    }
  }

  /**
   * Authorizes a pooled session again after a policy change, because each request counts as new access. This is needed
   * only with `cutOpenConnections: false`; otherwise the agent closes the session itself.
   */
  async #confirm(key: string, principal: UserPrincipal): Promise<void> {
    const pooled = this.#pool.get(key);
    const { epoch, cutsOpenConnections } = this.#gate;
    if (pooled === undefined || cutsOpenConnections || pooled.epoch === epoch) return;
    try {
      await this.#ssh.confirmFileSession(pooled, principal);
      pooled.epoch = epoch;
    } catch (error) {
      // Remove the session from the pool without closing it, so that transfers in progress can finish. The idle timer
      // closes it later.
      if (
        error instanceof NotConnectedError &&
        error.outcome === 'denied' &&
        !needsSecondFactor(error) &&
        this.#pool.get(key) === pooled
      )
        this.#pool.delete(key);
      throw toRefusal(error);
    }
  }

  /** Lists the user's accounts again after a policy change, such as the approval of a request. */
  async #listAccounts(pooled: PooledSession, principal: UserPrincipal): Promise<readonly string[]> {
    const { epoch } = this.#gate;
    const logins = pooled.accounts.epoch === epoch ? undefined : await this.#ssh.listAccounts(pooled.target, principal);
    if (logins !== undefined) pooled.accounts = { logins, epoch };
    return pooled.accounts.logins;
  }

  #check({ user }: UserPrincipal): void {
    const keys = [...this.#pool.keys(), ...this.#pending.keys()];
    const own = keys.filter((key) => key.startsWith(`${user} `)).length;
    if (keys.length >= MAX_LOGINS || own >= MAX_LOGINS_OF_USER)
      throw new HttpStatusError(429, 'Too many file sessions are open. Try again in ten minutes.');
  }

  #keep(key: string, { notAfterMs }: UserPrincipal, open: Omit<PooledSession, 'uploads' | 'uses' | 'idle'>): void {
    const { files } = open;
    // Parallel requests may each have logged in. The first session stays, because it may be in use.
    if (this.#pool.has(key)) return files.close();
    const pooled: PooledSession = { ...open, uploads: new Uploads(files), uses: 0, idle: undefined };
    this.#pool.set(key, pooled);
    const stop = scheduleLoginExpiry(notAfterMs, () => files.close());
    this.#rest(pooled);
    void files.closed.then(() => {
      stop();
      clearTimeout(pooled.idle);
      if (this.#pool.get(key) === pooled) this.#pool.delete(key);
    });
  }

  #rest(pooled: PooledSession): void {
    clearTimeout(pooled.idle);
    pooled.idle = setTimeout(() => {
      // The delay lets the removals arrive, and is not extended by a node that does not answer.
      pooled.idle = setTimeout(() => pooled.files.close(), CLEANUP_MS);
      void pooled.uploads.discardUnfinished();
    }, IDLE_MS - CLEANUP_MS);
  }
}

function keyOf({ user, token }: UserPrincipal, { node, leaf, port }: Target): string {
  return `${user} ${token} ${node}.${leaf}:${port}`;
}

function toRefusal(error: unknown): HttpStatusError {
  const status = error instanceof NotConnectedError && TRANSIENT.has(error.outcome) ? 503 : 409;
  return needsSecondFactor(error)
    ? new SecondFactorRequiredError(error.message)
    : new HttpStatusError(status, findExplanation(error) ?? errorMessage(error));
}
