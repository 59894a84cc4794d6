import { withDetails } from '@xylem/audit';
import type { Duplex } from 'node:stream';
import { findFirstEnd, formatAccessNotice, watchAccessEnd } from '@xylem/api';
import type { AccessNotice } from '@xylem/api';
import { errorMessage, formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import { sshKeyLine } from '@xylem/pki';
import type { AccessPath } from '@xylem/policy';
import type { SessionRecording, TerminalSize } from '@xylem/recordings';
import { ForwardAuthorizer, logInToNode, logOutOfNode, NODE_CLOSED, NodeAuthenticator } from '../index.ts';
import type { ForwardAuthorizerDeps, LoginDialogue, NodeConnection, RelayedLogin } from '../index.ts';
import type { carry } from '@xylem/wire';
import type { DialledConnection, Dialer } from '@xylem/proxy/routing/in-process';
import { checkGrant, findSecondFactorDenial, holdGrant } from '@xylem/proxy/routing/grants';
import type { GrantCheckRequest, HeldGrant } from '@xylem/proxy/routing/grants';
import { dialInProcess, NotConnectedError, toDuplexStream } from '@xylem/proxy/routing/in-process';
import type { RecordingIntake } from '@xylem/recordings/proxy';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { checkSecondFactor } from '@xylem/proxy/auth/mfa-check';
import type { SshUserCredential, SshCredentialProvider } from './ssh-credentials.ts';
import type { UserPrincipal } from '@xylem/proxy/auth/principal';
import { describeSession } from '@xylem/proxy/routing/dial-details';
import { explainUngrantedLogin } from './ungranted-login.ts';

const HOST_KEY_MS = 30_000;
/** An authenticated SSH connection to a node. */
export interface NodeLogin extends RelayedLogin {
  /** Login name on the node. */
  readonly login: string;
  /** The accounts that the policy granted the user on this port at the time of the login. */
  readonly logins: readonly string[];
  /** Node address, such as `web.berlin:22`. */
  readonly address: string;
  readonly target: Target;
  /** The agent's grant, or undefined if the agent is too old to report grants. */
  readonly grant: carry.Grant | undefined;
  /** The details that tie an audit event to this connection. */
  readonly auditDetails: Readonly<Record<string, string>>;
  readonly tunnel: () => DialledConnection['tunnel'];
  /** Until the SSH connection closes, calls `notify` when the user's access is about to end. */
  readonly watchAccess: (notify: (notice: AccessNotice) => void) => void;
  /** Logs out gracefully, and forces the connection closed after a short delay. */
  readonly end: () => void;
}

/** A connection to an SSH server. */
interface Server {
  readonly stream: Duplex;
  readonly grant: NodeLogin['grant'];
  readonly auditDetails: NodeLogin['auditDetails'];
  readonly tunnel: () => DialledConnection['tunnel'];
  readonly denial: NodeLogin['denial'];
  /** The host key that the agent vouches for. */
  readonly hostKey: Buffer;
}

export interface NodeSshClientDeps {
  readonly dials: Dialer;
  readonly logins: SshCredentialProvider;
  readonly gate: Pick<
    DialAuthorizer,
    'findLoginEnd' | 'mustRecord' | 'mfaRequirement' | 'hasMfaRule' | 'coversDnsName' | 'recordingRecipients' | 'labels'
  > &
    ForwardAuthorizerDeps['gate'];
  readonly recordings: Pick<RecordingIntake, 'start'>;
  readonly audit: ForwardAuthorizerDeps['audit'];
  /** Whether to reject requests while the audit log cannot be written (`audit.required`). */
  readonly isAuditRequired: boolean;
  /** Logs why a request was refused, or a channel or connection was closed. */
  readonly onRelayRefused: (fields: Readonly<Record<string, string>>) => void;
}

/** Logs users in to SSH servers on nodes, by certificate if possible and otherwise by asking the user. */
export class NodeSshClient {
  readonly #deps: NodeSshClientDeps;

  constructor(deps: NodeSshClientDeps) {
    this.#deps = deps;
  }

  /**
   * Reports whether a parsed name is meant as a target. A name with more than two labels could be a user name such as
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
    return findSecondFactorDenial(dials, { target, principal, path, isRecorded: gate.mustRecord(dial), isSsh: true });
  }

  /** Obtains a grant to watch a session. Watching needs no account on the node. Rejects with a NotConnectedError. */
  holdWatchGrant(node: ReusedLogin, principal: UserPrincipal): Promise<HeldGrant> {
    return holdGrant(this.#deps.dials, buildReuseRequest(node, principal, 'terminal-watch'));
  }

  /**
   * Obtains a grant to take over a session. The grant must include the session's account, unless the user logged in to
   * the node with a password or key. Rejects with a NotConnectedError.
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
    const { logins: authority, gate, recordings, isAuditRequired } = this.#deps;
    const { user, source, lastMfaAt } = principal;
    // Fetch the latest second-factor proof for the dial below. A denial is ignored here, because the agent enforces the
    // requirement.
    await checkSecondFactor(gate, principal, target);
    const mfaAtMs = await lastMfaAt(gate.mfaRequirementOnNode({ user, ...target }, 'any')?.maxAgeMs ?? Infinity);
    // Without a certificate, fall back to the user's password or key.
    const own = await authority.login(principal.token, target).catch(() => undefined);
    const logins = own?.logins ?? [];
    const login = wanted !== '' ? wanted : (logins[0] ?? '');
    const isRecorded = gate.mustRecord({ user, ...target });
    if (login === '') {
      // The web UI then asks for an account and its password, which are of no use if the user cannot reach the node.
      if (path === 'terminal' || path === 'files')
        await checkGrant(this.#deps.dials, { target, principal, path, isRecorded, isSsh: true });
      throw new LoginNameRequiredError(own?.denial);
    }
    const certificate = own?.logins.includes(login) === true ? sshKeyLine(own.certificate, user) : '';
    const server = await this.#openStream(target, principal, { path, isRecorded }, { login, certificate });
    const { tunnel, denial, grant, auditDetails } = server;
    const audit = withDetails(this.#deps.audit, auditDetails);
    const address = `${target.node}.${target.leaf}:${target.port}`;
    const record = async (size: TerminalSize): Promise<SessionRecording | undefined> => {
      if (!isRecorded) return undefined;
      const shell = { user, userId: principal.userId, login, address };
      const recording = await recordings.start(shell, size, () => gate.recordingRecipients);
      const details = { recording: recording.id, account: login };
      audit.record({ kind: 'recording.started', actor: `user/${user}`, subject: address, outcome: 'done', details });
      return recording;
    };
    const explained = explainUngrantedLogin(dialogue, login, logins);
    const { client, transport } = await this.#logIn(server, login, own, explained, principal, address);
    transport.onProblem = (detail) => this.#deps.onRelayRefused({ user, source, node: address, detail });
    const session = { user, source, target, login, isRecorded, mfaAtMs, lastMfaAt, aliases: grant?.aliases ?? [] };
    const databases = grant?.hostDatabases?.entries ?? [];
    const hostPorts = grant?.hostPorts?.entries ?? [];
    const forwards = new ForwardAuthorizer({ gate, audit, isAuditRequired, databases, hostPorts, ...session });
    const watchAccess: NodeLogin['watchAccess'] = (notify) => {
      if (transport.stream.destroyed) return;
      const findEnd = () =>
        findFirstEnd(
          gate.findLoginEnd({ user, ...target }, login),
          Number(grant?.openUntilMs ?? 0),
          principal.notAfterMs,
        );
      transport.stream.once('close', watchAccessEnd(findEnd, notify));
    };
    return {
      watchAccess,
      watchNotices: (show) => watchAccess((notice) => show(formatAccessNotice(address, notice))),
      user,
      client,
      transport,
      forwards,
      login,
      logins,
      address,
      target,
      grant,
      auditDetails,
      tunnel,
      denial,
      isRecorded,
      record,
      end: () => logOutOfNode({ client, transport }),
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
  ): Promise<DialledConnection> {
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
  ): Promise<NodeConnection> {
    let isAudited = false;
    const audit = (cause: string): void => {
      isAudited = true;
      const details = { cause, login, source, ...server.auditDetails };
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
      const certificate = own?.logins.includes(login) === true ? own : undefined;
      return await logInToNode(server, login, certificate, new NodeAuthenticator({ login, dialogue, onRejected }));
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
    // Verify against the request that was actually sent, because a retried dial has a different signature.
    const { request, grant } = connection.dial;
    const node = this.#deps.logins.server(connection.usersEnd(), request.userRequest, target, hostKey.resolve);
    let denial: string | undefined;
    const stream = toDuplexStream(connection, node, undefined, (detail) => (denial = detail));
    stream.on('error', hostKey.reject).once('close', () => hostKey.reject(new Error(NODE_CLOSED)));
    const timer = setTimeout(
      () => stream.destroy(new Error('The agent did not report the host key in time.')),
      HOST_KEY_MS,
    );
    return {
      stream,
      grant,
      auditDetails: describeSession({ ...request, grant }, this.#deps.gate.labels),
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
  return { target, principal, path, isRecorded, isSsh: true };
}

function assertAccountGranted({ target, login, grant: opened }: ReusedLogin, grant: carry.Grant | undefined): void {
  if (opened?.accounts.includes(login) !== true || grant === undefined || grant.accounts.includes(login)) return;
  const detail = `the policy no longer allows access to ${formatTarget(target)} as ${login}`;
  throw new NotConnectedError('denied', detail, 'account-not-granted');
}

/** Reports that the user must specify a login name. */
export class LoginNameRequiredError extends Error {
  /** @param denial Why the policy grants no login, if the policy was consulted. */
  constructor(denial = '') {
    super(denial === '' ? 'The policy does not grant you a login on this node.' : denial);
  }
}
