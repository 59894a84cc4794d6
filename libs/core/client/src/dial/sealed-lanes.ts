import type { Target } from '@xylem/base';
import {
  ControlLane,
  IdleLanePool,
  TICKET_TTL_MS,
  checkMemoryBudget,
  isTicket,
  openSealedLane,
} from '@xylem/connection';
import type { Lane, ResetReason } from '@xylem/connection';
import type { TlsDialOptions } from '@xylem/net';
import type { TlsMaterial, TlsSource } from '@xylem/pki';
import type { SshSignature } from '@xylem/pki/signers';
import { VerifiedCertificateCache } from '@xylem/pki/statements';
import type { carry } from '@xylem/wire';
import type { Regions } from './regions.ts';

/** The root proxy refused or lost a sealed lane before it was established. */
export class SealedLaneLostError extends Error {
  readonly reason: ResetReason;

  constructor(reason: ResetReason, detail: string) {
    super(detail);
    this.reason = reason;
  }
}

export interface ClientSealedLanesOptions {
  readonly domain: string;
  readonly tls: TlsSource;
  readonly regions: Regions;
  /** Returns a key that identifies the target and the path to it. A lane is reused only for dials with the same key. */
  readonly poolKey: (target: Target) => string;
  /** Returns the options for connecting to the root cluster, starting with the address of a control lane. */
  readonly dialOptions: (controlLane: Lane, grantMs: number) => TlsDialOptions;
  /** Returns a control lane to the pool of ordinary lanes once it is no longer needed. */
  readonly release: (lane: Lane) => void;
}

interface OpenLane {
  readonly key: string;
  readonly agent: string;
  readonly proof: SshSignature | undefined;
  readonly login: TlsMaterial;
  readonly controlLane: Lane;
  /** Includes the agent's half of the lane. */
  readonly handshakeMs: number;
}

/**
 * This limit is higher than for ordinary lanes, because a bandwidth limit can delay the agent's heartbeats behind
 * queued data.
 */
const MAX_MISSED_HEARTBEATS = 10;
const MAX_CACHED_AGENTS = 256;

/**
 * The client's pool of sealed lanes. Each lane is bound to one target and one login, and is reused until its idle
 * timeout expires.
 */
export class ClientSealedLanes {
  readonly #options: ClientSealedLanesOptions;
  readonly #certificates: VerifiedCertificateCache;
  readonly #open = new Map<Lane, OpenLane>();
  readonly #idle = new Map<string, IdleLanePool>();
  #isClosed = false;

  constructor(options: ClientSealedLanesOptions) {
    this.#options = options;
    this.#certificates = new VerifiedCertificateCache({ domain: options.domain, eku: 'client' }, MAX_CACHED_AGENTS);
  }

  get lanes(): Iterable<Lane> {
    return this.#open.keys();
  }

  controlLaneOf(lane: Lane): Lane | undefined {
    return this.#open.get(lane)?.controlLane;
  }

  /** Returns the verified name of the agent at the other end of a sealed lane, or undefined for any other lane. */
  agentOf(lane: Lane): string | undefined {
    return this.#open.get(lane)?.agent;
  }

  /** Returns the site's proof on a sealed lane, if the agent gave one. */
  proofOf(lane: Lane): SshSignature | undefined {
    return this.#open.get(lane)?.proof;
  }

  /**
   * Returns an idle lane to the target that was opened under the current login, makes no detour through another region,
   * and whose proof is acceptable.
   */
  take(target: Target, accepts: (proof: SshSignature | undefined) => boolean): Lane | undefined {
    const { poolKey, tls, regions } = this.#options;
    return this.#idle.get(poolKey(target))?.take((lane) => {
      const open = this.#open.get(lane);
      return open?.login === tls.current() && regions.isShortPath(open.handshakeMs, target.leaf) && accepts(open.proof);
    });
  }

  put(lane: Lane): void {
    const key = this.#open.get(lane)?.key;
    if (key === undefined || this.#isClosed || checkMemoryBudget() !== undefined) return lane.close();
    this.#idle.getOrInsertComputed(key, () => new IdleLanePool()).put(lane);
  }

  /**
   * Opens the sealed lane that was granted on `controlLane`. Rejects with a SealedLaneLostError, or as
   * `openSealedLane` does.
   *
   * @param entry The root proxy at the other end of the control lane.
   * @param grant The answer that granted the lane, according to that root proxy.
   * @param grantMs How long the grant took.
   */
  async open(
    controlLane: Lane,
    entry: string,
    target: Target,
    { via, siteProof }: carry.Outcome,
    grantMs: number,
  ): Promise<Lane> {
    const { domain, tls, regions, dialOptions, release } = this.#options;
    const key = this.#options.poolKey(target);
    const control = new ControlLane(controlLane);
    const issued = Promise.withResolvers<string>();
    const cancel = new AbortController();
    let lane: Lane | undefined;
    const lost = (reason: ResetReason, detail: string): void => {
      if (lane !== undefined) return lane.fail(reason, detail);
      cancel.abort(new SealedLaneLostError(reason, detail));
      issued.resolve('');
    };
    const late = setTimeout(
      lost,
      TICKET_TTL_MS,
      'tunnel-lost',
      'the end-to-end encrypted connection was not established in time',
    );
    control.start({
      received: (message) => message.$case === 'ticket' && isTicket(message.value) && issued.resolve(message.value),
      // Ignore the end of the control stream once the sealed lane is established. The agent closes the sealed lane
      // after sending all remaining data.
      ended: () => lane === undefined && lost('tunnel-lost', 'the agent closed the end-to-end encrypted connection'),
      lost,
    });
    try {
      const ticket = await issued.promise;
      cancel.signal.throwIfAborted();
      const login = tls.current();
      const peer = { serverName: `${entry}.${domain}`, ticket, leaf: target.leaf, certificates: this.#certificates };
      const startedAt = performance.now();
      const opened = await openSealedLane({
        ...dialOptions(controlLane, grantMs),
        ...peer,
        agent: via.at(-1),
        siteProof,
        tls,
        signal: cancel.signal,
      });
      lane = opened.lane;
      cancel.signal.throwIfAborted();
      const handshakeMs = performance.now() - startedAt;
      regions.recordHandshake(handshakeMs, target.leaf);
      this.#open.set(lane, { key, agent: opened.agent, proof: opened.proof, login, controlLane, handshakeMs });
    } catch (error) {
      lane?.close();
      control.reset('tunnel-lost', 'the end-to-end TLS handshake failed');
      throw cancel.signal.aborted ? cancel.signal.reason : error;
    } finally {
      clearTimeout(late);
    }
    const established = lane;
    void control.released.then(() => release(controlLane));
    void established.closed.then(() => {
      this.#open.delete(established);
      if (this.#isClosed) controlLane.close();
      else control.finish();
    });
    return established;
  }

  /** Fails lanes whose agent has stopped responding, and sends heartbeats on the others. Call it periodically. */
  checkLiveness(): void {
    for (const lane of this.#open.keys()) {
      if (lane.countSilence() >= MAX_MISSED_HEARTBEATS) lane.fail('tunnel-lost', 'the agent stopped responding');
      else lane.beat();
    }
    for (const [key, pool] of this.#idle) if (pool.size === 0) this.#idle.delete(key);
  }

  /** Closes idle lanes immediately. Each busy lane is closed when its connection closes. */
  close(): void {
    this.#isClosed = true;
    for (const pool of this.#idle.values()) pool.close();
  }
}
