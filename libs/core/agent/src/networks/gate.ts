import { isIP } from 'node:net';
import {
  containsSubnet,
  formatPort,
  formatPortRange,
  formatSubnetAddress,
  formatTarget,
  isNetworkPattern,
  isTargetHost,
  isUdp,
  matchesNetworkPattern,
  parseAddressLabel,
  parseSubnet,
  portNumber,
  isExtendedNetworkPattern,
} from '@xylem/base';
import { isRestrictingRule, KUBERNETES_NODE, listAliasRules } from '@xylem/policy';
import type { GrantRequest, Policy, Rule, TargetAlias } from '@xylem/policy';
import type { tunnel } from '@xylem/wire';
import { systemResolver } from '@xylem/net/resolve';
import type { NodeDialFailure } from '../nodes/connect.ts';
import type { NodeAddress, NodeLookup } from '../nodes/list.ts';
import type {
  AddressChecker,
  AddressCheckerDeps,
  AliasQuery,
  DialledHost,
  ReservedUpstream,
  ResolvedHost,
} from './address-checker.ts';
import type { DatabasePort } from './database-ports.ts';
import { listOfferedSubnets } from './schema.ts';
import type { OfferedNetwork } from './schema.ts';

/** Where a target is: at a listed node, or in the `networks` that offer it. */
export type TargetLookup =
  | (Extract<NodeLookup, { kind: 'listed' }> & { readonly networks?: readonly OfferedNetwork[] })
  | Exclude<NodeLookup, { kind: 'listed' }>;

/**
 * Holds the networks that the agent offers, and resolves hosts for address-based rules, which only the agent can
 * evaluate. `AddressChecker` is loaded when the first dial needs it.
 */
export class NetworkGate {
  /** The networks as they are advertised to root proxies, or undefined if there are none. */
  offered: tunnel.NetworkList | undefined;
  readonly #deps: AddressCheckerDeps;
  readonly #restrictsNetworks = new WeakMap<Policy, boolean>();
  #networks: readonly OfferedNetwork[] = [];
  #checker: Promise<AddressChecker> | undefined;

  constructor(networks: readonly OfferedNetwork[], deps: AddressCheckerDeps) {
    this.#deps = deps;
    this.replace(networks);
  }

  replace(networks: readonly OfferedNetwork[]): void {
    this.#networks = networks;
    const entries = networks.flatMap(({ subnets, dnsSuffixes, ports }) =>
      [...subnets, ...dnsSuffixes].map((pattern) => ({ pattern, ports: ports.map(formatPortRange) })),
    );
    const { basic = [], extended } = Object.groupBy(entries, ({ pattern }) =>
      isExtendedNetworkPattern(pattern) ? 'extended' : 'basic',
    );
    this.offered =
      entries.length === 0 ? undefined : { entries: basic, ...(extended && { extended: { entries: extended } }) };
  }

  /** Looks up a target. A listed node takes precedence over an address of the same name. */
  find(host: string, port: number): TargetLookup {
    const { nodes } = this.#deps;
    if (nodes.addresses.has(host) || !isTargetHost(host)) return nodes.find(host, port);
    const containing = this.#networks.filter(({ subnets, dnsSuffixes }) =>
      [...subnets, ...dnsSuffixes].some((pattern) => matchesNetworkPattern(pattern, host)),
    );
    if (containing.length === 0) return nodes.find(host, port);
    if (port === 0) return { kind: 'invalid', detail: `specify a port for ${host}` };
    const networks = containing.filter(({ ports }) => ports.some(({ from, to }) => from <= port && port <= to));
    if (networks.length === 0)
      return { kind: 'no-such-node', detail: `the network of ${host} does not offer port ${formatPort(port)}` };
    const literal = parseAddressLabel(host);
    const address = { host: literal === undefined ? host : formatSubnetAddress(literal), port: portNumber(port) };
    return { kind: 'listed', port, address, networks };
  }

  /** Returns a message for the user if the target of an open connection is no longer offered at the same address. */
  findWithdrawal(request: GrantRequest, { address }: DialledHost): string | undefined {
    const target = this.find(request.node, request.port);
    if (target.kind !== 'listed') return `the agent no longer offers ${formatTarget(request)}`;
    const { databases, offersCluster } = this.#deps.nodes;
    const isSameKind =
      (target.networks === undefined) === (request.isListedNode === true) &&
      (offersCluster && request.node === KUBERNETES_NODE) === (request.isCluster === true) &&
      databases.has(request.node) === (request.isDatabase === true);
    if (!isSameKind || formatAddress(target.address) !== formatAddress(address))
      return `the agent's address for ${formatTarget(request)} has changed; connect again`;
    if (target.networks === undefined || !('host' in address)) return undefined;
    // The connection may be using any of the addresses that its name resolved to.
    const subnets = listOfferedSubnets(target.networks, isIP(address.host) === 0);
    const isOffered = (address.resolved ?? [])
      .flatMap((text) => parseSubnet(text) ?? [])
      .every((resolved) => subnets.some((subnet) => containsSubnet(subnet, resolved)));
    return isOffered ? undefined : `the agent no longer offers the address of ${formatTarget(request)}`;
  }

  /** Resolves the host of a dial that the policy allows by name. Never rejects. */
  async resolve(
    host: DialledHost,
    query: AliasQuery,
    signal: AbortSignal,
    timeoutMs: number,
  ): Promise<ResolvedHost | NodeDialFailure> {
    const { policy, request, isOpen = false } = query;
    if (request.isListedNode === true && hasRecordRule(policy) && !this.#deps.nodes.book.isComplete) {
      const refreshed = this.refreshAddresses(policy);
      // Wait only if the dialled node is unresolved, so that another node's failing lookup does not delay this dial.
      if (!this.#deps.nodes.book.index.isResolved(request.node)) await refreshed;
    }
    const recorded = this.#listRecordedNames(query);
    const unchanged = { kind: 'resolved', address: host.address, aliases: recorded } as const;
    const needsAliases = this.#needsLookup(host, policy);
    const mayBypassDatabase =
      this.#deps.nodes.databases.size > 0 && request.isDatabase !== true && !isOpen && !isUdp(request.port);
    const reserved = this.#listReservedUpstreams(host, query);
    if (!needsAliases && !mayBypassDatabase && reserved.length === 0) return unchanged;
    const checker = await this.#loadChecker();
    const deadline = AbortSignal.any([signal, AbortSignal.timeout(timeoutMs)]);
    const checked = needsAliases ? await checker.check(host, query, deadline) : { ...unchanged, aliases: [] };
    if (checked.kind === 'failed') return checked;
    const named = { ...checked, aliases: [...recorded, ...checked.aliases] };
    const found = reserved.length === 0 ? named : await checker.addReservedNames(named, reserved, isOpen, deadline);
    if (found.kind === 'failed' || !mayBypassDatabase) return found;
    const address = await checker.excludeDatabases(found.address, request.leaf, deadline);
    return 'kind' in address ? address : { ...found, address };
  }

  /** Returns the databases on a resolved host, which SSH forwards must not reach. */
  async findDatabases({ resolved: addresses = ['127.0.0.1'] }: NodeAddress): Promise<readonly DatabasePort[]> {
    return this.#deps.nodes.databases.size === 0 ? [] : (await this.#loadChecker()).findDatabases(addresses);
  }

  async compareHosts(...args: Parameters<AddressChecker['compareHosts']>): ReturnType<AddressChecker['compareHosts']> {
    return (await this.#loadChecker()).compareHosts(...args);
  }

  /**
   * Resolves the nodes' host names if aliases can affect access: when the agent offers a network, or the policy has a
   * `record` rule, a rule for a network or a closed upstream.
   */
  async refreshAddresses({ rules }: Policy): Promise<void> {
    const { nodes, resolve = systemResolver } = this.#deps;
    const matters = ({ effect, targets, reservedFor }: Rule): boolean =>
      effect === 'record' || reservedFor !== undefined || targets.some(({ node }) => isNetworkPattern(node));
    if (this.#networks.length > 0 || rules.some(matters)) await nodes.refreshAddresses(resolve);
  }

  #loadChecker(): Promise<AddressChecker> {
    return (this.#checker ??= import('./address-checker.ts').then((file) => new file.AddressChecker(this.#deps)));
  }

  /** Whether a rule may restrict the host under another name. */
  needsAliases(host: DialledHost, policy: Policy): boolean {
    return (
      this.#needsLookup(host, policy) || hasRecordRule(policy) || policy.rules.some(({ reservedFor }) => reservedFor)
    );
  }

  /** Returns the closed upstreams of apps that the dial would reach if they were on the dialled host. */
  #listReservedUpstreams({ address }: DialledHost, { policy, request }: AliasQuery): readonly ReservedUpstream[] {
    if (request.app !== undefined || isUdp(request.port)) return [];
    const portOf = (each: NodeAddress): number | undefined => ('port' in each ? each.port : undefined);
    const apps = policy.rules.flatMap(({ reservedFor }) => reservedFor?.[0] ?? []);
    return [...new Map(apps.map((app) => [formatTarget(app), app])).values()].flatMap(({ node, port }) => {
      const upstream = this.find(node, port);
      if (upstream.kind !== 'listed' || portOf(upstream.address) !== portOf(address)) return [];
      return { alias: { node, port, isListedNode: true, isRecordOnly: true }, address: upstream.address };
    });
  }

  /**
   * Returns the aliases of a listed node that a `record` rule covers: other nodes on the same server, and the addresses
   * of the agent's machine.
   */
  #listRecordedNames({ policy, request, nowMs }: AliasQuery): readonly TargetAlias[] {
    if (request.isListedNode !== true || !hasRecordRule(policy)) return [];
    // Assume SSH, because the port may turn out to be an SSH server.
    const query = { ...request, isSsh: true, groups: [], nowMs };
    return this.#deps.nodes.book.index
      .listNodeAliases(request.node, request.port)
      .filter(({ isRecordOnly }) => isRecordOnly === true)
      .filter((alias) => listAliasRules(policy, query, [alias]).length > 0);
  }

  /** A listed node has to be resolved only if a rule restricts a network, which may contain the node. */
  #needsLookup({ networks, allowsSshForwards }: DialledHost, policy: Policy): boolean {
    if (networks !== undefined || allowsSshForwards) return true;
    const restricts =
      this.#restrictsNetworks.get(policy) ??
      policy.rules.some((rule) => isRestrictingRule(rule) && rule.targets.some(({ node }) => isNetworkPattern(node)));
    this.#restrictsNetworks.set(policy, restricts);
    return restricts;
  }
}

function hasRecordRule({ rules }: Policy): boolean {
  return rules.some(({ effect }) => effect === 'record');
}

function formatAddress(address: NodeAddress): string {
  return 'path' in address ? address.path : `${address.host} ${address.port}`;
}
