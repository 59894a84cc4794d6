/** Resolves a dial's host once, checks its addresses against the offered networks, and finds the host's other names. */
import { isIP, isIPv4 } from 'node:net';
import { containsSubnet, foldCase, formatSubnetAddress, isUdp, parseSubnet, udpPort } from '@xylem/base';
import { listRestrictingRules } from '@xylem/policy';
import type { GrantRequest, Policy, PolicyQuery, TargetAlias } from '@xylem/policy';
import { systemResolver } from '@xylem/net/resolve';
import type { Resolver } from '@xylem/net/resolve';
import { listAddressLabels } from '../nodes/address-book.ts';
import {
  MAX_ADDRESSES,
  findSpecialPrefix,
  isSpecialAddress,
  nodeDialFailure,
  orderAddresses,
  resolveChecked,
  resolveUnchecked,
} from '../nodes/connect.ts';
import type { NodeDialFailure } from '../nodes/connect.ts';
import type { NodeAddress, NodeList } from '../nodes/list.ts';
import { AliasFinder, isRestricted } from './aliases.ts';
import { inferPort, isSameSocket, listDatabasePorts } from './database-ports.ts';
import type { DatabasePort } from './database-ports.ts';
import { listOfferedSubnets } from './schema.ts';
import type { OfferedNetwork } from './schema.ts';

export interface AddressCheckerDeps {
  readonly nodes: NodeList;
  readonly resolve: Resolver | undefined;
  /** The port of `ops.listen`, which no network exposes. */
  readonly opsPort: number;
}

/** The host of a dial that has passed the policy check for the dialled name. */
export interface DialledHost {
  readonly address: NodeAddress;
  /** The networks that offer the target, or undefined if it is a listed node. */
  readonly networks: readonly OfferedNetwork[] | undefined;
  /**
   * Whether the connection can open SSH forwards. These can reach any port, so restrictions on every port of the host
   * apply.
   */
  readonly allowsSshForwards: boolean;
}

export interface ResolvedHost {
  readonly kind: 'resolved';
  /** Holds the only IP addresses to which the agent may connect. */
  readonly address: NodeAddress;
  /** The host's addresses, and its other names that the policy restricts. */
  readonly aliases: readonly TargetAlias[];
}

/** The access request, and the policy whose restricted names are compared with the dialled host. */
export interface AliasQuery {
  readonly policy: Policy;
  readonly request: GrantRequest;
  readonly nowMs: number;
  /** Whether the connection is already open. */
  readonly isOpen?: boolean;
}

/** The closed upstream of an app: its name in the policy, and the address to which that name leads. */
export interface ReservedUpstream {
  readonly alias: TargetAlias;
  readonly address: NodeAddress;
}

const SPECIAL_ADDRESS = nodeDialFailure(
  'denied',
  "its address is a loopback, link-local or other special address; to allow it, list that address or range under subnets in the agent's configuration",
);
const OUTSIDE_SUBNETS = nodeDialFailure(
  'denied',
  "the name resolves to an address outside the offered subnets; to allow it, add its subnet to the same entry of networks in the agent's configuration",
);
const OWN_METRICS = nodeDialFailure('denied', "it is the agent's own metrics address (ops.listen)");
const UNKNOWN_ALIASES = nodeDialFailure(
  'unreachable',
  'the agent cannot resolve a host name that the policy restricts, so it cannot rule out that this is the same host; check DNS at the site',
);
const UNKNOWN_OWN_ADDRESSES = nodeDialFailure(
  'unreachable',
  "the agent cannot list its machine's addresses, so it cannot rule out that this is a restricted host; allow AF_NETLINK in the agent's sandbox (RestrictAddressFamilies in systemd)",
);
const NEEDS_AAAA = 'the policy restricts IPv6 addresses, so DNS at the site must answer both A and AAAA queries';

export class AddressChecker {
  readonly #deps: AddressCheckerDeps;
  readonly #resolve: Resolver;
  readonly #aliases: AliasFinder;

  constructor(deps: AddressCheckerDeps) {
    this.#deps = deps;
    this.#resolve = deps.resolve ?? systemResolver;
    this.#aliases = new AliasFinder(deps.nodes, this.#resolve);
  }

  /** Returns the databases on the host that has these addresses. */
  async findDatabases(
    addresses: readonly string[],
    candidates = listDatabasePorts(this.#deps.nodes),
  ): Promise<readonly DatabasePort[]> {
    const matches = await Promise.all(candidates.map(({ host }) => this.#aliases.mayBeHost(host, addresses)));
    return candidates.filter((_, index) => matches[index] === true);
  }

  /**
   * Reports whether an address may be on the same host as one of `nodes`. Also returns the address, pinned to the IP
   * addresses that were compared.
   */
  async compareHosts(
    address: NodeAddress,
    nodes: readonly string[],
    signal: AbortSignal,
  ): Promise<{ readonly address: NodeAddress; readonly mayBeSame: boolean } | NodeDialFailure> {
    const hostOf = (each: NodeAddress): string => ('path' in each ? 'localhost' : foldCase(each.host));
    const resolved = 'path' in address ? ['127.0.0.1'] : await resolveChecked(address, this.#resolve, signal);
    if ('kind' in resolved) return resolved;
    const all = [...resolved, ...(address.undialled ?? [])];
    const hosts = new Set(
      nodes.flatMap((name) => [...(this.#deps.nodes.addresses.get(name)?.values() ?? [])].map(hostOf)),
    );
    const matches = await Promise.all([...hosts].map((host) => this.#aliases.mayBeHost(host, all)));
    return { address: { ...address, resolved }, mayBeSame: hosts.has(hostOf(address)) || matches.includes(true) };
  }

  /**
   * Refuses an address that leads directly to a configured database. Otherwise returns the address, pinned to the IP
   * addresses that were checked.
   */
  async excludeDatabases(
    address: NodeAddress,
    leaf: string,
    signal: AbortSignal,
  ): Promise<NodeAddress | NodeDialFailure> {
    const refuse = ({ node }: DatabasePort): NodeDialFailure =>
      nodeDialFailure(
        'denied',
        `this port is reserved for the database ${node}.${leaf}; use xylem db connect ${node}.${leaf}`,
      );
    const all = listDatabasePorts(this.#deps.nodes);
    for (const database of all) {
      if (database.path !== undefined && 'path' in address && (await isSameSocket(database.path, address.path)))
        return refuse(database);
    }
    const candidates = all.filter(({ port }) => port === inferPort(address));
    if (candidates.length === 0) return address;
    const resolved = 'path' in address ? ['127.0.0.1'] : await resolveChecked(address, this.#resolve, signal);
    if ('kind' in resolved) return resolved;
    // Also compare host names, because a name may resolve to different addresses on each lookup.
    const named = candidates.find(({ host }) => 'host' in address && foldCase(host) === foldCase(address.host));
    const [database = named] = await this.findDatabases(resolved, candidates);
    return database === undefined ? { ...address, resolved } : refuse(database);
  }

  /**
   * Adds the names of those `upstreams` that are the dialled server, and pins the addresses that were compared. A failed
   * lookup refuses a new dial, but does not close an open connection.
   *
   * @param upstreams Those with the dialled TCP port, or all Unix sockets if a socket was dialled.
   */
  async addReservedNames(
    { address, aliases }: ResolvedHost,
    upstreams: readonly ReservedUpstream[],
    isOpen: boolean,
    signal: AbortSignal,
  ): Promise<ResolvedHost | NodeDialFailure> {
    const resolved = 'path' in address ? ['127.0.0.1'] : await resolveChecked(address, this.#resolve, signal);
    if ('kind' in resolved) return resolved;
    const isSame = async ({ address: other }: ReservedUpstream): Promise<boolean> => {
      if ('path' in other) return 'path' in address && isSameSocket(other.path, address.path);
      if ('host' in address && foldCase(other.host) === foldCase(address.host)) return true;
      return this.#aliases.mayBeHost(other.host, [...resolved, ...(address.undialled ?? [])], !isOpen);
    };
    const matches = await Promise.all(upstreams.map(isSame));
    const names = upstreams.flatMap(({ alias }, index) => (matches[index] === true ? alias : []));
    return { kind: 'resolved', address: { ...address, resolved }, aliases: [...aliases, ...names] };
  }

  /** Resolves a host, or returns the reason to refuse it. Never rejects. */
  async check(
    host: DialledHost,
    asked: AliasQuery,
    signal: AbortSignal,
    waitsForAaaa = false,
  ): Promise<ResolvedHost | NodeDialFailure> {
    const { address, networks, allowsSshForwards } = host;
    const { policy, request, nowMs, isOpen = false } = asked;
    if ('path' in address) return { kind: 'resolved', address, aliases: [] };
    const port = isUdp(request.port) ? udpPort(address.port) : address.port;
    const query = { ...request, port, groups: [], nowMs };
    const needsLookup = address.resolved === undefined && isIP(address.host) === 0;
    const needsIpv6 = needsLookup && (waitsForAaaa || this.#aliases.restrictsIpv6(policy, query, allowsSshForwards));
    const resolve = this.#resolverFor(policy, query, needsIpv6, isOpen);
    const found = await (networks === undefined ? resolveChecked : resolveUnchecked)(address, resolve, signal);
    if ('kind' in found)
      return needsIpv6 && found.outcome !== 'denied' ? { ...found, detail: `${found.detail}; ${NEEDS_AAAA}` } : found;
    const resolved = networks === undefined ? found : selectOffered(found, networks, isIP(address.host) === 0);
    if ('kind' in resolved) return resolved;
    // Rules also apply to addresses that are not dialled, because a host that is denied by its IPv4 address may also
    // have IPv6. Undialled special addresses are omitted, because they do not identify the host. Dialled addresses come
    // first, so that the limit never drops them.
    const ordinary = orderAddresses(found.filter((each) => !isSpecialAddress(each)));
    const all = [...new Set([...resolved, ...ordinary, ...(address.undialled ?? [])])].slice(0, MAX_ADDRESSES);
    const isOpsPort = networks !== undefined && port === this.#deps.opsPort;
    const isOwnMetrics = isOpsPort && this.#aliases.isSameHost(resolved, ['127.0.0.1']);
    if (isOwnMetrics !== false) return isOwnMetrics === true ? OWN_METRICS : UNKNOWN_OWN_ADDRESSES;
    const {
      aliases: named,
      unresolved,
      hasIpv6Name,
    } = await this.#aliases.find(policy, query, all, signal, allowsSshForwards);
    // A restricted name that failed to resolve might be this host, so refuse a new dial to the restricted ports. An
    // open connection keeps the aliases that it already had.
    const isUnknown = unresolved.some((alias) => isRestricted(policy, { ...query, ...alias }, alias.port));
    if (isUnknown && !isOpen)
      return this.#aliases.listOwnLabels() === undefined ? UNKNOWN_OWN_ADDRESSES : UNKNOWN_ALIASES;
    // The lookup may have missed a late AAAA answer that contains a restricted name's address. Check again, this time
    // waiting for the AAAA answer.
    if (hasIpv6Name && needsLookup && !needsIpv6 && found.every((each) => isIPv4(each)))
      return this.check(host, asked, signal, true);
    const assumed = isOpen
      ? unresolved.filter(({ node }) => request.aliases.some((known) => known.node === node))
      : unresolved;
    const hostName = foldCase(address.host).replace(/\.$/, '');
    const hosts = [...listAddressLabels(all), ...(isIP(hostName) === 0 && hostName.includes('.') ? [hostName] : [])];
    const aliases = [...named, ...assumed, ...hosts.map((node) => ({ node, port }))];
    const undialled = all.filter((each) => !resolved.includes(each));
    return { kind: 'resolved', address: { ...address, resolved, ...(undialled.length > 0 && { undialled }) }, aliases };
  }

  /**
   * Returns a resolver for the dialled host. For a new dial, the resolver fails rather than omit an address family that
   * the policy may restrict.
   */
  #resolverFor(policy: Policy, query: PolicyQuery, needsIpv6: boolean, isOpen: boolean): Resolver {
    // Accept a partial answer for an open connection. That is safer than failing, which would leave the connection
    // open.
    if (isOpen && needsIpv6)
      return (host, signal) => this.#resolve(host, signal, 'both').catch(() => this.#resolve(host, signal));
    if (isOpen) return this.#resolve;
    if (needsIpv6) return (host, signal) => this.#resolve(host, signal, 'both');
    return async (host, signal) => {
      const found = await this.#resolve(host, signal);
      if (found.some((address) => isIPv4(address)) || listRestrictingRules(policy, query).length === 0) return found;
      // No IPv4 address was found. Look up again, and fail if the cause is a failed A query rather than an IPv6-only
      // host.
      return this.#resolve(host, signal, 'ipv4');
    };
  }
}

/** Returns the addresses that the networks offer, in canonical form and in the order to try them. */
function selectOffered(
  addresses: readonly string[],
  networks: readonly OfferedNetwork[],
  isName: boolean,
): readonly string[] | NodeDialFailure {
  const subnets = listOfferedSubnets(networks, isName);
  const offered: string[] = [];
  let refusal = SPECIAL_ADDRESS;
  for (const text of addresses) {
    const address = parseSubnet(text);
    if (address === undefined) continue;
    const canonical = formatSubnetAddress(address);
    const containing = subnets.filter((subnet) => containsSubnet(subnet, address));
    // A special address counts as listed only if its subnet lies within the special range, which 0.0.0.0/0 does not.
    const special = findSpecialPrefix(canonical);
    if (special !== undefined && !containing.some(({ prefix }) => prefix >= special)) continue;
    if (containing.length > 0) offered.push(canonical);
    else refusal = OUTSIDE_SUBNETS;
  }
  return offered.length > 0 ? orderAddresses(offered) : refusal;
}
