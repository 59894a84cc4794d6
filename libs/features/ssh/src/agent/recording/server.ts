/** The SSH server in which the agent terminates the sessions that it records. Load it on demand. */
import { createPublicKey } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import type { Socket } from 'node:net';
import type { IssuedGrant } from '@xylem/agent/grants/issuer';
import { describeSession, formatRecordedLogin } from '@xylem/agent/grants/session';
import { aliasToWire } from '@xylem/agent/grants/wire';
import type { connectNode } from '@xylem/agent/nodes/connect';
import { createStreamPair } from '@xylem/agent/nodes/stream-pair';
import type { OpenedNode } from '@xylem/agent/protocols/protocol';
import type { LeafPolicyCache } from '@xylem/agent/trust/leaf-policy';
import { EnrolmentError } from '@xylem/api';
import { withDetails } from '@xylem/audit';
import type { AuditLog } from '@xylem/audit';
import { errorMessage, escapeUnprintable, formatTarget } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import { SocketEndpoint } from '@xylem/connection';
import { isCertificateForKey, sshPublicKey } from '@xylem/pki';
import { createRecordingId, RECORDING_NOTICE } from '@xylem/recordings';
import type { carry } from '@xylem/wire';
import ssh2 from 'ssh2';
import { AgentRecordings } from '@xylem/recordings/agent';
import type { AgentRecordingsDeps, RelayRefusal } from '@xylem/recordings/agent';
import { DELEGATED_SSH_ONLY } from '@xylem/policy';
import {
  explainOversizedPackets,
  ForwardAuthorizer,
  limitSshPeer,
  logInToNode,
  logOutOfNode,
  NodeAuthenticator,
  serverOptions,
  SshMessage,
  SshRelay,
  SshTransport,
} from '../../index.ts';
import type { LoginDialogue } from '../../index.ts';
import type { SshAccountGuard } from '../accounts/guard.ts';
import { LoginCertificates } from './certificates.ts';
import type { LoginCertificate, LoginCertificatesDeps } from './certificates.ts';
import { isCertificateRefused } from './certificate-trial.ts';
import { ClientLogin } from './client-login.ts';
import type { AgentLogin } from './client-login.ts';
import { loadRecordingHostKey } from './host-key.ts';
import { createPolicyGate } from './policy-gate.ts';

export interface RecordingSshServerDeps extends AgentRecordingsDeps, LoginCertificatesDeps {
  readonly identityDirectory: string;
  readonly policy: Pick<LeafPolicyCache, 'latest' | 'currentTimeMs'>;
  readonly audit: Pick<AuditLog, 'record' | 'healthy'>;
  readonly accounts: Pick<SshAccountGuard, 'check'>;
  readonly onRelayRefused: (refusal: RelayRefusal) => void;
}

/** An authorized dial, and the agent's connection to the node's SSH server. */
export interface RelayedDial {
  readonly issued: IssuedGrant;
  /** The key of the user's certificate. */
  readonly userKey: KeyObject;
  /** The root proxy that the dial came through. */
  readonly proxy: string;
  readonly announced: carry.SshLogin | undefined;
  readonly node: { readonly stream: Socket; readonly hostKey: Buffer };
  /** Returns the message that attests a host key to the client. */
  readonly attest: (hostKey: Buffer) => Buffer;
}

/** Delay before a closing stream is destroyed, so that the peer can read the last data and close its end. */
const LINGER_MS = 5_000;
const MAX_ACCOUNT_CHARACTERS = 256;
const MAX_TRIALS = 1_024;
/**
 * How long to cache whether a node accepts the certificate. A refusal is cached briefly, because somebody may install
 * the CA on the node at any time.
 */
const TRIAL_MS = { accepted: 300_000, refused: 10_000 };

export class RecordingSshServer {
  readonly recordings: AgentRecordings;
  /** For each connection, a function that shows a line to its user. */
  readonly terminals = new Set<(text: string) => void>();
  /** For each connection, a function that closes it and tells the user why. */
  readonly connections = new Set<(cause: string) => void>();
  readonly #deps: RecordingSshServerDeps;
  readonly #certificates: LoginCertificates;
  readonly #trials = new BoundedMap<string, { readonly untilMs: number; readonly isUseful: boolean }>(MAX_TRIALS);
  readonly #hostKey: KeyObject;

  constructor(deps: RecordingSshServerDeps) {
    this.#deps = deps;
    this.#hostKey = loadRecordingHostKey(deps.identityDirectory);
    this.recordings = new AgentRecordings(deps);
    this.#certificates = new LoginCertificates(deps);
  }

  /**
   * Acts as the SSH server for a dial. The result has no recording ID if the policy does not require a recording, which
   * can happen even if the client has a recording ticket.
   */
  open(dial: RelayedDial): OpenedNode {
    const { issued, userKey, announced, node, attest } = dial;
    const recording = issued.grant.recordedBy === undefined ? undefined : createRecordingId(Date.now());
    // Fetch the certificate during the key exchange.
    if (announced !== undefined && isCertificateForKey(announced.certificate, sshPublicKey(userKey)))
      this.#certify(issued, announced.certificate, announced.login).catch(() => undefined);
    const [stream, far] = createStreamPair();
    node.stream.setNoDelay(true).on('error', () => undefined);
    // Both directions of an SSH connection end together.
    for (const each of [stream, node.stream]) each.once('end', () => each.end());
    stream.once('close', () => setTimeout(() => node.stream.destroy(), LINGER_MS).unref());
    stream.write(attest(sshPublicKey(createPublicKey(this.#hostKey))));
    const options = serverOptions(this.#hostKey.export({ type: 'sec1', format: 'pem' }).toString());
    const server = new ssh2.Server(options, (connection) => {
      connection.on('error', () => undefined);
      const transport = new SshTransport(connection, stream);
      const about = { user: issued.request.user, node: formatTarget(issued.request) };
      transport.onProblem = (detail) => this.#deps.onRelayRefused({ ...about, detail });
      limitSshPeer(connection, transport);
      explainOversizedPackets(connection, transport);
      const end = (cause?: string): void => {
        if (cause === undefined) connection.end();
        else transport.disconnect(`xylem: ${cause}`);
        setTimeout(() => stream.destroy(), LINGER_MS).unref();
      };
      this.connections.add(end);
      stream.once('close', () => this.connections.delete(end));
      const onLoggedIn = (login: AgentLogin, accept: () => void): void => {
        if (login.isRecorded) transport.send(SshMessage.USERAUTH_BANNER, RECORDING_NOTICE, '');
        login.transport.onProblem = transport.onProblem;
        accept();
        const watchNotices = (show: (text: string) => void): void => {
          if (!stream.destroyed) this.terminals.add(show);
          stream.once('close', () => this.terminals.delete(show));
        };
        new SshRelay({ client: transport, node: { ...login, watchNotices }, end, dial: () => undefined }).start();
      };
      const logIn = this.#logIn.bind(this, dial, recording);
      new ClientLogin({ connection, transport, userKey, logIn, onLoggedIn, end });
    });
    server.injectSocket(stream as Socket);
    return { kind: 'connected', side: new SocketEndpoint(far), endsInAgent: true, recording };
  }

  /**
   * For a dial that has a recording ticket but need not be recorded, reports whether the node accepts the certificate
   * that the agent gets for the ticket. If the node refuses it, or no registry answers, the client must be connected
   * straight to the node, so that it can log in with its own keys. Never rejects.
   */
  async isTicketUseful(
    issued: IssuedGrant,
    { login, certificate: ticket }: carry.SshLogin,
    hostKey: Buffer,
    connect: () => ReturnType<typeof connectNode>,
  ): Promise<boolean> {
    const own = await this.#certify(issued, ticket, login).catch(() => undefined);
    if (own === undefined) return false;
    const { user, node, leaf, port } = issued.request;
    const key = `${login}@${node}:${port}`;
    const known = this.#trials.get(key);
    if (known !== undefined && performance.now() < known.untilMs) return known.isUseful;
    const wanted = { user, node: `${node}.${leaf}`, port, address: issued.host.address, login, certificate: own.line };
    // If the account has a problem, let the agent's SSH server take the dial, because it can explain the problem to the
    // user.
    if ((await this.#deps.accounts.check(wanted)) !== undefined) return true;
    const result = await connect();
    if (result.kind === 'failed') return true;
    const stream = result.socket.on('error', () => undefined);
    const isUseful = !(await isCertificateRefused({ stream, hostKey }, login, own));
    this.#trials.set(key, { untilMs: performance.now() + TRIAL_MS[isUseful ? 'accepted' : 'refused'], isUseful });
    return isUseful;
  }

  /**
   * Exchanges a ticket for a certificate. Resolves to undefined if there is no ticket or the grant does not include the
   * account. The node may still accept a password for that account.
   */
  async #certify(
    { request, privileges }: IssuedGrant,
    ticket: string,
    login: string,
  ): Promise<LoginCertificate | undefined> {
    if (ticket === '' || !privileges.some(({ name }) => name === undefined || name === login)) return undefined;
    // The registry audits the delegated login's name, which it reads from the ticket's comment.
    const comment = request.delegation === undefined ? 'ticket' : `delegate=${request.delegation.name}`;
    const line = [...ticket.split(' ', 2), comment].join(' ');
    return this.#certificates.get(formatTarget(request), line, login).catch((error: unknown) => {
      const isUnreachable = error instanceof EnrolmentError && error.code === '';
      const cause = isUnreachable
        ? `no registry answered (${error.message}); try again when one is back`
        : errorMessage(error);
      throw new Error(`the agent could not obtain a certificate for your login: ${cause}`, { cause: error });
    });
  }

  async #logIn(
    { issued, proxy, node }: RelayedDial,
    firstRecording: string | undefined,
    login: string,
    ticket: string | undefined,
    dialogue: LoginDialogue,
  ): Promise<AgentLogin> {
    const { policy, accounts } = this.#deps;
    const audit = withDetails(this.#deps.audit, describeSession(issued));
    if (login.length > MAX_ACCOUNT_CHARACTERS) throw new Error('the account name is too long');
    const { request, requester, host } = issued;
    const { user, leaf, port } = request;
    const [target, source] = [{ leaf, node: request.node, port }, `proxy/${proxy}`];
    const address = formatTarget(target);
    const own = await this.#certify(issued, ticket ?? '', login);
    const wanted = { user, node: `${target.node}.${leaf}`, port, address: host.address, login };
    const delegate = request.delegation?.name;
    const missing = own && (await accounts.check({ ...wanted, delegate, certificate: own.line }));
    const auditRefusal = (cause: string): void => {
      const details = { cause, login: escapeUnprintable(login), source };
      audit.record({ kind: 'user.ssh-refused', actor: `user/${user}`, subject: address, outcome: 'denied', details });
    };
    // Audit each failure, because the dial's audit events already refer to a recording that will now never start.
    const fail = (error: unknown): never => {
      auditRefusal(errorMessage(error));
      throw error;
    };
    if (own === undefined && request.delegation !== undefined) fail(new Error(DELEGATED_SSH_ONLY));
    if (missing !== undefined) fail(new Error(missing.detail));
    const onRejected = (): void => auditRefusal('the node refused the password');
    const authenticator = new NodeAuthenticator({ login, dialogue, onRejected });
    const connection = await logInToNode(node, login, own, authenticator).catch(fail);
    const isRecorded = firstRecording !== undefined;
    const forwards = new ForwardAuthorizer({
      gate: createPolicyGate(policy, issued),
      audit,
      isAuditRequired: false,
      user,
      source,
      target,
      login,
      isRecorded,
      allowsAllForwards: !isRecorded,
      isDelegated: request.delegation !== undefined,
      databases: issued.hostDatabases ?? [],
      hostPorts: issued.hostPorts ?? [],
      aliases: request.aliases.map(aliasToWire),
      mfaAtMs: requester.mfaAtMs,
      lastMfaAt: () => Promise.resolve(requester.mfaAtMs),
    });
    let unusedId = firstRecording;
    const record: AgentLogin['record'] = async ({ columns, rows }) => {
      const startedAtMs = Date.now();
      const id = unusedId ?? createRecordingId(startedAtMs);
      const header = { id, user, login: formatRecordedLogin(issued, login), address, startedAtMs };
      unusedId = undefined;
      const recording = this.recordings.start(header, proxy);
      recording.resize(columns, rows);
      const failure = await recording.drained();
      if (failure !== undefined) throw failure;
      const details = { recording: header.id, account: login };
      audit.record({ kind: 'recording.started', actor: `user/${user}`, subject: address, outcome: 'done', details });
      return recording;
    };
    const end = (): void => logOutOfNode(connection);
    return { ...connection, user, forwards, isRecorded, record, denial: () => undefined, end };
  }
}
