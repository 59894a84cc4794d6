import type { Duplex } from 'node:stream';
import { errorMessage, formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import { sshKeyLine } from '@xylem/pki';
import type { AccessPath } from '@xylem/policy';
import type { carry } from '@xylem/wire';
import type { Client, NextAuthHandler, ParsedKey, ServerHostKeyAlgorithm } from 'ssh2';
import type { OpenConnection } from '../routing/open-connection.ts';
import type { DialRouter } from '../routing/router.ts';
import { checkGrant, findSecondFactorDenial, holdGrant } from '../routing/grants.ts';
import type { GrantCheckRequest, HeldGrant } from '../routing/grants.ts';
import { dialInProcess, NotConnectedError, toDuplexStream } from '../routing/in-process.ts';
import type { Recording } from '../recordings/recording.ts';
import type { RecordingStore, TerminalDimensions } from '../recordings/recordings.ts';
import type { DialAuthorizer } from '../auth/authorizer.ts';
import { checkSecondFactor } from '../auth/mfa-check.ts';
import type { SshUserCredential, SshCredentialProvider } from '../auth/ssh-credentials.ts';
import { ForwardAuthorizer } from './forwarding.ts';
import type { ForwardAuthorizerDeps } from './forwarding.ts';
import { certifiedKey } from './ssh2-internals/certificate.ts';
import { limitSshPeer, NO_COMPRESSION } from './ssh2-internals/limits.ts';
import { ignoreRefusedEnvironment } from './ssh2-internals/requests.ts';
import { NodeAuthenticator } from './node-authentication.ts';
import type { LoginDialogue } from './node-authentication.ts';
import { SSH_SOFTWARE_VERSION, SshTransport } from './transport.ts';
import type { UserPrincipal } from '../auth/principal.ts';
import { explainUngrantedLogin } from './ungranted-login.ts';

/**
 * Keepalive interval. Three missed keepalives close the connection, which takes longer than the two-minute resume
 * timeout.
 */
const KEEPALIVE_MS = 45_000;
/** Time allowed for in-flight data on logout. */
const END_MS = 5_000;
/** Time allowed for a whole login, including the user's answers. */
const LOGIN_MS = 300_000;
/** Time allowed for the agent to report the host key. */
const HOST_KEY_MS = 30_000;
const NODE_CLOSED = 'The node closed the connection.';
const AUTHENTICATION_FAILED = 'Authentication to the node failed.';
/** ssh2's errors for a failed negotiation, each with the sshd_config keyword and the values that resolve it. */
const ALGORITHM_MISMATCHES = [
  {
    pattern: /no matching key exchange/,
    kind: 'key exchange',
    keyword: 'KexAlgorithms',
    examples: 'mlkem768x25519-sha256 or curve25519-sha256',
  },
  { pattern: /no matching \S+ cipher/, kind: 'cipher', keyword: 'Ciphers', examples: 'aes256-gcm@openssh.com' },
  { pattern: /no matching \S+ MAC/, kind: 'MAC', keyword: 'MACs', examples: 'hmac-sha2-256-etm@openssh.com' },
] as const;

/** An authenticated SSH connection to a node. */
export interface NodeLogin {
  readonly user: string;
  readonly client: Client;
  readonly transport: SshTransport;
  readonly forwards: Pick<ForwardAuthorizer, 'authorize' | 'isAllowed' | 'mustClose'>;
  /** Login name on the node. */
  readonly login: string;
  /** The accounts that the policy granted the user on this port at the time of the login. */
  readonly logins: readonly string[];
  /** Node address, such as `web.berlin:22`. */
  readonly address: string;
  readonly target: Target;
  /** The agent's decision, or undefined if the agent is older. */
  readonly grant: carry.Grant | undefined;
  readonly tunnel: () => OpenConnection['tunnel'];
  /** Returns why the connection was closed, if the user's access was withdrawn or has expired. */
  readonly denial: () => string | undefined;
  /** Whether the policy requires sessions on `client` to be recorded. */
  readonly isRecorded: boolean;
  /**
   * Starts recording a new shell, or resolves to undefined if that is not required. If it rejects, the shell must be
   * closed and the message shown to the user.
   */
  readonly record: (size: TerminalDimensions) => Promise<Recording | undefined>;
  /** Logs out gracefully, and forces the connection closed after a short delay. */
  readonly end: () => void;
}

/** A connection to an SSH server. */
interface Server {
  readonly stream: Duplex;
  readonly grant: NodeLogin['grant'];
  readonly tunnel: () => OpenConnection['tunnel'];
  readonly denial: NodeLogin['denial'];
  /** The host key that the agent vouches for. */
  readonly hostKey: Buffer;
}

export interface NodeSshClientDeps {
  readonly dials: Pick<DialRouter, 'dial'>;
  readonly logins: SshCredentialProvider;
  readonly gate: Pick<DialAuthorizer, 'mustRecord' | 'mfaRequirement' | 'hasMfaRule' | 'coversDnsName'> &
    ForwardAuthorizerDeps['gate'];
  readonly recordings: Pick<RecordingStore, 'start'>;
  readonly audit: ForwardAuthorizerDeps['audit'];
  /** Whether to reject requests while the audit log cannot be written (`audit.required`). */
  readonly isAuditRequired?: boolean;
}

/** Logs users in to SSH servers on nodes, by certificate if possible and otherwise by asking the user. */
export class NodeSshClient {
  readonly #deps: NodeSshClientDeps;

  constructor(deps: NodeSshClientDeps) {
    this.#deps = deps;
  }

  /**
   * Reports whether a parsed name is meant as a target. One with more than two labels may as well be a user name such as
   * `john.q.doe` or a host such as `www.example.com`, so it counts only if a `networks` rule covers it.
   */
  isTarget(target: Target): boolean {
    return !target.node.includes('.') || this.#deps.gate.coversDnsName(target);
  }

  /** Returns a denial message if a login to the target would need a more recent second factor. */
  async checkSecondFactor(target: Target, principal: UserPrincipal, path: AccessPath): Promise<string | undefined> {
    const { gate, dials } = this.#deps;
    const dial = { ...target, user: principal.user };
    const byName = await checkSecondFactor(gate, principal, target);
    if (byName !== undefined || !gate.hasMfaRule(dial)) return byName;
    return findSecondFactorDenial(dials, { target, principal, path, isRecorded: gate.mustRecord(dial) });
  }

  /** Obtains a grant for a login that only watches a session, which needs no account. Rejects with a NotConnectedError. */
  holdWatchGrant(node: ReusedLogin, principal: UserPrincipal): Promise<HeldGrant> {
    return holdGrant(this.#deps.dials, buildReuseRequest(node, principal, 'terminal-watch'));
  }

  /**
   * Obtains a grant for a login that takes over a session. It must include the session's account, unless the node
   * admitted the user by a password or key. Rejects with a NotConnectedError.
   */
  async holdTakeoverGrant(node: ReusedLogin, principal: UserPrincipal): Promise<HeldGrant> {
    const held = await holdGrant(this.#deps.dials, buildReuseRequest(node, principal, 'terminal-takeover'));
    try {
      assertAccountGranted(node, held.grant);
      return held;
    } catch (error) {
      held.release();
      throw error;
    }
  }

  /** Confirms that a file session would be allowed if it were opened now. Rejects with a NotConnectedError. */
  async confirmFileSession(node: ReusedLogin, principal: UserPrincipal): Promise<void> {
    assertAccountGranted(node, await checkGrant(this.#deps.dials, buildReuseRequest(node, principal, 'files')));
  }

  /** Returns the accounts that the policy grants the user on a port, or undefined if no registry answers. */
  async listAccounts(target: Target, { token }: UserPrincipal): Promise<readonly string[] | undefined> {
    return (await this.#deps.logins.login(token, target).catch(() => undefined))?.logins;
  }

  /**
   * Logs in to a node without storing the user's credentials. Rejects with a user-facing error, which is
   * LoginNameRequiredError if the user must choose a login name.
   *
   * @param wanted Login name on the node, or empty for the policy's default.
   */
  async connect(
    target: Target,
    principal: UserPrincipal,
    { login: wanted, path }: { readonly login: string; readonly path: AccessPath },
    dialogue: LoginDialogue,
  ): Promise<NodeLogin> {
    const { logins: authority, gate, recordings, audit, isAuditRequired = false } = this.#deps;
    const { user, source, lastMfaAt } = principal;
    // Fetch the latest second-factor proof for the dial below. The result is ignored, because the agent enforces it.
    await checkSecondFactor(gate, principal, target);
    const mfaAtMs = await lastMfaAt(gate.mfaRequirementOnNode({ user, ...target }, 'any')?.maxAgeMs ?? Infinity);
    // Without a certificate, fall back to the user's password or key.
    const own = await authority.login(principal.token, target).catch(() => undefined);
    const logins = own?.logins ?? [];
    const login = wanted !== '' ? wanted : (logins[0] ?? '');
    if (login === '') throw new LoginNameRequiredError(own?.denial);
    const isRecorded = gate.mustRecord({ user, ...target });
    const certificate = own?.logins.includes(login) === true ? sshKeyLine(own.certificate, user) : '';
    const server = await this.#openStream(target, principal, { path, isRecorded }, { login, certificate });
    const { tunnel, denial, grant } = server;
    const address = `${target.node}.${target.leaf}:${target.port}`;
    const record = async (size: TerminalDimensions): Promise<Recording | undefined> =>
      isRecorded ? recordings.start({ user, userId: principal.userId, login, address }, size) : undefined;
    const explained = explainUngrantedLogin(dialogue, login, logins);
    const { client, transport } = await this.#logIn(server, login, own, explained, principal, address);
    const session = { user, source, target, login, isRecorded, mfaAtMs, lastMfaAt, aliases: grant?.aliases ?? [] };
    const forwards = new ForwardAuthorizer({ gate, audit, isAuditRequired, ...session });
    const end = (): void => {
      if (server.stream.destroyed) return;
      const late = setTimeout(() => server.stream.destroy(), END_MS);
      client.once('close', () => clearTimeout(late)).end();
    };
    return {
      user,
      client,
      transport,
      forwards,
      login,
      logins,
      address,
      target,
      grant,
      tunnel,
      denial,
      isRecorded,
      record,
      end,
    };
  }

  /**
   * Dials a target for the user. The caller must start forwarding on the connection. Rejects with a user-facing error.
   *
   * @param extra Additional fields of the dial request.
   */
  async dial(
    target: Target,
    { user, login, tokenRoot, ask, reauthorize, source, traceparent }: UserPrincipal,
    extra: { readonly path: AccessPath; readonly userRequest?: carry.UserRequest; readonly isRecorded?: boolean },
  ): Promise<OpenConnection> {
    const order = { ...target, user, login, tokenRoot, userRequest: ask(target), reauthorize, source, traceparent };
    return dialInProcess(this.#deps.dials, { ...order, ...extra });
  }

  /** Logs in and audits each password, key or answer that the node rejects. Other login failures are audited once. */
  async #logIn(
    server: Server,
    login: string,
    own: SshUserCredential | undefined,
    dialogue: LoginDialogue,
    { user, source }: UserPrincipal,
    subject: string,
  ): Promise<Pick<NodeLogin, 'client' | 'transport'>> {
    let isAudited = false;
    const audit = (cause: string): void => {
      isAudited = true;
      const details = { cause, login, source };
      this.#deps.audit.record({
        kind: 'user.ssh-refused',
        actor: `user/${user}`,
        subject,
        outcome: 'denied',
        details,
      });
    };
    try {
      const onRejected = (): void => audit(`the node refused the password or key for ${login}`);
      return await logIn(server, login, own, new NodeAuthenticator({ login, dialogue, onRejected }));
    } catch (error) {
      if (!isAudited) audit(errorMessage(error));
      throw error;
    }
  }

  /** Opens an in-process stream to the node's SSH server. */
  async #openStream(
    target: Target,
    principal: UserPrincipal,
    use: Pick<GrantCheckRequest, 'path' | 'isRecorded'>,
    sshLogin: carry.SshLogin,
  ): Promise<Server> {
    const userRequest = { ...principal.ask(target), wantsHostKey: true, sshLogin };
    const connection = await this.dial(target, principal, { ...use, userRequest });
    const hostKey = Promise.withResolvers<Buffer>();
    // A retried dial has a different signature.
    const signed = connection.dial.request.userRequest;
    const node = this.#deps.logins.server(connection.usersEnd(), signed, target, hostKey.resolve);
    let denial: string | undefined;
    const stream = toDuplexStream(connection, node, undefined, (detail) => (denial = detail));
    stream.on('error', hostKey.reject).once('close', () => hostKey.reject(new Error(NODE_CLOSED)));
    const timer = setTimeout(
      () => stream.destroy(new Error('The agent did not report the host key in time.')),
      HOST_KEY_MS,
    );
    return {
      stream,
      grant: connection.dial.grant,
      tunnel: () => connection.tunnel,
      denial: () => denial,
      hostKey: await hostKey.promise.finally(() => clearTimeout(timer)),
    };
  }
}

/** The attributes of an open SSH connection that decide whether a login may reuse it. */
export type ReusedLogin = Pick<NodeLogin, 'target' | 'login' | 'grant' | 'isRecorded'>;

function buildReuseRequest(
  { target, isRecorded }: ReusedLogin,
  principal: UserPrincipal,
  path: AccessPath,
): GrantCheckRequest {
  return { target, principal, path, isRecorded };
}

function assertAccountGranted({ target, login, grant: opened }: ReusedLogin, grant: carry.Grant | undefined): void {
  if (opened?.accounts.includes(login) !== true || grant === undefined || grant.accounts.includes(login)) return;
  const detail = `the policy no longer allows access to ${formatTarget(target)} as ${login}`;
  throw new NotConnectedError('denied', detail, 'account-not-granted');
}

/** Reports that the user must specify a login name. */
export class LoginNameRequiredError extends Error {
  /** @param denial The policy's reason for granting no login, if it was consulted. */
  constructor(denial = '') {
    super(denial === '' ? 'The policy does not grant you a login on this node.' : denial);
  }
}

async function logIn(
  { stream, hostKey }: Server,
  username: string,
  own: SshUserCredential | undefined,
  authenticator: NodeAuthenticator,
): Promise<Pick<NodeLogin, 'client' | 'transport'>> {
  // Load ssh2 lazily, because most root proxies never need it.
  const { default: ssh2 } = await import('ssh2');
  if (stream.destroyed) throw new Error(NODE_CLOSED);
  const client = new ssh2.Client();
  const ready = Promise.withResolvers<void>();
  client.once('ready', ready.resolve);
  client.on('error', (error) => ready.reject(new Error(describeSshError(error))));
  client.once('close', () => ready.reject(new Error(NODE_CLOSED)));
  client.connect({
    sock: stream,
    username,
    ident: SSH_SOFTWARE_VERSION,
    // The node may have other host keys, which the agent has not vouched for.
    algorithms: { compress: NO_COMPRESSION, serverHostKey: signatureAlgorithms(hostKey) },
    readyTimeout: LOGIN_MS,
    keepaliveInterval: KEEPALIVE_MS,
    hostVerifier: (key: Buffer) => hostKey.equals(key),
    authHandler: (methods: readonly string[] | null, _isPartial: boolean | null, attempt: NextAuthHandler) =>
      authenticator.next(methods, attempt),
  });
  limitSshPeer(client, stream);
  ignoreRefusedEnvironment(client);
  const transport = new SshTransport(client, stream);
  const hasCertificate = own !== undefined && own.logins.includes(username);
  const certificate: Promise<ParsedKey | undefined> = hasCertificate
    ? certifiedKey(client, own.key, own.certificate).catch(() => undefined)
    : Promise.resolve(undefined);
  authenticator.attach(client, transport, certificate, () => ready.reject(new Error(AUTHENTICATION_FAILED)));
  try {
    await ready.promise;
    return { client, transport };
  } catch (error) {
    stream.destroy();
    throw error;
  }
}

/** Returns the algorithms with which a host key signs. */
function signatureAlgorithms(hostKey: Buffer): ServerHostKeyAlgorithm[] {
  const all = ['ssh-ed25519', 'ecdsa-sha2-nistp256', 'ecdsa-sha2-nistp384', 'ecdsa-sha2-nistp521'] as const;
  const type = all.find((name) => hostKey.toString('latin1', 4, 4 + name.length) === name);
  return type === undefined ? ['rsa-sha2-512', 'rsa-sha2-256', 'ssh-rsa'] : [type];
}

function describeSshError({ message }: Error): string {
  if (message.includes('All configured authentication methods failed')) return AUTHENTICATION_FAILED;
  if (message.includes('Host denied'))
    return 'The host key of the node does not match the key that its agent reported.';
  const mismatch = ALGORITHM_MISMATCHES.find(({ pattern }) => pattern.test(message));
  if (mismatch === undefined) return `SSH failed: ${message}`;
  const remedy = `Connect with xylem ssh, or add ${mismatch.examples} to ${mismatch.keyword} in the node's sshd_config.`;
  return `The node offers no ${mismatch.kind} that the root proxy supports. ${remedy}`;
}
