/** One run of a share: its record at the registry, which lasts only while it is renewed, and its agent. */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { escapeUnprintable } from '@xylem/base';
import { GrpcChannel, StatusError } from '@xylem/grpc';
import { ShareAgent } from '@xylem/leaf-agent/share';
import type { ShareAgentState } from '@xylem/leaf-agent/share';
import { ConnectError, TransportSelector, withDeadline } from '@xylem/net';
import { createCsr, generatePrivateKey, memoryTlsSource, readIdentityMetadata } from '@xylem/pki';
import type { FileTlsSource } from '@xylem/pki';
import { onClockJump } from '@xylem/platform';
import type { tunnel } from '@xylem/wire';
import { UserService } from '@xylem/wire/admin';
import type { user } from '@xylem/wire/admin';
import { toAdminError } from '@xylem/client/admin/admin-client';
import { assertLoggedIn, openIdentity, proxyTo, rootProxies } from '@xylem/client/cluster/root-proxy-client';
import { isUnimplemented } from '@xylem/client/cluster/status-error';
import type { ClientConfig, loadTransportSettings } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';

export interface ShareSessionOptions {
  readonly config: ClientConfig;
  readonly transport: ReturnType<typeof loadTransportSettings>;
  readonly wanted: Omit<user.StartShareRequest, 'request' | 'runId' | 'isRepeat'>;
  readonly note: (text: string) => void;
  readonly onRequests: (log: tunnel.RequestLog) => void;
}

type StartedShare = user.StartShareResponse & { readonly share: user.Share };

/** How long the address is held back for further root proxies, once the first one serves the share. */
const OTHER_PROXIES_MS = 1_000;
const MIN_RENEWAL_GAP_MS = 500;
const RETRY_MS = 3_000;
/** If no registry answers in this time, the command exits anyway. The record then expires by itself. */
const END_TIMEOUT_MS = 2_000;
const NEEDS_BUILT_IN_CA =
  'shares need the built-in CA, and your certificate is not from xylem login; with an external CA, ask an administrator to add an app instead';
const TRANSIENT_STATUSES: readonly number[] = [STATUS.unavailable, STATUS.temporary, STATUS.internal];
const STATUS_OF_REFUSAL = new Map<string | undefined, CommandError['status']>([
  ['share-not-allowed', STATUS.denied],
  ['share-ended', STATUS.failed],
  ['share-limit', STATUS.failed],
  ['share-name-taken', STATUS.failed],
]);

/** Whether a failed renewal may succeed later. During a rolling upgrade, it may reach a registry that knows no shares. */
export function isTransient(error: unknown): boolean {
  return error instanceof CommandError && (TRANSIENT_STATUSES.includes(error.status) || isUnimplemented(error.cause));
}

export class ShareSession {
  readonly login: FileTlsSource;
  readonly #options: ShareSessionOptions;
  readonly #transport: TransportSelector;
  readonly #owner: string | undefined;
  readonly #runId = randomUUID();
  readonly #csr = createCsr(generatePrivateKey());
  #tls: ReturnType<typeof memoryTlsSource> | undefined;
  /** The login certificate under which the share's certificate was issued. Undefined if a new one is needed. */
  #certifiedBy: string | undefined;
  #firstCall: Promise<StartedShare> | undefined;
  #started: StartedShare | undefined;
  #agent: ShareAgent | undefined;
  #state: ShareAgentState = 'offline';
  #changed = Promise.withResolvers<void>();
  #isEnded = false;

  /** Throws a CommandError if there is no usable login. */
  constructor(options: ShareSessionOptions) {
    const { config, transport } = (this.#options = options);
    this.login = openIdentity(config);
    this.#owner = readIdentityMetadata(config.identityDir)?.identity;
    // An agent dials one address, so the selector supplies the profile's fallbacks.
    let failedDials = 0;
    const redirect: TransportSelector['redirect'] = () => {
      // A root proxy of 0.8 accepts the connection and then refuses the tunnel, so each retry starts at another address.
      if (this.#state === 'offline' && this.#agent?.lastProblem !== undefined) failedDials += 1;
      const known = rootProxies(config);
      const first = failedDials % known.length;
      const address = [...known.slice(first), ...known.slice(0, first)];
      return transport.redirect(address) ?? { address, onSettled: () => undefined };
    };
    this.#transport = new TransportSelector({ ...transport, redirect });
  }

  /** Resolves once the address works. Rejects with a CommandError. */
  async start(): Promise<StartedShare> {
    const started = await (this.#firstCall = this.#renew());
    if (this.#isEnded) return Promise.withResolvers<never>().promise;
    const agent = (this.#agent = this.#createAgent(started));
    agent.start();
    if (!(await this.#waitUntil(() => this.#state !== 'offline', this.#options.config.timeoutMs))) {
      // This rejects with the cause if the share has already ended, as when two runs of one name start together.
      if (!this.#isEnded) await this.#tryRenewal();
      const cause = escapeUnprintable(agent.lastProblem ?? 'timed out');
      const remedy = 'root proxies older than 0.9 serve no shares; otherwise try: xylem doctor';
      throw new CommandError(STATUS.unavailable, `no root proxy serves the share (${cause}); ${remedy}`);
    }
    await this.#waitUntil(() => this.#state === 'online', OTHER_PROXIES_MS);
    return started;
  }

  /**
   * Renews the record, which also creates it again after sleep, and rejects with the cause once the share has ended. A
   * lost tunnel triggers a renewal, because that is how the command learns why the tunnel was closed.
   */
  async keepAlive(): Promise<never> {
    const { note } = this.#options;
    this.login.onChange(() => this.#changed.resolve());
    onClockJump(() => this.#changed.resolve());
    let [hasFailed, wasOffline] = [false, false];
    for (;;) {
      const intervalMs = hasFailed || this.#state === 'offline' ? RETRY_MS : (this.#started?.leaseMs ?? 0) / 3;
      await this.#nextChange(Math.max(0, Math.min(intervalMs, this.login.notAfterMs() - Date.now())));
      hasFailed = this.#isEnded || !(await this.#tryRenewal());
      const isOffline = this.#state === 'offline';
      if (this.#isEnded) return Promise.withResolvers<never>().promise;
      if (isOffline !== wasOffline)
        note(isOffline ? 'xylem: the share is offline; reconnecting\n' : 'xylem: the share is online again\n');
      wasOffline = isOffline;
      await delay(MIN_RENEWAL_GAP_MS);
    }
  }

  /** Closes the share's connections and removes its record. Never rejects. */
  async end(): Promise<void> {
    this.#isEnded = true;
    void this.#agent?.stop();
    const remove = async (): Promise<void> => {
      const host = (await this.#firstCall)?.share.host;
      if (host === undefined) return;
      await this.#call((channel) => channel.unary(UserService.endShare, { host, runId: this.#runId }, END_TIMEOUT_MS));
    };
    await withDeadline(Promise.allSettled([remove()]), END_TIMEOUT_MS);
    this.login.close();
  }

  async #tryRenewal(): Promise<boolean> {
    try {
      await this.#renew();
      return true;
    } catch (error) {
      // A new login may have replaced the one that was refused.
      if (isTransient(error) || this.login.reload()) return false;
      throw error;
    }
  }

  async #renew(): Promise<StartedShare> {
    const { config, wanted } = this.#options;
    // `login` keeps its last certificate even after a logout, which may not have reached a registry.
    if (readIdentityMetadata(config.identityDir)?.identity !== this.#owner)
      throw new CommandError(STATUS.denied, 'the share has ended, because you logged out');
    this.login.reload();
    assertLoggedIn(this.login, config.identityDir);
    const { cert: loginCertificate } = this.login.current();
    const request = loginCertificate === this.#certifiedBy ? '' : this.#csr.request;
    const message = { ...wanted, request, runId: this.#runId, isRepeat: this.#started !== undefined };
    const response = await this.#call((channel) => channel.unary(UserService.startShare, message, config.timeoutMs));
    const { share, certificate: cert, trust: ca } = response;
    if (share === undefined) throw new CommandError(STATUS.protocol, "the registry's response names no share");
    if (request !== '') {
      const material = { ca, cert, key: this.#csr.key.reveal() };
      this.#tls?.replace(material);
      this.#tls ??= memoryTlsSource(material);
      this.#certifiedBy = loginCertificate;
    } else if (ca !== this.#tls?.current().ca) this.#requestCertificate();
    return (this.#started = { ...response, share });
  }

  #requestCertificate(): void {
    this.#certifiedBy = undefined;
    this.#changed.resolve();
  }

  async #call<Response>(run: (channel: GrpcChannel) => Promise<Response>): Promise<Response> {
    const { domain, timeoutMs, root } = this.#options.config;
    const route = { address: root, proxy: proxyTo(root[0] ?? ''), transport: this.#transport, tls: this.login };
    const channel = new GrpcChannel({ ...route, serverName: `enrol.${domain}`, timeoutMs });
    try {
      await channel.connect();
      return await run(channel);
    } catch (error) {
      // Only a login stores an owner. With an external CA, root proxies have no enrolment port to pass the call to.
      if (this.#owner === undefined && error instanceof ConnectError && error.stage === 'tls')
        throw new CommandError(STATUS.unavailable, NEEDS_BUILT_IN_CA, { cause: error });
      throw toShareError(error);
    } finally {
      channel.close();
    }
  }

  #createAgent({ share, ...names }: StartedShare): ShareAgent {
    const { config, wanted, onRequests } = this.#options;
    const [[root = ''], tls] = [config.root, this.#tls];
    if (tls === undefined) throw new Error('assertion failed: the first call returns a certificate');
    // Each renewal returns the trusted CAs, so a root proxy's hint of a new generation can wait. A refusal cannot.
    const trustChanged = (generation: number): void => {
      if (generation === Infinity) this.#certifiedBy = undefined;
    };
    const agent: ShareAgent = new ShareAgent({
      names,
      host: share.host,
      port: wanted.port,
      onRequests,
      root,
      domain: config.domain,
      proxy: proxyTo(root),
      transport: this.#transport,
      directory: join(config.identityDir, 'share-agent'),
      tls: { ...tls, trustChanged },
      onChange: () => {
        if (agent.state !== this.#state) this.#changed.resolve();
        this.#state = agent.state;
      },
    });
    return agent;
  }

  /** Resolves after `timeoutMs`, or as soon as something has changed since the previous wait. */
  async #nextChange(timeoutMs: number): Promise<void> {
    await withDeadline(this.#changed.promise, timeoutMs);
    this.#changed = Promise.withResolvers<void>();
  }

  async #waitUntil(isMet: () => boolean, timeoutMs: number): Promise<boolean> {
    const deadline = performance.now() + timeoutMs;
    while (!isMet() && performance.now() < deadline) await this.#nextChange(deadline - performance.now());
    return isMet();
  }
}

/** Converts the error of a call. The registry words a share's own refusals in full, some with lines for the policy. */
export function toShareError(error: unknown): unknown {
  if (isUnimplemented(error))
    return new CommandError(STATUS.failed, 'shares need registries of 0.9; upgrade the server first', { cause: error });
  const status = error instanceof StatusError ? STATUS_OF_REFUSAL.get(error.reason) : undefined;
  if (!(error instanceof StatusError) || status === undefined)
    return toAdminError(error, { adminDir: undefined, isThroughRootProxy: true });
  return new CommandError(status, error.detail.replaceAll(/[^\n]+/g, escapeUnprintable));
}
