import { memoryBudgetUsed } from '@xylem/connection';
import type { RootTunnelStatus } from '@xylem/discovery';
import { METRIC } from '@xylem/service';
import type { Metrics } from '@xylem/service';
import type { DialRouter } from './routing/router.ts';
import type { RegistryChannel } from './registry/registry-channel.ts';
import type { PeerRelays } from './peers/relays.ts';
import type { TunnelServer } from './tunnels/tunnel-server.ts';

const MS_PER_SECOND = 1_000;
const TUNNEL_STATES: readonly RootTunnelStatus['state'][] = [
  'claimed',
  'provisional',
  'standby',
  'waiting',
  'draining',
];

interface GaugeSources {
  readonly tunnelServer: TunnelServer;
  readonly dials: DialRouter;
  readonly link: RegistryChannel;
  readonly relays: PeerRelays;
}

interface TunnelCount {
  readonly labels: { readonly leaf?: string; readonly state: string };
  value: number;
}

/** Registers the metrics that are read from the root proxy's state at each scrape. */
export function registerProxyGauges(metrics: Metrics, { tunnelServer, dials, link, relays }: GaugeSources): void {
  metrics.observe(METRIC.tunnels, () => withEmptyStates(countTunnels(tunnelServer.listMachineTunnels())));
  // A root proxy reports only series that have a leaf label and a value above 0; the zeros come from the registries. An
  // alert on `max by (leaf) (xylem_claims) == 0` therefore fires only for a site without an agent.
  metrics.observe(METRIC.claims, () =>
    countTunnels(
      tunnelServer.listMachineTunnels().filter(({ state }) => state === 'claimed' || state === 'provisional'),
    ),
  );
  metrics.observe(METRIC.claimsUnrecorded, () => tunnelServer.status().unrecorded);
  metrics.observe(METRIC.relayedTunnels, () => tunnelServer.relayedTunnels + relays.tunnels);
  metrics.observe(METRIC.openConnections, () => dials.openConnections);
  metrics.observe(METRIC.memoryBudgetUsed, memoryBudgetUsed);
  metrics.observe(METRIC.pendingDials, () => dials.pendingDials);
  metrics.observe(METRIC.carriedBytes, () => {
    const { upBytes, downBytes } = dials.carriedTotals();
    return [
      { labels: { direction: 'up' }, value: upBytes },
      { labels: { direction: 'down' }, value: downBytes },
    ];
  });
  metrics.observe(METRIC.heldBackSeconds, () =>
    Object.entries(dials.heldBackMs()).map(([by, ms]) => ({ labels: { by }, value: ms / MS_PER_SECOND })),
  );
  metrics.observe(METRIC.registryConnected, () => (link.status().state === 'connected' ? 1 : 0));
  metrics.observe(METRIC.members, () => link.view()?.members().length ?? 0);
  metrics.observe(METRIC.viewRevision, () => Number(link.status().revision ?? 0n));
  metrics.observe(METRIC.gossipAgeSeconds, () => link.viewAgeMs() / MS_PER_SECOND);
}

function countTunnels(tunnels: readonly Pick<RootTunnelStatus, 'leaf' | 'state'>[]): TunnelCount[] {
  const counts = new Map<string, TunnelCount>();
  for (const { leaf, state } of tunnels) {
    const key = `${leaf} ${state}`;
    counts.getOrInsertComputed(key, () => ({ labels: { leaf, state }, value: 0 })).value += 1;
  }
  return [...counts.values()];
}

/** A state without tunnels is reported as 0, so that `xylem_tunnels{state="claimed"} == 0` can fire. */
function withEmptyStates(counts: readonly TunnelCount[]): TunnelCount[] {
  const present = new Set(counts.map(({ labels }) => labels.state));
  const empty = TUNNEL_STATES.filter((state) => !present.has(state));
  return [...empty.map((state) => ({ labels: { state }, value: 0 })), ...counts];
}
