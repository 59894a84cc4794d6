import { crc32 } from 'node:zlib';
import { ATTRIBUTE, SPAN } from '@xylem/service';
import type { Tracing } from '@xylem/service';
import type { tunnel as wire } from '@xylem/wire';

/** How many of a root proxy's agents the traces of discovery follow. */
export const TRACED_AGENTS = 16;

interface RankedTunnel {
  readonly hello: { readonly leaf: string; readonly agent: string; readonly metered?: boolean | undefined };
}

/**
 * Carries the trace of a change of membership from the registry to a sample of the agents. The sample depends only on
 * the agents' names, so root proxies with the same agents choose the same ones.
 */
export class GossipTracer {
  readonly #tracing: Tracing;
  readonly #tunnels: ReadonlyMap<string, RankedTunnel>;
  readonly #ranks = new WeakMap<RankedTunnel, number>();
  #traceparent: string | undefined;

  constructor(tracing: Tracing, tunnels: ReadonlyMap<string, RankedTunnel>) {
    this.#tracing = tracing;
    this.#tunnels = tunnels;
  }

  /** Calls `apply`. The gossip that it sends continues the registry's trace, if there is one. */
  during(traceparent: string | undefined, apply: () => void): void {
    if (traceparent === undefined || !this.#tracing.isEnabled) return apply();
    const attributes = { [ATTRIBUTE.tunnels]: this.#tunnels.size };
    const span = this.#tracing.startSpan(SPAN.gossipSend, { traceparent, attributes });
    this.#traceparent = span.traceparent;
    try {
      apply();
    } finally {
      this.#traceparent = undefined;
      span.end();
    }
  }

  /** Returns the fields to add to a member list for this tunnel. */
  describe(tunnel: RankedTunnel): Pick<wire.DiscoveryRequest, 'traceparent' | 'isUntraced'> {
    if (!this.#tracing.isEnabled || tunnel.hello.metered === true) return {};
    return this.#isInSample(tunnel) ? { traceparent: this.#traceparent } : { isUntraced: true };
  }

  /** For most agents the loop ends early: among 10,000, it takes about 120 steps on average. */
  #isInSample(tunnel: RankedTunnel): boolean {
    const rank = this.#rank(tunnel);
    let ahead = 0;
    for (const other of this.#tunnels.values()) {
      if (this.#rank(other) < rank) ahead += 1;
      if (ahead === TRACED_AGENTS) return false;
    }
    return true;
  }

  #rank(tunnel: RankedTunnel): number {
    return this.#ranks.getOrInsertComputed(tunnel, ({ hello: { leaf, agent, metered } }) =>
      metered === true ? Infinity : crc32(`${leaf}/${agent}`),
    );
  }
}
