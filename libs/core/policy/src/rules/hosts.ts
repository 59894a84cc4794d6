/**
 * Finds the aliases of a host from the node addresses that agents report. An alias can restrict access and add rows to
 * an access report, but it never grants access.
 */
import type { Target } from '@xylem/base';
import type { TargetAlias } from './network-access.ts';

/** A host to which some of a node's ports are forwarded. `NodeHost` in tunnel.proto describes the fields. */
export interface NodeHost {
  readonly node: string;
  readonly dnsName: string;
  readonly addresses: readonly string[];
  readonly isLocal: boolean;
  readonly ports: readonly number[];
  readonly hostPorts: readonly number[];
}

/** The addresses that one agent reports for its nodes and for its own machine. */
export interface AddressReport {
  readonly hosts: readonly NodeHost[];
  readonly machineAddresses: readonly string[];
  /** Whether the agent closes the upstream of an app under its other names. */
  readonly enforcesAppRules?: boolean | undefined;
}

/** A node's port, and the port of the host to which it is forwarded, which is 0 for a Unix socket. */
export interface HostPort extends Pick<Target, 'node' | 'port'> {
  readonly hostPort: number;
}

type HostName = Pick<TargetAlias, 'node' | 'isListedNode'>;

interface LocatedHost extends NodeHost {
  readonly report: AddressReport;
  /** Caches `#listSameHosts`. */
  same?: readonly LocatedHost[];
}

const LOOPBACK_LABEL = /^(?:(?:127|0)(?:-[0-9]+){3}|0--[01])$/;

export function isLoopbackLabel(label: string): boolean {
  return LOOPBACK_LABEL.test(label);
}

/** The nodes of one site, by name and by address. */
export class HostIndex {
  readonly #byNode: ReadonlyMap<string, readonly LocatedHost[]>;
  readonly #byName = new Map<string, LocatedHost[]>();

  constructor(reports: readonly AddressReport[]) {
    const hosts = reports.flatMap((report) => report.hosts.map((host) => ({ ...host, report })));
    this.#byNode = Map.groupBy(hosts, ({ node }) => node);
    for (const host of hosts) {
      for (const name of listAllNames(host)) {
        const known = this.#byName.get(name);
        if (known === undefined) this.#byName.set(name, [host]);
        else known.push(host);
      }
    }
  }

  /** Whether the addresses of all of the node's ports are known. */
  isResolved(node: string): boolean {
    return this.#byNode.get(node)?.every(({ addresses, isLocal }) => addresses.length > 0 || isLocal) === true;
  }

  /** Returns the aliases of a node or network host, each with the port that corresponds to `port` under that alias. */
  listAliases({ node, isListedNode }: HostName, port: number): readonly TargetAlias[] {
    return isListedNode === true ? this.listNodeAliases(node, port) : this.#listHostAliases(node, port);
  }

  /** Returns the distinct aliases of a node or network host, across all ports. */
  listOtherNames(name: HostName): readonly HostName[] {
    const all =
      name.isListedNode === true ? this.listNodeAliases(name.node, 'any') : this.#listHostAliases(name.node, 0);
    return [...new Map(all.map(({ node, isListedNode = false }) => [node, { node, isListedNode }])).values()];
  }

  /**
   * Returns the other names of the server behind a node's port, or behind each of its ports: its addresses, its DNS name,
   * and the nodes that lead to the same port of the same host.
   */
  listNodeAliases(node: string, port: number | 'any'): readonly TargetAlias[] {
    return (this.#byNode.get(node) ?? []).flatMap((host) => {
      const own = listOwnNames(host);
      const others = this.#listSameHosts(host).filter((other) => other.node !== node);
      const hostPorts = host.hostPorts.filter((_, index) => port === 'any' || host.ports[index] === port);
      return hostPorts.flatMap((hostPort) => [
        ...listAllNames(host)
          .filter((name) => name.includes('.') || name !== host.dnsName)
          .map((name) => ({
            node: name,
            port: hostPort,
            isListedNode: false,
            ...(!own.includes(name) && RECORD_ONLY),
          })),
        ...(hostPort === 0 ? [] : others)
          .flatMap((other) => listForwardedPorts(other, hostPort))
          .map((alias) => ({ ...alias, ...RECORD_ONLY })),
      ]);
    });
  }

  /** Returns the ports of all nodes that lead to the machine behind a node's port, or to a network host. */
  listHostPorts({ node, isListedNode }: HostName, port: number): readonly HostPort[] {
    const dialled = (this.#byNode.get(node) ?? []).filter(({ ports }) => ports.includes(port));
    const hosts = isListedNode === true ? dialled.flatMap((host) => this.#listSameHosts(host)) : this.#byName.get(node);
    return (hosts ?? []).flatMap(listPorts);
  }

  /** Returns the ports of a node that close with an app's upstream, at every agent that offers them. */
  listPortsClosedWith(node: string, upstream: Pick<Target, 'node' | 'port'>): readonly number[] {
    const isUpstream = (host: LocatedHost, hostPort: number): boolean =>
      this.#byNode.has(upstream.node)
        ? this.#listSameHosts(host)
            .filter((other) => other.report === host.report && other.node === upstream.node)
            .some((other) => listForwardedPorts(other, hostPort).some(({ port }) => port === upstream.port))
        : hostPort === upstream.port && listAllNames(host).includes(upstream.node);
    const offers = (this.#byNode.get(node) ?? []).flatMap((host) =>
      listPorts(host).map(({ port, hostPort }) => ({
        port,
        isClosed: host.report.enforcesAppRules === true && hostPort !== 0 && isUpstream(host, hostPort),
      })),
    );
    const open = new Set(offers.flatMap(({ port, isClosed }) => (isClosed ? [] : port)));
    return [...new Set(offers.map(({ port }) => port))].filter((port) => !open.has(port));
  }

  /**
   * Returns the nodes at an address or DNS name. Each node is listed once with `port`, and once with each of its ports
   * that is forwarded to `port`.
   */
  #listHostAliases(name: string, port: number): readonly TargetAlias[] {
    return (this.#byName.get(name) ?? []).flatMap((host) => [
      { node: host.node, port, isListedNode: true },
      ...listForwardedPorts(host, port),
    ]);
  }

  /**
   * Returns the entries that refer to the same machine as `host`. A shared address counts only if it is the configured
   * address of at least one of the two, because unrelated machines often share an interface address, such as Docker's
   * bridge.
   */
  #listSameHosts(host: LocatedHost): readonly LocatedHost[] {
    if (host.same !== undefined) return host.same;
    const own = listOwnNames(host);
    const found = listAllNames(host).flatMap((name) =>
      (this.#byName.get(name) ?? [])
        .filter((other) => other.report === host.report || !(isLoopbackLabel(name) || name === 'localhost'))
        .filter((other) => own.includes(name) || listOwnNames(other).includes(name)),
    );
    return (host.same = [...new Set(found)]);
  }
}

const RECORD_ONLY = { isRecordOnly: true } as const;

function listOwnNames({ dnsName, addresses }: NodeHost): readonly string[] {
  return dnsName === '' ? addresses : [...addresses, dnsName];
}

/**
 * Returns the host's DNS name and addresses. A host on the agent's machine also gets all of that machine's addresses,
 * because the service may listen on any of them.
 */
function listAllNames(host: LocatedHost): readonly string[] {
  return [...new Set([...listOwnNames(host), ...(host.isLocal ? host.report.machineAddresses : [])])];
}

function listPorts({ node, ports, hostPorts }: NodeHost): readonly HostPort[] {
  return ports.map((port, index) => ({ node, port, hostPort: hostPorts[index] ?? 0 }));
}

function listForwardedPorts({ node, ports, hostPorts }: NodeHost, hostPort: number): readonly TargetAlias[] {
  return ports.filter((_, index) => hostPorts[index] === hostPort).map((port) => ({ node, port, isListedNode: true }));
}
