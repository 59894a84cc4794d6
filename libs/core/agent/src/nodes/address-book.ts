/** Keeps the addresses of the agent's nodes, from which the agent and registries find the other names of a host. */
import { foldCase, formatAddressLabel, isUdp, parseSubnet, udpPort } from '@xylem/base';
import type { Subnet } from '@xylem/base';
import { HostIndex, isLoopbackLabel } from '@xylem/policy';
import type { GrantRequest, HostPort } from '@xylem/policy';
import type { ServiceAddress } from '@xylem/service';
import { tunnel } from '@xylem/wire';
import type { Resolver } from '@xylem/net/resolve';
import { listMachineAddresses } from './host-info.ts';

type Nodes = ReadonlyMap<string, ReadonlyMap<number, ServiceAddress>>;

const NAT64_PREFIX = 0x64_ff9b_0000_0000_0000_0000n;
const LOCALHOST = ['127-0-0-1', '0--1'];
const MAX_REPORT_BYTES = 16 * 1_024;
/** The most addresses that a registry accepts for one host or machine. */
const MAX_REPORTED_ADDRESSES = 32;
const MAX_HOST_NODES = 64;
/** Minimum interval between lookups of a resolved name. A name without an address is retried after `RETRY_MS`. */
const REFRESH_MS = 240_000;
const RETRY_MS = 5_000;
const LOOKUP_TIMEOUT_MS = 5_000;
const CONCURRENT_LOOKUPS = 8;

/**
 * Converts IP addresses to labels such as `10-0-0-5`. A NAT64 address also yields the label of its embedded IPv4
 * address.
 */
export function listAddressLabels(addresses: readonly string[]): readonly string[] {
  return addresses
    .flatMap((address) => parseSubnet(address.replace(/%.*/, '')) ?? [])
    .flatMap((address): readonly Subnet[] =>
      address.bits === 128 && address.value >> 32n === NAT64_PREFIX
        ? [address, { bits: 32, value: BigInt.asUintN(32, address.value), prefix: 32 }]
        : [address],
    )
    .map(formatAddressLabel);
}

export class AddressBook {
  index = new HostIndex([]);
  /** Whether every node has an address. */
  isComplete = true;
  #all: tunnel.AddressReport = { hosts: [], machineAddresses: [] };
  #nodes: Nodes = new Map();
  readonly #resolved = new Map<string, { readonly atMs: number; readonly addresses: readonly string[] }>();

  /** Returns the addresses of as many nodes as fit in `maxBytes`. A node is included completely or not at all. */
  report(maxBytes: number): tunnel.AddressReport {
    // A registry would take a shortened list for a complete one, but assumes that a host without addresses may be any host.
    const hosts = this.#all.hosts.map((host) =>
      host.addresses.length > MAX_REPORTED_ADDRESSES ? { ...host, addresses: [] } : host,
    );
    const machineAddresses = this.#all.machineAddresses.slice(0, MAX_REPORTED_ADDRESSES);
    const measure = (part: Partial<tunnel.AddressReport>): number =>
      tunnel.AddressReport.encode({ hosts: [], machineAddresses: [], ...part }).finish().length;
    let left = Math.min(maxBytes, MAX_REPORT_BYTES) - measure({ machineAddresses });
    if (left < 0) return { hosts: [], machineAddresses: [] };
    const nodes = [...Map.groupBy(hosts, ({ node }) => node).values()];
    return { hosts: nodes.filter((own) => (left -= measure({ hosts: own })) >= 0).flat(), machineAddresses };
  }

  /** Returns a comma-separated list of the other nodes that a dial reaches, or undefined if there are none. */
  listHostNodes({ node, port, isListedNode, aliases }: GrantRequest): string | undefined {
    const names =
      isListedNode === true
        ? [{ node, isListedNode }]
        : [{ node }, ...aliases.filter((each) => each.isListedNode !== true)];
    const nodes = names
      .flatMap((name) => this.index.listAliases(name, port))
      .filter((each) => each.isListedNode === true);
    return [...new Set(nodes.map((each) => each.node))].slice(0, MAX_HOST_NODES).join(',') || undefined;
  }

  /** Returns the TCP ports of the nodes on the host that a dial reaches. */
  listHostPorts({ node, port, isListedNode, aliases }: GrantRequest): readonly HostPort[] {
    const names = [{ node, isListedNode }, ...aliases.filter((each) => each.isListedNode !== true)];
    const all = names.flatMap((name) => this.index.listHostPorts(name, port)).filter((each) => !isUdp(each.port));
    return [...new Map(all.map((each) => [`${each.node}:${each.port}`, each])).values()];
  }

  /** Replaces the nodes. Returns whether an address has changed. */
  update(nodes: Nodes = this.#nodes): boolean {
    this.#nodes = nodes;
    const machineAddresses = [...LOCALHOST, ...listAddressLabels(listMachineAddresses()).toSorted()];
    const hosts = [...nodes].flatMap(([node, ports]) =>
      [...Map.groupBy(ports, ([, address]) => ('path' in address ? '' : address.host))].map(([host, entries]) => {
        const literal = listAddressLabels([host]);
        const dnsName = literal.length > 0 ? '' : foldCase(host).replace(/\.$/, '');
        const found = dnsName === 'localhost' ? LOCALHOST : (this.#resolved.get(host)?.addresses ?? literal);
        return {
          ...{ node, dnsName, addresses: [...found] },
          isLocal: host === '' || found.some((label) => isLoopbackLabel(label) || machineAddresses.includes(label)),
          ports: entries.map(([port]) => port),
          hostPorts: entries.map(([port, to]) => ('path' in to ? 0 : isUdp(port) ? udpPort(to.port) : to.port)),
        };
      }),
    );
    const before = this.#all;
    this.#all = { hosts, machineAddresses };
    this.index = new HostIndex([this.#all]);
    this.isComplete = hosts.every(({ addresses, isLocal }) => addresses.length > 0 || isLocal);
    return JSON.stringify(before) !== JSON.stringify(this.#all);
  }

  /**
   * Resolves the names that are due, and returns whether an address has changed. A failed lookup keeps the old
   * addresses.
   */
  async refresh(resolve: Resolver): Promise<boolean> {
    const configured = [...this.#nodes.values()].flatMap((ports) => [...ports.values()]);
    const names = new Set(configured.flatMap((address) => ('path' in address ? [] : address.host)));
    for (const name of this.#resolved.keys()) if (!names.has(name)) this.#resolved.delete(name);
    const atMs = performance.now();
    const due = [...names]
      .filter((name) => name !== 'localhost' && listAddressLabels([name]).length === 0)
      .filter((name) => {
        const { atMs: lastMs = -Infinity, addresses = [] } = this.#resolved.get(name) ?? {};
        return atMs - lastMs >= (addresses.length > 0 ? REFRESH_MS : RETRY_MS);
      });
    for (const name of due) this.#resolved.set(name, { addresses: [], ...this.#resolved.get(name), atMs });
    const lookUp = async (name: string): Promise<void> => {
      const found = await resolve(name, AbortSignal.timeout(LOOKUP_TIMEOUT_MS)).catch(() => undefined);
      if (found !== undefined) this.#resolved.set(name, { atMs, addresses: listAddressLabels(found).toSorted() });
    };
    if (due.length === 0 && !this.isComplete) return false;
    while (due.length > 0) await Promise.all(due.splice(0, CONCURRENT_LOOKUPS).map(lookUp));
    return this.update();
  }
}
