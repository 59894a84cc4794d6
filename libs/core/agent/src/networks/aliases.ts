/**
 * Finds the restricted aliases of a dialled address: node names, and DNS names that appear literally in policy rules.
 */
import { formatAddressLabel, formatSubnetAddress, isUdp, parseSubnet, portNumber } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import type { Subnet } from '@xylem/base';
import { listInterfaceAddresses } from '@xylem/net';
import { findMfaRequirement, findRestrictingRule, isLoopbackLabel, listRestrictingRules } from '@xylem/policy';
import type { Policy, PolicyQuery, TargetAlias } from '@xylem/policy';
import { isNoSuchName } from '@xylem/net/resolve';
import type { Resolver } from '@xylem/net/resolve';
import { listAddressLabels } from '../nodes/address-book.ts';
import { findSpecialPrefix } from '../nodes/connect.ts';
import type { NodeList } from '../nodes/list.ts';

/** A name that the policy restricts, and a host name or address to which it refers. */
interface RestrictedName {
  readonly alias: TargetAlias;
  readonly host: string;
}

interface FoundAliases {
  readonly aliases: readonly TargetAlias[];
  readonly unresolved: readonly TargetAlias[];
  /** Whether DNS returned an IPv6 address for any restricted name. */
  readonly hasIpv6Name: boolean;
}

const CACHE_MS = 5_000;
/** Maximum number of restricted host names whose addresses are cached. The dialled name itself is never cached. */
const MAX_CACHED_NAMES = 8_192;
const LOOKUP_TIMEOUT_MS = 5_000;
const CONCURRENT_LOOKUPS = 32;

/** Reports whether a deny, record, seal or `mfa` rule covers a port of the queried name, which may be an SSH server. */
export function isRestricted(policy: Policy, query: PolicyQuery, port: number | 'any'): boolean {
  return (
    (findRestrictingRule(policy, { ...query, isSsh: true }, port) ?? findMfaRequirement(policy, query, port)) !==
    undefined
  );
}

/** Parses an IPv6 address or subnet, unless it lies within a special range and so identifies no host. */
function parseOrdinaryIpv6(text: string): Subnet | undefined {
  const subnet = text.includes(':') ? parseSubnet(text) : undefined;
  if (subnet?.bits !== 128) return undefined;
  return subnet.prefix < (findSpecialPrefix(formatSubnetAddress(subnet)) ?? Infinity) ? subnet : undefined;
}

export class AliasFinder {
  readonly #nodes: NodeList;
  readonly #resolve: Resolver;
  readonly #cache = new BoundedMap<string, { readonly at: number; readonly found: Promise<readonly string[]> }>(
    MAX_CACHED_NAMES,
  );
  #own: { readonly at: number; readonly labels: ReadonlySet<string> | undefined } | undefined;

  constructor(nodes: NodeList, resolve: Resolver) {
    this.#nodes = nodes;
    this.#resolve = resolve;
  }

  /** Returns the labels of this machine's addresses, or undefined if a sandbox hides them. */
  listOwnLabels(): ReadonlySet<string> | undefined {
    if (this.#own === undefined || performance.now() - this.#own.at > CACHE_MS) {
      const own = listInterfaceAddresses()?.map(({ address }) => address);
      this.#own = { at: performance.now(), labels: own && new Set(listAddressLabels(own)) };
    }
    return this.#own.labels;
  }

  /**
   * Reports whether two lists have an address of the same host, or returns undefined if the agent cannot tell. All
   * addresses of the agent's own machine count as one host, because one service may listen on all of them.
   */
  isSameHost(first: readonly string[], second: readonly string[]): boolean | undefined {
    const [left, right] = [listAddressLabels(first), listAddressLabels(second)];
    if (left.length === 0 || right.length === 0) return false;
    if (left.some((label) => right.includes(label))) return true;
    const own = this.listOwnLabels();
    const isOwn = (label: string): boolean => own?.has(label) === true || isLoopbackLabel(label);
    return (left.some(isOwn) && right.some(isOwn)) || (own === undefined ? undefined : false);
  }

  /**
   * Returns the restricted names that resolve to one of the addresses, and separately the names that could not be
   * compared with them.
   *
   * @param query The dial, with the port that the agent connects to.
   * @param isAnyPort Whether a restriction on any port counts.
   */
  async find(
    policy: Policy,
    query: PolicyQuery,
    addresses: readonly string[],
    signal: AbortSignal,
    isAnyPort = false,
  ): Promise<FoundAliases> {
    const restricted = this.#listRestrictedNames(policy, query, isAnyPort);
    const aliases: TargetAlias[] = [];
    const unresolved: TargetAlias[] = [];
    let hasIpv6Name = false;
    for (let start = 0; start < restricted.length; start += CONCURRENT_LOOKUPS) {
      const lookups = restricted.slice(start, start + CONCURRENT_LOOKUPS).map(async ({ alias, host }) => {
        const found = signal.aborted ? undefined : await this.#lookUp(host, addresses).catch(() => undefined);
        const isSame = found && this.isSameHost(found, addresses);
        if (isSame === undefined) unresolved.push(alias);
        else if (isSame) aliases.push(alias);
        return found?.some((address) => address !== host && parseOrdinaryIpv6(address) !== undefined);
      });
      if ((await Promise.all(lookups)).includes(true)) hasIpv6Name = true;
    }
    return { aliases, unresolved, hasIpv6Name };
  }

  /** Reports whether a host resolves to one of the addresses. Returns `ifUnknown` if the agent cannot tell. */
  async mayBeHost(host: string, addresses: readonly string[], ifUnknown = true): Promise<boolean> {
    const found = await this.#lookUp(host, addresses).catch(() => undefined);
    return (found && this.isSameHost(found, addresses)) ?? ifUnknown;
  }

  /** Reports whether the policy restricts an IPv6 address or subnet, directly or as the address of a node. */
  restrictsIpv6(policy: Policy, query: PolicyQuery, isAnyPort: boolean): boolean {
    const targets = listRestrictingRules(policy, query).flatMap((rule) => rule.targets);
    const applies = (alias: TargetAlias): boolean =>
      isRestricted(policy, { ...query, ...alias }, isAnyPort ? 'any' : alias.port);
    return (
      targets
        .flatMap(({ node }) => parseOrdinaryIpv6(node) ?? [])
        .some((subnet) => applies({ node: formatAddressLabel(subnet), port: query.port, isListedNode: false })) ||
      this.#listRestrictedNames(policy, query, isAnyPort).some(
        ({ host, alias }) => parseOrdinaryIpv6(host) !== undefined && applies(alias),
      )
    );
  }

  #listRestrictedNames(policy: Policy, query: PolicyQuery, isAnyPort: boolean): readonly RestrictedName[] {
    const rules = listRestrictingRules(policy, query);
    if (rules.length === 0 && !isAnyPort) return [];
    const { port } = query;
    const patterns = new Set(rules.flatMap(({ targets }) => targets.map(({ node }) => node)));
    const names = [...patterns]
      .filter((pattern) => pattern.includes('.') && !/[*/]/.test(pattern))
      .map((host) => ({ host, alias: { node: host, port, isListedNode: false } }));
    // Skip other nodes if a listed node was dialled, because nodes may share an address on purpose. Only `record` rules
    // and closed upstreams carry over between nodes, and `NetworkGate` handles those.
    const nodes = query.isListedNode === true ? [] : this.#listNodeNames(port);
    return [...names, ...nodes].filter(({ alias, host }) => {
      // Include every node that needs no DNS lookup, restricted or not, because a root proxy also checks these aliases
      // against rules that are added later.
      if (isAnyPort && parseSubnet(host) !== undefined) return true;
      return isRestricted(policy, { ...query, ...alias }, isAnyPort ? 'any' : alias.port);
    });
  }

  /**
   * Lists the node aliases that a dial to `port` could have. Each host of each node is paired with `port` itself, and
   * with every listed port that forwards to `port`.
   */
  #listNodeNames(port: number): readonly RestrictedName[] {
    return [...this.#nodes.addresses].flatMap(([node, ports]) => {
      const found = new Map<string, RestrictedName>();
      for (const [listed, address] of ports) {
        if ('path' in address) continue;
        const isForwarded = address.port === portNumber(port) && isUdp(listed) === isUdp(port);
        for (const each of isForwarded ? [port, listed] : [port])
          found.set(`${address.host} ${each}`, { host: address.host, alias: { node, port: each, isListedNode: true } });
      }
      return [...found.values()];
    });
  }

  /**
   * Resolves `host` through a cache. Rejects if a query fails for an address family needed to compare with `compared`.
   */
  #lookUp(host: string, compared: readonly string[]): Promise<readonly string[]> {
    if (parseSubnet(host.replace(/%.*/, '')) !== undefined) return Promise.resolve([host]);
    if (host === 'localhost') return Promise.resolve(['127.0.0.1']);
    const families = compared.some((address) => address.includes(':') && address !== '::1') ? 'both' : 'ipv4';
    const key = `${host} ${families}`;
    const cached = this.#cache.get(key);
    if (cached !== undefined && performance.now() - cached.at < CACHE_MS) return cached.found;
    const found = this.#resolve(host, AbortSignal.timeout(LOOKUP_TIMEOUT_MS), families).catch((error: unknown) => {
      if (isNoSuchName(error)) return [];
      throw error;
    });
    this.#cache.set(key, { at: performance.now(), found });
    return found;
  }
}
