import { errorMessage, formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import {
  chargeMemoryDuring,
  checkMemoryBudget,
  Connection,
  InvalidSiteProofError,
  Lane,
  MEMORY_COST,
  parseResumeResponse,
  ResumableEndpoint,
  SessionDeclinedError,
  STANDBY_CONNECTION,
  WrongSealedPeerError,
} from '@xylem/connection';
import type { ResumePath, ResumeRequest, ResumeResult } from '@xylem/connection';
import type { FileTlsSource, TlsMaterial } from '@xylem/pki';
import { createSignedDialRequest, unsignedDial } from '@xylem/pki/statements';
import { readLoginSignature, readMfaProof } from '@xylem/api';
import type { SignedDialFields } from '@xylem/pki/statements';
import type { carry } from '@xylem/wire';
import { assertLoggedIn } from '../cluster/root-proxy-client.ts';
import type { ClientConfig } from '../profiles/config.ts';
import { CommandError, OverloadError, STATUS } from '../terminal/exit.ts';
import { RouteLostError, resetToError } from './dial-errors.ts';
import { RESUME_MS, isConnected, isDeniedFor, isRouteAtFault, sendOpen } from './dial-exchange.ts';
import type { DialAttempt, Exchange } from './dial-exchange.ts';
import type { SiteGuard } from './site-guard.ts';
import { SealedLaneLostError } from './sealed-lanes.ts';
import type { ClientLanes } from './client-lanes.ts';

interface DialRequestsDeps {
  readonly config: ClientConfig;
  readonly tls: FileTlsSource;
  readonly lanes: ClientLanes;
  readonly sites: SiteGuard;
  /** Whether a sealed lane may serve more than one connection. */
  readonly reusesLanes: boolean;
}

/**
 * Sends the requests that open and resume connections. A request is either signed and sent to a root proxy, or sent to
 * the agent on a sealed lane.
 */
export class DialRequests {
  readonly #config: ClientConfig;
  readonly #tls: FileTlsSource;
  readonly #lanes: ClientLanes;
  readonly #sites: SiteGuard;
  readonly #reusesLanes: boolean;
  /** The latest early data token that the agent has sent for each sealed lane. */
  readonly #earlyDataTokens = new WeakMap<Lane, string | undefined>();
  /** The sealed lanes whose proofs have been compared with the noted keys. */
  readonly #observed = new WeakSet<Lane>();
  #signed: { readonly login: TlsMaterial; readonly signature: string | undefined } | undefined;

  constructor({ config, tls, lanes, sites, reusesLanes }: DialRequestsDeps) {
    this.#config = config;
    this.#tls = tls;
    this.#lanes = lanes;
    this.#sites = sites;
    this.#reusesLanes = reusesLanes;
    this.#readSignature();
  }

  /**
   * Requests a new connection. SSH traffic is already encrypted end to end, so an SSH connection uses a sealed lane
   * only if the policy requires one, the login is signed for locked nodes, or the site is pinned.
   */
  async exchange(dial: DialAttempt): Promise<Exchange> {
    const shortage = checkMemoryBudget();
    if (shortage !== undefined) throw new OverloadError(`this command ${shortage}`);
    return chargeMemoryDuring(MEMORY_COST.dial, this.#exchange(dial));
  }

  async #exchange(dial: DialAttempt): Promise<Exchange> {
    assertLoggedIn(this.#tls, this.#config.identityDir);
    const { leaf } = dial.target;
    if (dial.probe !== undefined) {
      // The root proxies measure their legs when they grant a sealed lane, so every probe asks for a new one.
      const opened = await this.#openSealed(dial);
      return opened instanceof Lane ? this.#sendSealed(opened, dial) : opened;
    }
    if (dial.wantsHostKey === true && this.#readSignature() === undefined && !this.#sites.requiresProof(leaf)) {
      const plain = await this.#request(dial);
      if (!isDeniedFor(plain.answer, 'seal-required')) return plain;
      this.#lanes.put(plain.lane);
    }
    // An idle lane may be older than the site's key, so only a new lane may raise an alarm.
    const takeIdle = (): Lane | undefined =>
      this.#lanes.sealed.take(dial.target, (proof) => this.#sites.isExpected(leaf, proof));
    let warm = takeIdle();
    // A sealed lane may have become idle while this dial waited for its turn.
    const setUp = async (): Promise<Lane | Exchange> => (warm = takeIdle()) ?? this.#openSealed(dial);
    const isNewLane = (result: Lane | Exchange): boolean => result instanceof Lane && result !== warm;
    const opened = warm ?? (await this.#lanes.paceSealed(dial.target, setUp, isNewLane));
    return opened instanceof Lane ? this.#sendSealed(opened, dial) : opened;
  }

  async #resumeSealed(dial: DialAttempt, agent: string): Promise<Exchange> {
    // This signed request only selects the agent. It omits the connection ID, so that a root proxy cannot use the
    // request to hijack the connection.
    const route = { connection: Buffer.alloc(16), agent, attempt: 0, receivedBytes: 0n };
    const setUp = (): Promise<Lane | Exchange> => this.#openSealed(dial, route);
    const exchange = await this.#lanes.paceSealed(dial.target, setUp, (result) => result instanceof Lane);
    return exchange instanceof Lane ? this.#sendSealed(exchange, dial) : exchange;
  }

  /**
   * Opens a new sealed lane, or returns the root proxy's refusal. Rejects with a CommandError if the root proxy offers an
   * unsealed connection instead.
   */
  async #openSealed(dial: DialAttempt, resume?: carry.Resume, isRetry = false): Promise<Lane | Exchange> {
    const startedAt = performance.now();
    const grant = await this.#request({ ...dial, resume, seal: { reusable: this.#reusesLanes } });
    if (grant.answer?.$case !== 'outcome' || !isConnected(grant)) return grant;
    const entry = this.#lanes.entryOf(grant.lane);
    const granted = grant.answer.value;
    if (granted.sealed !== true) {
      grant.lane.reset('cancelled', 'the client refused a connection without end-to-end encryption');
      const name = formatTarget(dial.target);
      throw new CommandError(
        STATUS.denied,
        `root proxy ${entry} offers no end-to-end encryption for the connection to ${name}, so no data was sent; upgrade the agent of site ${dial.target.leaf}, or if it is up to date, report the root proxy to your administrator`,
      );
    }
    dial.probe?.granted(granted);
    const opening = this.#lanes.sealed.open(grant.lane, entry, dial.target, granted, performance.now() - startedAt);
    const lane = await opening.catch((error: unknown) => {
      // An agent's renewal causes both. The route is sound, so the retry must not depend on the time left for lost routes.
      const isRenewed = error instanceof InvalidSiteProofError || error instanceof SessionDeclinedError;
      if (isRenewed && !isRetry) return undefined;
      if (error instanceof SealedLaneLostError) throw resetToError(error.reason, error.message);
      if (error instanceof WrongSealedPeerError)
        throw new CommandError(
          STATUS.failed,
          `${error.message}; no data was sent; report root proxy ${entry} to your administrator`,
        );
      throw new RouteLostError(
        STATUS.unavailable,
        `cannot open an end-to-end encrypted connection: ${errorMessage(error)}`,
      );
    });
    if (lane === undefined) return this.#openSealed(dial, resume, true);
    this.#earlyDataTokens.set(lane, granted.earlyDataToken);
    return lane;
  }

  /** Sends a signed dial to a root proxy. */
  async #request(dial: DialAttempt): Promise<Exchange> {
    const { target, resume } = dial;
    const lane = await this.#lanes.take(target.leaf, resume !== undefined);
    if (dial.probe !== undefined) await dial.probe.measureEntry(lane, this.#lanes.entryOf(lane));
    const credentials = this.#sign(lane, target, resume);
    if (dial.seal !== undefined) this.#lanes.preconnector.start();
    const exchange = await this.#lanes.reuse.run(lane, () => sendOpen(lane, dial, credentials));
    // Forget the preferred root proxy. The configured address may lead to a healthier one.
    if (isRouteAtFault(exchange)) this.#lanes.paths.forget(this.#lanes.paths.find(target.leaf));
    return exchange;
  }

  /** Sends a dial to the agent. The lane's TLS session identifies the user, so the dial needs only a nonce. */
  async #sendSealed(lane: Lane, dial: DialAttempt): Promise<Exchange> {
    const proof = this.#lanes.sealed.proofOf(lane);
    try {
      if (!this.#observed.has(lane)) this.#sites.observe(dial.target.leaf, proof);
      this.#observed.add(lane);
      this.#sites.check(dial.target.leaf, proof);
      if (dial.probe !== undefined) await dial.probe.measureAgent(lane);
    } catch (error) {
      lane.close();
      throw error;
    }
    const credentials = {
      signature: unsignedDial('', dial.target.port),
      mfaProof: readMfaProof(this.#config.identityDir),
      loginSignature: this.#readSignature(),
    };
    const sealedTo = this.#lanes.sealed.agentOf(lane) ?? '';
    const send = (): Promise<Exchange> => sendOpen(lane, dial, credentials, this.#earlyDataTokens.get(lane));
    const exchange = await this.#lanes.reuse.run(lane, send, this.#lanes.sealed.controlLaneOf(lane));
    dial.probe?.answered(exchange.answer);
    if (exchange.answer?.$case === 'outcome' && dial.resume === undefined)
      this.#earlyDataTokens.set(lane, exchange.answer.value.earlyDataToken);
    return { ...exchange, sealedTo };
  }

  /**
   * Returns the login's SSH signature for locked nodes. The signature file is read only once per login, because a new
   * login overwrites the file before this process has loaded the new key.
   */
  #readSignature(): string | undefined {
    const login = this.#tls.current();
    if (this.#signed?.login !== login)
      this.#signed = { login, signature: readLoginSignature(this.#config.identityDir) };
    return this.#signed.signature;
  }

  /** Returns the functions that ask the agent, through any root proxy, to resume a connection that lost its lane. */
  resumePath(target: Target, { signature }: carry.UserRequest, agent: string, isSealed: boolean): ResumePath {
    const ask = async (connection: Buffer, { attempt, receivedBytes }: ResumeRequest): Promise<ResumeResult> => {
      let isLoggedIn = false;
      try {
        assertLoggedIn(this.#tls, this.#config.identityDir);
        isLoggedIn = true;
        // The user may have pinned the site since the connection was opened.
        if (!isSealed) this.#sites.check(target.leaf, undefined);
        const resume = { connection, agent, attempt, receivedBytes: BigInt(receivedBytes) };
        const dial = { target, traceparent: '', timeoutMs: RESUME_MS, resume };
        const { lane, answer } = await (isSealed ? this.#resumeSealed(dial, agent) : this.#request(dial));
        const resumed = parseResumeResponse(lane, answer);
        if (resumed.kind === 'connected') this.#lanes.freeAfterwards(lane);
        else lane.close();
        return resumed;
      } catch (error) {
        const detail = errorMessage(error);
        const isOver = error instanceof CommandError && error.status === STATUS.denied;
        return isOver
          ? { kind: 'over', reason: 'denied', detail, needsLogin: !isLoggedIn }
          : { kind: 'retryable', detail };
      }
    };
    const connection = signature?.nonce ?? Buffer.alloc(0);
    return {
      connection,
      route: `${target.leaf}/${agent}`,
      group: `${formatTarget(target)} ${isSealed}`,
      resume: (request) => ask(connection, request),
      openStandby: async (channel) => {
        const opened = await ask(STANDBY_CONNECTION, { attempt: 1, receivedBytes: 0 });
        if (opened.kind !== 'connected') return opened;
        new Connection(channel, new ResumableEndpoint(opened.lane));
        return undefined;
      },
    };
  }

  /** Signs a dial request for the root proxy at the other end of `lane`. */
  #sign(lane: Lane, target: Target, resumes?: SignedDialFields['resumes']): carry.UserRequest {
    const entry = this.#lanes.entryOf(lane);
    const asked = createSignedDialRequest(this.#tls.current(), this.#config.domain, entry, { ...target, resumes });
    if (typeof asked !== 'string') return { ...asked, mfaProof: readMfaProof(this.#config.identityDir) };
    this.#lanes.put(lane);
    throw new CommandError(STATUS.denied, `${asked}; log in: xylem login`);
  }
}
