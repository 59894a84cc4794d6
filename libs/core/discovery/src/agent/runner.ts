import { Driver } from '@xylem/base';
import type { Clock, ProxyId, TunnelId } from '@xylem/base';
import type { FenceSequence, DialFence, FenceMark } from './dial-fence.ts';
import type { GreedyDiscovery } from './greedy-discovery.ts';
import type { LeafEffect, LeafEvent, LeafStatus } from './types.ts';

/**
 * The part of a discovery algorithm that the runner uses. The simulator also runs simpler algorithms, for comparison.
 */
export type AgentCore = Pick<GreedyDiscovery, 'handle' | 'pollEffect' | 'nextTimeout' | 'status'>;

/** Performs the I/O for a leaf agent's discovery. Implemented by apps/leaf-agent and libs/testing/simulator. */
export interface AgentHost {
  perform(effect: LeafEffect): void;
  /** Called after all pending events have been handled. */
  settled?(status: LeafStatus): void;
}

/** Runs a leaf agent's discovery state machine and keeps the dial fence up to date. */
export class AgentRunner {
  readonly discovery: AgentCore;
  readonly #fence: DialFence;
  readonly #driver: Driver<LeafEvent, LeafEffect>;
  readonly #tunnels = new Map<TunnelId, { readonly proxy: ProxyId; readonly sequence: FenceSequence }>();

  constructor(discovery: AgentCore, fence: DialFence, clock: Clock, host: AgentHost) {
    this.discovery = discovery;
    this.#fence = fence;
    const settled = (): void => {
      const status = discovery.status();
      fence.keepOnly(new Set([...status.entries, ...this.#tunnels.values()].map(({ proxy }) => proxy)));
      host.settled?.(status);
    };
    this.#driver = new Driver(discovery, clock, (effect) => host.perform(effect), settled);
  }

  start(): void {
    this.#driver.start();
  }

  feed(event: LeafEvent): void {
    if (event.type === 'tunnelEstablished') {
      const { tunnel, proxy, incarnation } = event;
      this.#tunnels.set(tunnel, { proxy, sequence: this.#fence.admit(proxy, incarnation) });
    } else if (event.type === 'claimRecorded') {
      const tunnel = this.#tunnels.get(event.tunnel);
      if (tunnel !== undefined) this.#fence.raise(tunnel.proxy, event);
    } else if (event.type === 'tunnelClosed') {
      this.#tunnels.delete(event.tunnel);
    }
    this.#driver.feed(event);
  }

  /** Returns the reason to reject a user's dial on this tunnel as stale, or undefined if it may proceed. */
  whyStale(id: TunnelId, mark: FenceMark): string | undefined {
    const tunnel = this.#tunnels.get(id);
    return tunnel === undefined ? 'the tunnel is closed' : this.#fence.check(tunnel.proxy, mark, tunnel.sequence);
  }

  stop(): void {
    this.#driver.stop();
  }
}
