import type { Duplex } from 'node:stream';
import { setTimeout as delay, setImmediate as turnOver } from 'node:timers/promises';
import { errorMessage, formatTarget, formatPort, escapeUnprintable } from '@xylem/base';
import type { Target } from '@xylem/base';
import {
  Connection,
  createDuplexPair,
  DatagramEndpoint,
  PreambleEndpoint,
  outcomeFromWire,
  reasonFromWire,
  recoverDial,
  SocketEndpoint,
  ResumableClientEndpoint,
  ResumeScheduler,
} from '@xylem/connection';
import type { DialOutcome, EarlyDataSource, ResumeResult, Endpoint } from '@xylem/connection';
import { checkDescriptorReserve } from '@xylem/net';
import { parseIdentity, readUriSansFromPem, verifyHostKey, isLogin } from '@xylem/pki';
import type { FileTlsSource } from '@xylem/pki';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '@xylem/platform';
import type { carry } from '@xylem/wire';
import { fetchNames, openIdentity } from '../cluster/root-proxy-client.ts';
import type { ClientConfig } from '../profiles/config.ts';
import { CommandError, OverloadError, STATUS, exitStatusForDial } from '../terminal/exit.ts';
import { warnBeforeLoginExpiry } from '../access/login-expiry.ts';
import { isInOfferedNetwork, readCachedNames, formatNodeSuggestion } from '../cluster/name-cache.ts';
import { nameProfileInRemedies } from '../profiles/profiles.ts';
import { DialFactorPrompt } from '../access/second-factor.ts';
import { confirmDatabase, parseDatabaseProtocol } from '../cluster/known-databases.ts';
import { fetchNodes } from '../cluster/requestable-nodes.ts';
import {
  ApprovalDeniedError,
  MAY_BE_MISTYPED,
  MfaDeniedError,
  OUTCOME_TEXT,
  RouteLostError,
  UnknownOutcomeError,
  resetToError,
} from './dial-errors.ts';
import { isDeniedFor } from './dial-exchange.ts';
import type { Exchange } from './dial-exchange.ts';
import { createPinger } from './route-probe.ts';
import type { RouteProbe, RouteSample } from './route-probe.ts';
import type { SharedLanes } from './shared-lanes.ts';
import { SiteGuard } from './site-guard.ts';
import { sendAccess } from '../access/access-requests.ts';
import { TemporaryAccessWatch } from '../access/temporary-access.ts';
import { traceDial } from './tracing.ts';
import { nextSignal } from '../terminal/signals.ts';
import { ClientLanes } from './client-lanes.ts';
import { DialRequests } from './dial-requests.ts';
import { refuseClient } from './dial-hooks.ts';
import type { DialHooks, FailedDial } from './dial-hooks.ts';
import { OutageNotices } from './outage-notices.ts';

export type { Leg, RouteSample } from './route-probe.ts';

/** Delay before retrying a dial whose route was lost. */
const LOST_PAUSE_MS = 100;
/** How long open connections may continue after SIGTERM. Docker kills a container after 10 s. */
const DRAIN_MS = 5_000;

/** An agent's signed statement of a host key, and the nonce of the dial for which it was made. */
export interface HostKeyAttestation {
  readonly message: Buffer;
  readonly nonce: Buffer;
}

export type HostKeyListener = (key: Buffer, attestation: HostKeyAttestation) => void;

export interface DialOptions {
  /** Receives the SSH server's host key before any data from the server. */
  readonly onHostKey?: HostKeyListener | undefined;
  /** The SSH login that will be attempted, so that the agent can report a missing account. */
  readonly sshLogin?: carry.SshLogin | undefined;
  /** The first bytes of the socket that will be passed to `carry`. Sending them with the dial saves a round trip. */
  readonly earlyData?: EarlyDataSource | undefined;
  /** Makes the dial a probe, and collects its measurements. */
  readonly probe?: RouteProbe | undefined;
}

export interface DiallerOptions {
  /** Whether the command opens only one connection. */
  readonly dialsOnce?: boolean;
  /** Whether the user waits at this terminal, and can be asked for a second factor there. Defaults to `dialsOnce`. */
  readonly isWatched?: boolean;
  /**
   * Replaces the prompt for a second factor. A caller that sets this option without `dialsOnce` must also warn the user
   * before the login expires.
   */
  readonly factorPrompt?: Pick<DialFactorPrompt, 'renew'>;
  readonly hooks?: readonly DialHooks[];
  /** Receives warnings about changed keys, which must reach the user even if other notes are discarded. */
  readonly alert?: (text: string) => void;
  /** Lanes that outlive this Dialler. By default it opens its own. */
  readonly shared?: SharedLanes;
}

/**
 * Opens connections to nodes on behalf of the user. A dial reuses an idle lane, or opens one to the first reachable
 * root proxy. If that root proxy fails, the connection resumes through another. After a new login, new dials present
 * the new certificate and existing connections stay open.
 */
export class Dialler {
  readonly #config: ClientConfig;
  readonly #note: (text: string) => void;
  readonly #tls: FileTlsSource;
  readonly #lanes: ClientLanes;
  readonly #ownsLanes: boolean;
  readonly #requests: DialRequests;
  /** Prints nothing if `dialsOnce` is set, because such a command may share its terminal with a full-screen program. */
  readonly #outages = new OutageNotices((text) => this.#dialsOnce || this.#note(text));
  readonly #dialsOnce: boolean;
  readonly #hooks: readonly DialHooks[];
  readonly #resumes = new ResumeScheduler(SYSTEM_CLOCK, SYSTEM_RANDOM);
  readonly #carried = new Set<Connection>();
  readonly #stopWarning: (() => void) | undefined;
  readonly #factorPrompt: Pick<DialFactorPrompt, 'renew'>;
  readonly #temporaryAccess: TemporaryAccessWatch;
  /** Maps each endpoint returned by `dial` to its target and grant. */
  readonly #dialled = new WeakMap<Endpoint, { readonly target: Target; readonly grant: carry.Grant | undefined }>();

  /**
   * Throws a CommandError if the user is not logged in or the login has expired.
   *
   * @param note Receives warnings before the login or temporary access expires, and warnings about tracing.
   */
  constructor(
    config: ClientConfig,
    note: (text: string) => void,
    { dialsOnce = false, isWatched = dialsOnce, factorPrompt, hooks = [], alert = note, shared }: DiallerOptions = {},
  ) {
    this.#config = config;
    this.#dialsOnce = dialsOnce;
    this.#hooks = hooks;
    this.#note = note;
    this.#tls = shared?.tls ?? openIdentity(config);
    this.#factorPrompt = factorPrompt ?? new DialFactorPrompt(config, note, isWatched);
    const listRequests = async () => (await sendAccess(config, { action: 'list' })).requests;
    this.#temporaryAccess = new TemporaryAccessWatch(listRequests, note, (leaf) => fetchNodes(config, leaf));
    this.#lanes = shared?.lanes ?? new ClientLanes(config, this.#tls);
    this.#ownsLanes = shared === undefined;
    this.#requests = new DialRequests({
      config,
      tls: this.#tls,
      lanes: this.#lanes,
      sites: new SiteGuard(config.identityDir, alert),
      reusesLanes: !dialsOnce || shared !== undefined,
    });
    const delegatedBy = this.#identity.kind === 'delegate' ? this.user : undefined;
    this.#stopWarning =
      dialsOnce || factorPrompt === undefined
        ? warnBeforeLoginExpiry(this.#tls, (text) => note(nameProfileInRemedies(text, config.identityDir)), delegatedBy)
        : undefined;
  }

  get connectionCount(): number {
    return this.#carried.size;
  }

  /** The name of the logged-in user, or an empty string for another kind of identity. */
  get user(): string {
    const identity = this.#identity;
    return isLogin(identity) ? identity.user : '';
  }

  get #identity(): ReturnType<typeof parseIdentity> {
    const uris = readUriSansFromPem(this.#tls.current().cert);
    return 'kind' in uris ? uris : parseIdentity(uris, this.#config.domain);
  }

  /** Reloads the credentials immediately, instead of waiting a few seconds for the change to be detected. */
  reloadLogin(): void {
    this.#tls.reload();
  }

  /**
   * Resolves with the remote endpoint once the node accepts, or rejects with a CommandError. A dial whose route is lost
   * is retried, unless the node may have received its early data.
   */
  dial(target: Target, options: DialOptions = {}): Promise<Endpoint> {
    return traceDial(target, this.#note, (traceparent) => this.#dialWithRetry(target, traceparent, options));
  }

  async #dialWithRetry(target: Target, traceparent: string, options: DialOptions): Promise<Endpoint> {
    const shortage = checkDescriptorReserve('dial');
    if (shortage !== undefined) throw new OverloadError(`this command ${shortage}`);
    let retryDeadline = 0;
    let hasPrompted = false;
    for (;;) {
      try {
        return await this.#dialOnce(target, traceparent, options);
      } catch (error) {
        if (error instanceof MfaDeniedError && !hasPrompted) {
          hasPrompted = true;
          const isRenewed = await this.#factorPrompt.renew(target, error.proof);
          // The user may have presented the second factor by logging in again.
          this.reloadLogin();
          if (isRenewed) continue;
        }
        // Detecting an unresponsive root proxy can take longer than the dial timeout, so the retry period starts now.
        if (error instanceof RouteLostError) retryDeadline ||= performance.now() + this.#config.timeoutMs;
        // After a route is lost, an unreachable agent or root proxy may recover shortly.
        const mayPass = error instanceof CommandError && error.status === STATUS.unavailable;
        if (!mayPass || error instanceof UnknownOutcomeError || performance.now() > retryDeadline) throw error;
        await delay(LOST_PAUSE_MS);
      }
    }
  }

  async #dialOnce(
    target: Target,
    traceparent: string,
    { onHostKey, sshLogin, earlyData, probe }: DialOptions,
  ): Promise<Endpoint> {
    const { timeoutMs } = this.#config;
    const wantsHostKey = onHostKey !== undefined || probe?.isSsh === true;
    const dial = { target, traceparent, timeoutMs, wantsHostKey, sshLogin };
    const exchange = await this.#requests.exchange({ ...dial, earlyData, probe });
    const { lane, userRequest, answer, sealedTo, earlyDataToken } = exchange;
    if (answer === undefined && earlyDataToken !== undefined) return this.#recover(target, exchange, earlyDataToken);
    if (answer?.$case === 'reset')
      throw resetToError(reasonFromWire(answer.value.reason), answer.value.detail, answer.value.revocationCode);
    const response = answer?.$case === 'outcome' ? answer.value : undefined;
    const outcome: DialOutcome =
      (response && outcomeFromWire(response.code)) ?? (lane.isOpen ? 'timed-out' : 'tunnel-lost');
    if (outcome === 'connected') {
      this.#lanes.freeAfterwards(lane);
      this.#lanes.paths.review(target);
      const agent = sealedTo ?? response?.via.at(-1) ?? '';
      const side = new ResumableClientEndpoint(
        lane,
        this.#outages.watch(
          formatTarget(target),
          this.#requests.resumePath(target, userRequest, agent, sealedTo !== undefined),
        ),
        this.#resumes,
      );
      const node = onHostKey === undefined ? side : this.#withHostKeyCheck(side, target, userRequest, onHostKey);
      this.#dialled.set(node, { target, grant: response?.grant });
      const protocol = parseDatabaseProtocol(response?.grant?.databaseProtocol);
      if (sealedTo !== undefined) confirmDatabase(this.#config.identityDir, target, protocol);
      this.#temporaryAccess.watch(target, response?.grant, onHostKey !== undefined);
      return node;
    }
    this.#lanes.releaseRefused(exchange);
    if (probe?.isSsh === false && isDeniedFor(answer, 'recording-required')) {
      probe.isSsh = true;
      return this.#dialOnce(target, traceparent, { probe });
    }
    const detail = response === undefined || response.detail === '' ? '' : `: ${escapeUnprintable(response.detail)}`;
    if (onHostKey !== undefined && isDeniedFor(answer, 'approval-required'))
      for (const hook of this.#hooks) hook.onAccessEnded?.(this.#config.identityDir, target);
    if (isDeniedFor(answer, 'mfa-required')) throw new MfaDeniedError(detail.slice(2), userRequest.mfaProof);
    const hint = MAY_BE_MISTYPED.has(outcome) ? await this.#hint(target, outcome, onHostKey !== undefined) : '';
    const message = `${formatTarget(target)} ${OUTCOME_TEXT[outcome]}${detail}${hint}`;
    if (isDeniedFor(answer, 'approval-required')) {
      // Refresh the node list, so that a database client can be told in its own protocol why the dial was denied. For a
      // node that needs an access request, only that list shows whether the node is a database.
      if (!this.#dialsOnce) await fetchNodes(this.#config, target.leaf).catch(() => undefined);
      throw new ApprovalDeniedError(STATUS.denied, message);
    }
    if (outcome === 'overloaded') throw new OverloadError(message);
    throw new (outcome === 'tunnel-lost' ? RouteLostError : CommandError)(exitStatusForDial(outcome), message);
  }

  /**
   * Recovers a dial that sent early data but got no response. Rejects with a RouteLostError if the dial is safe to
   * retry.
   */
  async #recover(target: Target, { lane, userRequest, sealedTo = '' }: Exchange, token: string): Promise<Endpoint> {
    lane.close();
    const path = this.#requests.resumePath(target, userRequest, sealedTo, true);
    const resume = (attempt: number): Promise<ResumeResult> => path.resume({ attempt, receivedBytes: 0 });
    const recovery = await recoverDial(token, resume, this.#config.timeoutMs);
    if (recovery.kind === 'undelivered')
      throw new RouteLostError(STATUS.unavailable, `${formatTarget(target)} ${OUTCOME_TEXT['tunnel-lost']}`);
    if (recovery.kind === 'unknown')
      throw new UnknownOutcomeError(STATUS.unavailable, `${formatTarget(target)}: ${recovery.detail}`);
    const node = new ResumableClientEndpoint(
      recovery.lane,
      this.#outages.watch(formatTarget(target), path),
      this.#resumes,
      recovery,
    );
    this.#dialled.set(node, { target, grant: undefined });
    return node;
  }

  /**
   * Checks that a root proxy is reachable and that the node and port exist. Otherwise rejects with a CommandError that
   * suggests similar names or valid ports. The lane opened for this check is reused by the first dial.
   */
  async check(target: Target): Promise<void> {
    const name = nodeName(target);
    const opening = this.#lanes.take(target.leaf).then((lane) => this.#lanes.put(lane));
    const [, names] = await Promise.all([opening, fetchNames(this.#config)]);
    const { nodes, ports } = names;
    const offered = ports.get(name);
    if (offered === undefined && isInOfferedNetwork(names, target)) return;
    if (offered !== undefined && (target.port === 0 || offered.includes(target.port))) return;
    const problem =
      offered === undefined
        ? `${name} is unknown, offline or not accessible to you${formatNodeSuggestion(name, nodes)}`
        : `${name} offers port ${offered.map(formatPort).join(', ')}, not ${formatPort(target.port)}, to you; if a rule closes that port, xylem connect names the rule; otherwise run xylem nodes add on the agent's machine`;
    throw new CommandError(STATUS.noHost, problem);
  }

  async #hint(target: Target, outcome: DialOutcome, isSsh: boolean): Promise<string> {
    const { nodes, ports } = await fetchNames(this.#config).catch(() => readCachedNames(this.#config.identityDir));
    const name = nodeName(target);
    const [port, ...more] = ports.get(name) ?? [];
    if (port === undefined || port === target.port || more.includes(target.port))
      return formatNodeSuggestion(name, nodes);
    if (isSsh && more.length === 0) return `; try: xylem ssh -p ${port} ${name}`;
    // A `no-such-node` error from the root proxy already lists the ports.
    return outcome === 'no-such-node' ? '' : `; ${name} offers port ${[port, ...more].map(formatPort).join(', ')}`;
  }

  /** Forwards bytes or datagrams between a local socket and the endpoint that `dial` returned. */
  carry(node: Endpoint, socket: Duplex | DatagramEndpoint): Connection {
    const connection = new Connection(this.#toLocalEndpoint(socket, node), node);
    this.#carried.add(connection);
    void connection.closed.then(async ({ reason, lostSide, detail }) => {
      this.#carried.delete(connection);
      const target = this.#dialled.get(node)?.target;
      // With `dialsOnce`, the command reports the cause itself when it exits.
      if (this.#dialsOnce || target === undefined || reason !== 'denied' || lostSide !== 'node') return;
      const cause = `${escapeUnprintable(detail)}${await this.explainDenial(target)}`;
      this.#note(`xylem: a connection to ${formatTarget(target)} was reset: ${cause}\n`);
    });
    return connection;
  }

  #toLocalEndpoint(socket: Duplex | DatagramEndpoint, node: Endpoint): Endpoint {
    if (socket instanceof DatagramEndpoint) return socket;
    for (const { wrapClient } of this.#hooks) {
      const wrapped = wrapClient?.(socket, this.#dialled.get(node)?.grant);
      if (wrapped !== undefined) return wrapped;
    }
    return new SocketEndpoint(socket);
  }

  /**
   * Uses a local program's own protocol to tell the program why its dial failed, or leaves the socket alone and returns
   * false.
   */
  refuse(failed: FailedDial): boolean {
    return refuseClient(this.#hooks, this.#config.identityDir, failed);
  }

  /** Returns a clause that says who revoked the access to the target, or an empty string. */
  explainDenial(target: Target): Promise<string> {
    return this.#temporaryAccess.explainClose(target);
  }

  /** Connects to a node and returns the connection as an in-process stream. */
  async open(target: Target): Promise<Duplex> {
    return this.toStream(await this.dial(target));
  }

  /** Returns a function that times each leg of the route to a node. */
  createPinger(target: Target): () => Promise<RouteSample> {
    const open = async (probe: RouteProbe): Promise<Duplex> => this.toStream(await this.dial(target, { probe }));
    return createPinger(open, target, this.#config.timeoutMs);
  }

  /** Wraps an endpoint from `dial` in an in-process stream. */
  toStream(node: Endpoint): Duplex {
    const [near, far] = createDuplexPair();
    near.once('close', () => far.destroy());
    far.once('close', () => near.destroy());
    this.carry(node, far);
    return near;
  }

  /**
   * Waits for a termination signal, then resets any open connections and tells the user. Without the reset, the agents
   * would wait two minutes for the client to resume.
   *
   * @param stopAccepting If set, it is called on SIGTERM, and open connections then get time to finish.
   */
  async interruption(stopAccepting?: () => Promise<void>): Promise<NodeJS.Signals> {
    const signal = await nextSignal();
    if (signal === 'SIGTERM' && stopAccepting !== undefined) await this.#drain(stopAccepting);
    if (this.#carried.size > 0) this.#note(`xylem: received ${signal}; reset ${this.#describeOpen()}\n`);
    this.resetConnections();
    await turnOver();
    return signal;
  }

  resetConnections(): void {
    for (const connection of this.#carried) connection.abort('cancelled', 'cancelled by the user');
    this.#resumes.close('cancelled', 'cancelled by the user');
  }

  /** Fails all lanes immediately, without waiting for missed heartbeats. Open connections resume on new lanes. */
  reconnect(cause: string): void {
    this.#lanes.failAll(cause);
  }

  /** Waits until all connections have closed, the drain period has passed, or another signal arrives. */
  async #drain(stopAccepting: () => Promise<void>): Promise<void> {
    const done = new AbortController();
    const finish = async (): Promise<void> => {
      await stopAccepting();
      if (this.#carried.size === 0) return;
      this.#note(`xylem: received SIGTERM; waiting up to ${DRAIN_MS / 1_000} s for ${this.#describeOpen()}\n`);
      await Promise.all([...this.#carried].map(({ closed }) => closed));
    };
    await Promise.race([finish(), nextSignal(done.signal), delay(DRAIN_MS)]);
    done.abort();
  }

  #describeOpen(): string {
    return this.#carried.size === 1 ? '1 open connection' : `${this.#carried.size} open connections`;
  }

  /** Stops opening lanes. Existing connections stay open but cannot be resumed. */
  close(): void {
    this.#resumes.close('cancelled', 'the command has exited');
    this.#stopWarning?.();
    this.#temporaryAccess.close();
    if (!this.#ownsLanes) return;
    this.#lanes.close();
    this.#tls.close();
  }

  #withHostKeyCheck(
    lane: Endpoint,
    target: Target,
    { signature }: carry.UserRequest,
    onHostKey: HostKeyListener,
  ): Endpoint {
    const attestedDial = { ...target, nonce: signature?.nonce ?? new Uint8Array() };
    return new PreambleEndpoint(lane, (message) => {
      const key = verifyHostKey(message, this.#tls.current().ca, this.#config.domain, attestedDial);
      if (typeof key === 'string') return key;
      try {
        onHostKey(key, { message: Buffer.from(message), nonce: Buffer.from(attestedDial.nonce) });
        return undefined;
      } catch (error) {
        // This callback runs in a socket's event handler, where an exception would crash the process.
        return `cannot save the host key: ${errorMessage(error)}`;
      }
    });
  }
}

function nodeName({ node, leaf }: Target): string {
  return `${node}.${leaf}`;
}
