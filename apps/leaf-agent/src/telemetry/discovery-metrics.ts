import type { DialFailure, LeafStatus } from '@xylem/discovery';
import { METRIC } from '@xylem/service';
import type { Counter, CounterBy, Histogram, LabelledCounter, Metrics } from '@xylem/service';

const MS_PER_SECOND = 1_000;
const POOL_STATES = ['seeking', 'claimed', 'backoff', 'standby', 'draining', 'gone'];
const TUNNEL_STATES = ['claimed', 'standby', 'undecided'];
const DIAL_RESULTS = ['attached', 'unreachable', 'timeout', 'handshake', 'refused', 'duplicate-id', 'lost'] as const;

interface TunnelDetails {
  /** The root proxy that relays the tunnel, if any. */
  readonly via: string | undefined;
  readonly claimed: boolean;
  readonly standby: boolean;
}

export class DiscoveryMetrics {
  readonly tunnelsClosed: CounterBy<'goodbye' | 'lost'>;
  readonly gossipRefused: CounterBy<'refused' | 'ignored'>;
  readonly livenessLosses: Counter;
  readonly #dials: CounterBy<DialFailure | 'attached'>;
  readonly #balancerHits: LabelledCounter<'proxy'>;
  readonly #tunnelsOpened: Counter;
  readonly #gossip: CounterBy<'snapshot'>;
  readonly #pingSeconds: Histogram;
  #gossipAt: number | undefined;
  #fullMeshMs = 0;

  constructor(metrics: Metrics, status: () => LeafStatus, tunnels: () => readonly TunnelDetails[]) {
    this.tunnelsClosed = metrics.counterBy(METRIC.tunnelsClosed, ['goodbye', 'lost']);
    this.gossipRefused = metrics.counterBy(METRIC.gossipRefused, ['refused', 'ignored']);
    this.livenessLosses = metrics.counter(METRIC.livenessLosses);
    this.#dials = metrics.counterBy(METRIC.discoveryDials, DIAL_RESULTS);
    this.#balancerHits = metrics.labelledCounter(METRIC.balancerHits);
    this.#tunnelsOpened = metrics.counter(METRIC.tunnelsOpened);
    this.#gossip = metrics.counterBy(METRIC.gossipMessages, ['snapshot']);
    this.#pingSeconds = metrics.histogram(METRIC.pingSeconds);
    metrics.observe(METRIC.poolEntries, () => countByState(POOL_STATES, status().entries));
    metrics.observe(METRIC.wantedProxies, () => status().wanted);
    metrics.observe(METRIC.claimedProxies, () => status().claimed);
    metrics.observe(METRIC.wastedDials, () => status().wastedDialsTotal);
    metrics.observe(METRIC.fullMeshSeconds, () => this.#fullMeshMs / MS_PER_SECOND);
    metrics.observe(METRIC.gossipAgeSeconds, () =>
      this.#gossipAt === undefined ? 0 : (performance.now() - this.#gossipAt) / MS_PER_SECOND,
    );
    metrics.observe(METRIC.tunnels, () => countByState(TUNNEL_STATES, tunnels().map(stateOf)));
    metrics.observe(METRIC.relayedTunnels, () => tunnels().filter(({ via }) => via !== undefined).length);
  }

  dialFailed(reason: DialFailure): void {
    this.#dials.add(reason);
  }

  /** @param proxy The root proxy that the load balancer chose. It may relay the tunnel to another root proxy. */
  tunnelOpened(proxy: string): void {
    this.#dials.add('attached');
    this.#balancerHits.add({ proxy });
    this.#tunnelsOpened.add();
  }

  gossipAccepted(): void {
    this.#gossipAt = performance.now();
    this.#gossip.add('snapshot');
  }

  meshCompleted(tookMs: number): void {
    this.#fullMeshMs = tookMs;
  }

  pinged(roundTripMs: number): void {
    this.#pingSeconds.record(roundTripMs / MS_PER_SECOND);
  }
}

function stateOf({ claimed, standby }: TunnelDetails): { readonly state: string } {
  if (claimed) return { state: 'claimed' };
  return { state: standby ? 'standby' : 'undecided' };
}

function countByState(states: readonly string[], items: readonly { readonly state: string }[]) {
  const counts = new Map(states.map((state) => [state, 0]));
  for (const { state } of items) counts.set(state, (counts.get(state) ?? 0) + 1);
  return [...counts].map(([state, value]) => ({ labels: { state }, value }));
}
