/** Converts the networks that agents offer between their wire form and the form that routing and the policy use. */
import {
  MAX_NETWORKS_PER_AGENT,
  MAX_PORTS_PER_NODE,
  formatPortRange,
  parseNetworkPattern,
  parsePortRange,
} from '@xylem/base';
import type { NetworkPorts } from '@xylem/policy';
import type { tunnel as wire } from '@xylem/wire';

/** Returns the networks that an agent offers, or a one-line error message if they are invalid. */
export function parseOfferedNetworks(list: wire.NetworkList | undefined): readonly NetworkPorts[] | string {
  const entries = [...(list?.entries ?? []), ...(list?.extended?.entries ?? [])];
  if (entries.length > MAX_NETWORKS_PER_AGENT)
    return `${entries.length} networks are offered, but the limit is ${MAX_NETWORKS_PER_AGENT}`;
  const networks = readNetworkList({ entries });
  const index = entries.findIndex(({ pattern, ports }, at) => {
    const read = networks[at];
    const isComplete = read?.pattern === pattern && read.ports.length === ports.length;
    return !isComplete || ports.length === 0 || ports.length > MAX_PORTS_PER_NODE;
  });
  if (index === -1) return networks;
  return `invalid network ${JSON.stringify(entries[index]?.pattern.slice(0, 128))}: it needs a canonical subnet or DNS suffix, and 1 to ${MAX_PORTS_PER_NODE} port ranges`;
}

/** Parses a list of networks, skipping the entries that this version cannot read. */
export function readNetworkList(list: wire.NetworkList | undefined): readonly NetworkPorts[] {
  return (list?.entries ?? []).flatMap(({ pattern, ports }) => {
    const parsed = parseNetworkPattern(pattern);
    return parsed.ok ? { pattern: parsed.pattern, ports: ports.flatMap((text) => parsePortRange(text) ?? []) } : [];
  });
}

/** Returns the `networks` field of a message, which is left out if there are none. */
export function toNetworksField(networks: readonly NetworkPorts[]): { networks?: wire.NetworkList } {
  const entries = networks.map(({ pattern, ports }) => ({ pattern, ports: ports.map(formatPortRange) }));
  return entries.length === 0 ? {} : { networks: { entries } };
}
