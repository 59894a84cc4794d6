/**
 * Lengthens the keepalive interval of a metered agent as far as its network allows. Each idle time is first tried on a
 * separate connection, so the agent stays reachable when a NAT forgets that connection.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { backoffMs } from '@xylem/base';
import { IdleTimeoutSearch } from '@xylem/discovery';
import { StatusError } from '@xylem/grpc';
import type { GrpcChannel } from '@xylem/grpc';
import { TunnelService } from '@xylem/wire';
import type { AgentTunnel } from './agent-tunnel.ts';

/**
 * Maximum delay before the first probe. It spreads out agents that reconnect together, and avoids probing a link that
 * keeps failing.
 */
const START_SPREAD_MS = 20_000;
/** How long to wait for a probe's response after the tested idle time has elapsed. */
const RESPONSE_MS = 10_000;
/** Delay after an inconclusive probe. Each attempt costs a TLS handshake. */
const RETRY = { minMs: 30_000, maxMs: 6 * 3_600_000 } as const;
/** No idle timeout is this short, so an earlier error has another cause. */
const MIN_TIMEOUT_MS = 20_000;

export interface AdaptiveKeepaliveDeps {
  /** Returns an unconnected channel that takes the same path as a tunnel. */
  readonly createChannel: () => GrpcChannel;
  readonly onProbed: (result: {
    idleMs: number;
    outcome: ProbeOutcome;
    intervalMs: number | undefined;
    isSettled: boolean;
  }) => void;
}

type ProbeOutcome = 'passed' | 'failed' | 'inconclusive';

export class AdaptiveKeepalive {
  readonly #deps: AdaptiveKeepaliveDeps;
  readonly #search = new IdleTimeoutSearch();
  readonly #tunnels = new Set<AgentTunnel>();
  #probing: AbortController | undefined;

  constructor(deps: AdaptiveKeepaliveDeps) {
    this.#deps = deps;
  }

  tunnelOpened(tunnel: AgentTunnel): void {
    if (tunnel.attached.maxIdleMs === undefined) return;
    this.#tunnels.add(tunnel);
    this.#apply();
    if (this.#probing !== undefined) return;
    this.#probing = new AbortController();
    void this.#run(this.#probing.signal);
  }

  /**
   * Stops probing when the last tunnel closes. The last tunnel may have been lost because the agent has moved to
   * another network.
   */
  tunnelClosed(tunnel: AgentTunnel): void {
    if (!this.#tunnels.delete(tunnel) || this.#tunnels.size > 0) return;
    this.#probing?.abort();
    this.#probing = undefined;
    this.#search.pathChanged();
  }

  #apply(): void {
    const { intervalMs } = this.#search;
    if (intervalMs !== undefined) for (const tunnel of this.#tunnels) tunnel.requestIdleInterval(intervalMs);
  }

  async #run(signal: AbortSignal): Promise<void> {
    const search = this.#search;
    let pauseMs = Math.random() * START_SPREAD_MS;
    let retries = 0;
    for (let next = search.nextProbe(); next !== undefined; next = search.nextProbe()) {
      const { waitMs, idleMs } = next;
      await delay(pauseMs + waitMs, undefined, { signal, ref: false }).catch(() => undefined);
      if (signal.aborted) return;
      const outcome = await probe(this.#deps.createChannel(), idleMs, signal);
      if (signal.aborted) return;
      if (outcome === 'passed') search.passed(idleMs);
      if (outcome === 'failed') search.failed(idleMs);
      retries = outcome === 'inconclusive' ? retries + 1 : 0;
      pauseMs = retries === 0 ? 0 : backoffMs(retries - 1, RETRY);
      this.#apply();
      this.#deps.onProbed({ idleMs, outcome, intervalMs: search.intervalMs, isSettled: search.isSettled });
    }
  }
}

/**
 * Tests whether a connection survives `idleMs` of silence. The root proxy sends the first packet afterwards, because a
 * packet from the agent would make many NATs restore a mapping that they had forgotten.
 */
async function probe(channel: GrpcChannel, idleMs: number, signal: AbortSignal): Promise<ProbeOutcome> {
  const close = (): void => channel.close();
  signal.addEventListener('abort', close);
  let startedAt = Infinity;
  try {
    await channel.connect();
    channel.stopKeepalives();
    startedAt = performance.now();
    const { isComplete } = await channel.unary(TunnelService.probeIdle, { idleMs }, idleMs + RESPONSE_MS);
    return isComplete ? 'passed' : 'inconclusive';
  } catch (error) {
    return error instanceof StatusError && performance.now() - startedAt >= MIN_TIMEOUT_MS ? 'failed' : 'inconclusive';
  } finally {
    signal.removeEventListener('abort', close);
    close();
  }
}
