import { addAbortListener } from 'node:events';
import type { Duplex } from 'node:stream';
import { formatTarget, errorMessage, parseTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import { SocketEndpoint } from '@xylem/connection';
import { RegistryService } from '@xylem/wire/registry';
import type {
  AuthContext,
  Connection as SshConnection,
  KeyboardAuthContext,
  PublicKeyAuthContext,
  ServerChannel,
} from 'ssh2';
import type { AuditLog } from '@xylem/trust/audit';
import { extractHost } from '../net/listen.ts';
import type { CredentialPrompt, NodeLogin, NodeSshClient } from './node-ssh.ts';
import { allowHalfOpen, withBackpressure } from './limits.ts';
import { relaySession } from './relay.ts';
import type { UserPrincipal } from '../auth/principal.ts';
import type { RegistryChannel } from '../registry/link.ts';
import type { TokenSessions } from '../auth/token-sessions.ts';
import type { WebSignIn } from '../auth/sign-in.ts';

export interface SshClientConnectionDeps {
  readonly link: Pick<RegistryChannel, 'unary'>;
  readonly sessions: Pick<TokenSessions, 'enter'>;
  readonly signIn: Pick<WebSignIn, 'withLink'>;
  readonly nodes: NodeSshClient;
  readonly audit: Pick<AuditLog, 'record'>;
  readonly socket: Duplex;
  /** Client address as host:port. */
  readonly source: string;
  /** URL where users get a sign-in code for this root proxy. */
  readonly page: string;
  /** Called when the user has authenticated, possibly more than once. */
  readonly entered: (user: string) => void;
  /** Closes the connection unconditionally. */
  readonly end: () => void;
}

const SSH_PORT = 22;
/** Maximum concurrent sessions per connection. OpenSSH allows 10 by default. */
const MAX_SESSIONS = 64;
const METHODS = ['publickey', 'keyboard-interactive'] as const;
/** Each offered key costs a registry request, and an SSH agent may hold many keys. */
const MAX_TRIES = 20;
/** Login timeout, long enough to sign in to the web UI and look up a password. */
const LOGIN_MS = 300_000;
/** How long a connection may outlive its access token. */
const GRACE_MS = 30_000;
/** For the client to read the rest of its sessions after the node has disconnected. */
const FLUSH_MS = 60_000;
const LONGEST_TIMER_MS = 2 ** 31 - 1;
const NOTHING = Buffer.alloc(0);
const NO_NODE = 'no node specified; use: ssh <login>@<node>.<site>@<address>';
const OWN_NAMES: ReadonlySet<string> = new Set(['localhost', '127.0.0.1', '::1']);

/** The connection of a standard SSH client. It authenticates the user and then logs in to the node. */
export class SshClientConnection {
  readonly #deps: SshClientConnectionDeps;
  readonly #gone = new AbortController();
  #tries = 0;
  #sessions = 0;
  #token: string | undefined;
  /** The node given in the SSH user name. */
  #target: Target | undefined;
  /** The login on the node. Rejects with a user-facing error. */
  #node: Promise<NodeLogin> = Promise.reject(new Error(NO_NODE));
  #timer: NodeJS.Timeout;
  /** Set once the node has disconnected. */
  #flushTimer: NodeJS.Timeout | undefined;
  /** The last failed attempt. A client offers its keys in turn, so only one that never authenticates is audited. */
  #refusal: { readonly username: string; readonly cause: string } | undefined;
  #isAuthenticated = false;

  constructor(connection: SshConnection, deps: SshClientConnectionDeps) {
    this.#deps = deps;
    this.#node.catch(ignore);
    this.#timer = setTimeout(() => this.end(), LOGIN_MS);
    connection.on('error', ignore);
    connection.on('authentication', (asked) => {
      this.#authenticate(asked).catch((error: unknown) => this.#refuse(asked, errorMessage(error)));
    });
    connection.on('session', (accept, reject) => {
      if (this.#sessions >= MAX_SESSIONS) return reject();
      this.#sessions += 1;
      relaySession(accept(), deps.socket, this.#node, this.#gone.signal, () => this.#sessionClosed());
    });
    connection.on('tcpip', (accept, reject, { destIP, destPort }) => {
      this.#forward(accept, destIP, destPort).catch(reject);
    });
    connection.once('close', () => {
      clearTimeout(this.#timer);
      clearTimeout(this.#flushTimer);
      this.#gone.abort();
      this.#auditRefusal();
    });
  }

  end(): void {
    this.#deps.end();
  }

  /** A slow client may not have received the output that the node sent before it disconnected. */
  #nodeClosed(): void {
    if (this.#sessions === 0 || this.#gone.signal.aborted) return this.end();
    this.#flushTimer = setTimeout(() => this.end(), FLUSH_MS);
  }

  #sessionClosed(): void {
    this.#sessions -= 1;
    if (this.#sessions === 0 && this.#flushTimer !== undefined) this.end();
  }

  #refuse(asked: AuthContext, cause: string): void {
    this.#refusal = { username: asked.username, cause };
    asked.reject([...METHODS]);
  }

  #auditRefusal(): void {
    if (this.#refusal === undefined || this.#isAuthenticated) return;
    const { audit, source } = this.#deps;
    const { username, cause } = this.#refusal;
    const target = targetOf(username.slice(username.lastIndexOf('@') + 1));
    const subject = target === undefined ? 'the SSH gateway' : formatTarget(target);
    audit.record({
      kind: 'user.ssh-refused',
      actor: 'anonymous',
      subject,
      outcome: 'denied',
      details: { cause, source },
    });
  }

  async #authenticate(asked: AuthContext): Promise<void> {
    this.#tries += 1;
    if (this.#tries > MAX_TRIES) return this.end();
    if (asked.method === 'publickey') return this.#byKey(asked);
    if (asked.method === 'keyboard-interactive') return this.#byCode(asked);
    asked.reject([...METHODS]);
  }

  async #byKey(asked: PublicKeyAuthContext): Promise<void> {
    const { link, source } = this.#deps;
    const { key, blob: signed = NOTHING, signature = NOTHING } = asked;
    const proof = { key: key.data, signed, signature, address: extractHost(source) };
    const answer = await link.unary(RegistryService.logInBySsh, proof);
    if (answer.user === '') return this.#refuse(asked, 'unknown SSH key');
    // A request without a signature only asks whether the key is acceptable.
    if (signature.length === 0) return asked.accept();
    this.#token = answer.accessToken;
    // Public key authentication cannot prompt the user.
    await this.#enter(asked, () => Promise.resolve(undefined));
  }

  /**
   * Authenticates with a code that the user copies from the web UI to the terminal. This direction prevents phishing
   * with a link.
   */
  async #byCode(asked: KeyboardAuthContext): Promise<void> {
    if (this.#token === undefined) {
      const code = await answerTo(asked, 'Code: ', `Sign in at ${this.#deps.page}\nand paste the code that it shows.`);
      const outcome = this.#deps.signIn.withLink(code.trim());
      if (outcome.kind === 'refused') return this.#refuse(asked, 'wrong or missing sign-in code');
      this.#token = outcome.token;
    }
    await this.#enter(asked, async (login, problem) => {
      const password = await answerTo(asked, `Password of ${login} on the node: `, problem);
      return password === '' ? undefined : { kind: 'password', password };
    });
  }

  /**
   * Logs in to the node before reporting success, because the client can be prompted for a password only during
   * authentication.
   */
  async #enter(asked: KeyboardAuthContext | PublicKeyAuthContext, ask: CredentialPrompt): Promise<void> {
    const principal = await this.#principal();
    this.#isAuthenticated = true;
    this.#deps.entered(principal.user);
    const at = asked.username.lastIndexOf('@');
    this.#target = targetOf(asked.username.slice(at + 1));
    if (this.#target !== undefined) {
      let wasAsked = false;
      const wanted = asked.username.slice(0, Math.max(0, at));
      this.#node = this.#deps.nodes.connect(this.#target, principal, wanted, (...why) => {
        wasAsked = true;
        return ask(...why);
      });
      // The client may be gone before the node has answered.
      addAbortListener(this.#gone.signal, () => void this.#node.then(({ end }) => end(), ignore));
      const node = await this.#node.catch(ignore);
      // Other errors are reported to the first session, because port forwarding needs no login on the node.
      if (node === undefined && wasAsked) return asked.reject(['keyboard-interactive'], asked.method === 'publickey');
      node?.client.once('close', () => this.#nodeClosed());
    }
    if (this.#gone.signal.aborted) return;
    clearTimeout(this.#timer);
    const leftMs = principal.notAfterMs + GRACE_MS - Date.now();
    this.#timer = setTimeout(() => this.end(), Math.min(leftMs, LONGEST_TIMER_MS));
    asked.accept();
  }

  /** Serves `-L` and `-J` forwarding, to a port on this node or on another node by name. */
  async #forward(accept: () => ServerChannel, host: string, port: number): Promise<void> {
    const named = OWN_NAMES.has(host) ? this.#target : targetOf(host);
    if (named === undefined) throw new Error(NO_NODE);
    const connection = await this.#deps.nodes.dial({ ...named, port }, await this.#principal());
    const carried = connection.carry(new SocketEndpoint(withBackpressure(allowHalfOpen(accept()), this.#deps.socket)));
    const end = addAbortListener(this.#gone.signal, () => carried.abort('peer-reset', 'the SSH client disconnected'));
    void carried.closed.then(() => end[Symbol.dispose]());
  }

  /** Authenticates again for each dial, because the registry's signed session is valid for only minutes. */
  async #principal(): Promise<UserPrincipal> {
    const { sessions, source } = this.#deps;
    const token = this.#token ?? '';
    const entered = await sessions.enter(token);
    if (entered.kind === 'entered') return { ...entered, token, source, traceparent: '' };
    throw new Error(entered.detail);
  }
}

function targetOf(name: string): Target | undefined {
  const parsed = parseTarget(name);
  if (!parsed.ok) return undefined;
  return { ...parsed.target, port: parsed.target.port || SSH_PORT };
}

async function answerTo(asked: KeyboardAuthContext, question: string, text: string): Promise<string> {
  const { promise, resolve } = Promise.withResolvers<unknown>();
  asked.prompt([{ prompt: question, echo: false }], '', text, resolve);
  // This is an error if the client aborts the prompt.
  const answers = await promise;
  return Array.isArray(answers) ? String(answers[0] ?? '') : '';
}

function ignore(): undefined {
  // Closing is handled through the 'close' event, and errors are reported to the sessions.
  return undefined;
}
