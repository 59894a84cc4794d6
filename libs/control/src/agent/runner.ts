import { Driver } from '@xylem/base';
import type { Clock, ProxyId, TunnelId } from '@xylem/base';
import type { Admission, DialFence, FenceMark } from './dial-fence.ts';
import type { LeafDiscovery } from './leaf-discovery.ts';
import type { LeafEffect, LeafEvent, LeafStatus } from './types.ts';

/** The connections of a leaf agent: real in apps/leaf-agent, simulated in libs/simulator. */
export interface AgentHost {
  perform(effect: LeafEffect): void;
  /** Every event so far was handled. */
  settled?(status: LeafStatus): void;
}

/** Runs a leaf agent's discovery, and keeps the fence against stale dials in step with it. */
export class AgentRunner {
  readonly discovery: LeafDiscovery;
  readonly #fence: DialFence;
  readonly #driver: Driver<LeafEvent, LeafEffect>;
  readonly #tunnels = new Map<TunnelId, { readonly proxy: ProxyId; readonly admission: Admission }>();

  constructor(discovery: LeafDiscovery, fence: DialFence, clock: Clock, host: AgentHost) {
    this.discovery = discovery;
    this.#fence = fence;
    const settled = (): void => {
      const status = discovery.status();
      fence.keepOnly(new Set(status.entries.map(({ proxy }) => proxy)));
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
      this.#tunnels.set(tunnel, { proxy, admission: this.#fence.admit(proxy, incarnation) });
    } else if (event.type === 'claimRecorded') {
      const tunnel = this.#tunnels.get(event.tunnel);
      if (tunnel !== undefined) this.#fence.raise(tunnel.proxy, event);
    } else if (event.type === 'tunnelClosed') {
      this.#tunnels.delete(event.tunnel);
    }
    this.#driver.feed(event);
  }

  /** Why a user's dial over this tunnel must not be served; undefined when it may be. */
  whyStale(id: TunnelId, mark: FenceMark): string | undefined {
    const tunnel = this.#tunnels.get(id);
    return tunnel === undefined ? 'the tunnel has ended' : this.#fence.check(tunnel.proxy, mark, tunnel.admission);
  }

  stop(): void {
    this.#driver.stop();
  }
}
