import { isNetworkHost, matchesNetworkPattern } from '@xylem/base';
import type { Target } from '@xylem/base';
import { isUnsupportedAgent } from '@xylem/status/upgrades';
import type { access } from '@xylem/wire/access';
import type { AgentInventory } from '../tunnels/agent-inventory.ts';
import { readNetworkList } from '../tunnels/offered-networks.ts';

/** Whether an app is online. Undefined if its machine may be connected to a root proxy that did not respond. */
export type AppStateFinder = (upstream: Target) => boolean | undefined;

/** An app is online if a connected machine offers its upstream, and no machine that serves it has found it down. */
export function createAppStateFinder(
  proxies: readonly access.ProxyStatus[],
  inventory: Pick<AgentInventory, 'listFailedAppChecks'>,
): AppStateFinder {
  const bySite = Map.groupBy(
    proxies.flatMap(({ tunnels }) => tunnels),
    ({ leaf }) => leaf,
  );
  return (upstream) => {
    const { leaf, node, port } = upstream;
    const offering = bySite.get(leaf)?.filter((tunnel) => offers(tunnel, upstream)) ?? [];
    if (offering.length === 0) return proxies.every(({ answered }) => answered) ? false : undefined;
    // A spare gets requests only if no active machine offers the upstream.
    const active = offering.filter(({ state }) => state === 'claimed' || state === 'provisional');
    return !(active.length > 0 ? active : offering)
      .flatMap(({ agent }) => inventory.listFailedAppChecks(leaf, agent))
      .some((failed) => failed.node === node && failed.port === port);
  };
}

function offers({ nodes, networks, software = '' }: access.TunnelStatus, { node, port }: Target): boolean {
  if (isUnsupportedAgent(software)) return false;
  const listed = nodes.find(({ name }) => name === node);
  if (listed !== undefined) return listed.ports.includes(port) && listed.restriction === undefined;
  return (
    isNetworkHost(node) &&
    readNetworkList(networks).some(
      ({ pattern, ports }) =>
        matchesNetworkPattern(pattern, node) && ports.some(({ from, to }) => from <= port && port <= to),
    )
  );
}
