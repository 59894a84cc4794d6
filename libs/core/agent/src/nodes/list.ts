import { isDeepStrictEqual } from 'node:util';
import { isUdp, formatPort } from '@xylem/base';
import type { ProxyProtocolVersion } from '@xylem/net';
import { parseServiceAddress } from '@xylem/service';
import type { ServiceAddress } from '@xylem/service';
import { formatLabels, encodeReportedLabels } from '@xylem/policy/labels';
import type { Labels } from '@xylem/policy/labels';
import { KUBERNETES_NODE } from '@xylem/policy';
import { tunnel } from '@xylem/wire';
import type { Resolver } from '@xylem/net/resolve';
import { AddressBook } from './address-book.ts';

export const DATABASE_PORTS = { postgres: 5432, mysql: 3306 } as const;

/** An entry of `databases`, with its defaults applied. `databaseSchema` describes the keys. */
export interface DatabaseEntry {
  readonly name: string;
  readonly protocol: keyof typeof DATABASE_PORTS;
  readonly address: string;
  readonly port: number;
  readonly user: string;
  readonly passwordFile?: string | undefined;
  readonly passwordCommand?: readonly string[] | undefined;
  readonly database?: string | undefined;
  readonly tls: 'verify-full' | 'verify-ca' | 'require' | 'off';
  readonly caFile?: string | undefined;
  readonly serverName?: string | undefined;
  readonly fixedAccount: boolean;
  readonly accountSite?: string | undefined;
  readonly secretFile?: string | undefined;
  readonly labels?: Labels | undefined;
}

export interface ListedNode {
  readonly name: string;
  /** Self-reported labels, for display and search. */
  readonly labels?: Labels | undefined;
  /** Set for the Kubernetes API server that the agent offers. */
  readonly isCluster?: boolean;
  /** Set for a database to which the agent logs users in. */
  readonly database?: DatabaseEntry;
  readonly ports: readonly {
    readonly port: number;
    readonly address: string;
    readonly proxyProtocol?: ProxyProtocolVersion;
  }[];
}

/** Where a node's port is forwarded to, and which PROXY header the service there expects. */
export type NodeAddress = ServiceAddress & {
  readonly proxyProtocol?: ProxyProtocolVersion;
  /** The IP addresses of the host, if they have already been resolved and checked. Only these are dialled. */
  readonly resolved?: readonly string[];
  /** The other addresses from the same lookup. They are never dialled, but rules that cover them apply. */
  readonly undialled?: readonly string[];
};

export type NodeLookup =
  | { readonly kind: 'listed'; readonly port: number; readonly address: NodeAddress }
  | { readonly kind: 'no-such-node'; readonly detail: string }
  | { readonly kind: 'invalid'; readonly detail: string };

/** Root proxies accept an agent's hello up to 128 KiB; its other fields take less than 512 bytes. */
export const MAX_NODE_LIST_BYTES = 128 * 1_024 - 512;
/**
 * Size limit of a node list that includes the owner's restrictions; it leaves room for the networks. A larger list is
 * advertised without the restrictions, which are still enforced.
 */
const MAX_RESTRICTED_LIST_BYTES = 110 * 1_024;
const SSH_PORT = 22;
const LOOPBACK = /^(?:localhost|127\.[\d.]+|::1)$/;

function isOnThisMachine(address: ServiceAddress): boolean {
  return 'path' in address || LOOPBACK.test(address.host);
}

/** Allowlist of the nodes that may be dialled. */
export class NodeList {
  readonly book = new AddressBook();
  readonly #machine: string;
  readonly #unconfirmed = new Set<string>();
  readonly #watchers = new Set<() => void>();
  #isSshServer: (node: string, port: number) => boolean = () => false;
  /** Called when `offered` has changed because of a database's state, a node's addresses or its SSH ports. */
  onChanged: () => void = () => undefined;
  /** Whether a missing node may come back, because service discovery is temporarily without an answer. */
  mayReturn: (name: string) => boolean = () => false;
  #nodes: ReadonlyMap<string, ReadonlyMap<number, NodeAddress>> = new Map();
  /** Sorted node list that is advertised to root proxies. Each change replaces the array. */
  offered: tunnel.Node[] = [];
  /** The result of the last round of `checkApps`. */
  failedAppChecks: tunnel.FailedAppCheck[] = [];
  /** Whether one of the nodes is a Kubernetes API server. */
  offersCluster = false;
  /** The nodes that are databases, by name. */
  databases: ReadonlyMap<string, DatabaseEntry> = new Map();

  /**
   * @param machine Fingerprint of this machine, advertised for nodes with a loopback or Unix socket address.
   * @throws Error if an address is invalid, which configuration validation should have caught.
   */
  constructor(nodes: readonly ListedNode[], machine: string) {
    this.#machine = machine;
    this.replace(nodes);
  }

  /** Replaces all nodes. Throws if an address is invalid. */
  replace(nodes: readonly ListedNode[]): void {
    this.#nodes = new Map(nodes.map(({ name, ports }) => [name, parseAddresses(name, ports)]));
    this.book.update(this.#nodes);
    const labels = new Map(nodes.flatMap((node) => (node.labels ? [[node.name, formatLabels(node.labels)]] : [])));
    this.offersCluster = nodes.some(({ isCluster }) => isCluster === true);
    this.databases = new Map(nodes.flatMap(({ name, database }) => (database ? [[name, database]] : [])));
    this.offered = [...this.#nodes]
      .map(([name, ports]) => ({
        name,
        ports: [...ports.keys()].sort((a, b) => a - b),
        machine: [...ports.values()].some(isOnThisMachine) ? this.#machine : '',
        ...(name === KUBERNETES_NODE && { isCluster: this.offersCluster }),
        ...(this.databases.has(name) && { databaseProtocol: this.databases.get(name)?.protocol }),
        ...(this.#unconfirmed.has(name) && { hasUnconfirmedRevocation: true }),
        ...encodeReportedLabels(labels.get(name) ?? []),
      }))
      .map((node) => this.#withSshPorts(node))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
    for (const check of this.#watchers) check();
  }

  /** Calls `onGone` if a listed port is removed or gets another address. Returns a function that stops watching. */
  watch(name: string, port: number, onGone: () => void): () => void {
    const address = this.#nodes.get(name)?.get(port);
    const check = (): void => {
      if (address !== undefined && !isDeepStrictEqual(this.#nodes.get(name)?.get(port), address)) onGone();
    };
    this.#watchers.add(check);
    return () => void this.#watchers.delete(check);
  }

  /** Returns the node addresses to advertise, limited to the space that remains after `offered` and `reservedBytes`. */
  reportAddresses(reservedBytes: number): tunnel.AddressReport {
    const used = tunnel.Offer.encode({ nodes: this.offered }).finish().length;
    const report = this.book.report(MAX_NODE_LIST_BYTES - reservedBytes - used);
    if (this.failedAppChecks.length === 0) return report;
    const whole = { ...report, failedAppChecks: { checks: this.failedAppChecks } };
    return tunnel.AddressReport.encode(whole).finish().length <= MAX_NODE_LIST_BYTES - reservedBytes - used
      ? whole
      : report;
  }

  /** Resolves the nodes' names if that is due, and advertises any change. Never rejects. */
  async refreshAddresses(resolve: Resolver): Promise<void> {
    if (!(await this.book.refresh(resolve))) return;
    this.offered = [...this.offered];
    this.onChanged();
  }

  /** Sets how to tell whether an SSH server has been found on a port. Call it before the nodes are advertised. */
  findSshServers(isSshServer: (node: string, port: number) => boolean): void {
    this.#isSshServer = isSshServer;
    this.offered = this.offered.map((node) => this.#withSshPorts(node));
  }

  /** Updates the advertised SSH ports of a node. Returns whether the list has changed. */
  foundSshServer(name: string, port: number): boolean {
    if (port === SSH_PORT || !this.#nodes.has(name)) return false;
    this.offered = this.offered.map((node) => (node.name === name ? this.#withSshPorts(node) : node));
    return true;
  }

  setUnconfirmedRevocation(name: string, isUnconfirmed: boolean): void {
    if (this.#unconfirmed.has(name) === isUnconfirmed) return;
    if (!this.#unconfirmed.delete(name)) this.#unconfirmed.add(name);
    this.offered = this.offered.map((node) =>
      node.name === name ? { ...node, hasUnconfirmedRevocation: isUnconfirmed } : node,
    );
    this.onChanged();
  }

  /**
   * Advertises which nodes the site's owner has closed, locked or temporarily opened. Replacing the nodes clears this
   * information.
   */
  setRestrictions(describe: (node: string) => string | undefined, findEnd: (node: string) => number | undefined): void {
    if (
      this.offered.every((node) => node.restriction === describe(node.name) && node.openUntilMs === findEnd(node.name))
    )
      return;
    const nodes = this.offered.map((node) => ({
      ...node,
      restriction: describe(node.name),
      openUntilMs: findEnd(node.name),
    }));
    const fits = tunnel.Offer.encode({ nodes }).finish().length <= MAX_RESTRICTED_LIST_BYTES;
    this.offered = fits ? nodes : nodes.map((node) => ({ ...node, restriction: undefined, openUntilMs: undefined }));
  }

  #withSshPorts(node: tunnel.Node): tunnel.Node {
    const ports = node.ports.filter((port) => port !== SSH_PORT && this.#isSshServer(node.name, port));
    return ports.length === 0 ? node : { ...node, sshPorts: { ports } };
  }

  /** The address of each port of each node. */
  get addresses(): ReadonlyMap<string, ReadonlyMap<number, NodeAddress>> {
    return this.#nodes;
  }

  /** Looks up the address of a node's port. Port 0 selects the node's only TCP port. */
  find(name: string, port: number): NodeLookup {
    const ports = this.#nodes.get(name);
    if (ports === undefined) return { kind: 'no-such-node', detail: 'this agent does not offer that node' };
    const [only, ...more] = [...ports.keys()].filter((each) => !isUdp(each));
    const wanted = port === 0 && more.length === 0 ? only : port;
    const address = ports.get(wanted ?? 0);
    if (wanted !== undefined && address !== undefined) return { kind: 'listed', port: wanted, address };
    if (port !== 0) return { kind: 'no-such-node', detail: `node ${name} has no port ${formatPort(port)}` };
    const names = [...ports.keys()].map(formatPort).join(', ');
    return { kind: 'invalid', detail: `specify a port for node ${name}, one of: ${names}` };
  }
}

function parseAddresses(name: string, ports: ListedNode['ports']): ReadonlyMap<number, NodeAddress> {
  return new Map(
    ports.map(({ port, address, proxyProtocol }) => {
      const parsed = parseServiceAddress(address);
      if (parsed === undefined) throw new Error(`node ${name}: invalid address ${JSON.stringify(address)}`);
      return [port, { ...parsed, ...(proxyProtocol && { proxyProtocol }) }];
    }),
  );
}
