import { isUnsupportedAgent } from '@xylem/status/upgrades';
import type { tunnel } from '@xylem/wire';
import type { access } from '@xylem/wire/access';
import { withVisibleNetworks } from './visible-networks.ts';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import type { Delegation } from '@xylem/base';
import { findScopeDenial } from '@xylem/policy';

type Nodes = readonly tunnel.Node[];

/** Filters status responses to the nodes and ports that a user may dial. Administrators see everything. */
export class VisibleNodes {
  readonly #authorizer: DialAuthorizer;
  readonly #user: string;
  readonly #delegation: Delegation | undefined;
  readonly #all: boolean;

  constructor(authorizer: DialAuthorizer, user: string, delegation?: Delegation) {
    this.#authorizer = authorizer;
    this.#user = user;
    this.#delegation = delegation;
    this.#all = delegation === undefined && authorizer.mayAudit(user);
  }

  /** @param leaf The site that was asked for, or empty for all. */
  list(list: access.ListNodesResponse, leaf = ''): access.ListNodesResponse {
    const absent = this.#visible(list.absent);
    // A notice about one site's offline machines would confirm that a hidden site exists.
    const omission = leaf !== '' && absent.length === 0 ? undefined : list.omission;
    return {
      ...list,
      leaves: this.#visible(list.leaves),
      absent,
      omission: this.#authorizer.suspension(this.#user) ?? omission,
    };
  }

  /**
   * Omits the tunnels of leaf clusters in which the user may not dial any node, to hide those clusters' names and
   * agents.
   */
  status(whole: access.GetStatusResponse): access.GetStatusResponse {
    if (this.#all) return whole;
    const proxies = whole.proxies.map((proxy) => ({
      ...proxy,
      retention: undefined,
      warnings: undefined,
      tunnels: this.#visible(proxy.tunnels.filter(({ software = '' }) => !isUnsupportedAgent(software))).map(
        withoutReasons,
      ),
    }));
    // Hide ACME errors, because they can name apps and published hosts that the user may not access.
    const web = whole.control?.webCertificate;
    const webCertificate = web && { ...web, failures: [] };
    const entries = whole.control?.warnings?.entries.filter(({ component }) => component !== 'notifications');
    const control = whole.control && {
      ...whole.control,
      webCertificate,
      warnings: entries && { entries },
      registriesWithoutAuditFile: [],
    };
    return { ...whole, proxies, control, absent: this.#visible(whole.absent) };
  }

  /** Omits the entries that have no target that the user may dial. */
  #visible<Entry extends { readonly leaf: string; readonly nodes: tunnel.Node[] }>(entries: readonly Entry[]): Entry[] {
    if (this.#all) return [...entries];
    return entries
      .map((entry) => ({ ...entry, nodes: this.#nodes(entry.leaf, entry.nodes) }))
      .map((entry) =>
        this.#delegation ? { ...entry, networks: undefined } : withVisibleNetworks(this.#authorizer, this.#user, entry),
      )
      .filter(({ nodes, networks }) => nodes.length > 0 || networks !== undefined);
  }

  #nodes(leaf: string, nodes: Nodes): tunnel.Node[] {
    return nodes
      .map(({ sshPorts: _sshPorts, hasUnconfirmedRevocation: _unconfirmed, ...node }) => ({
        ...node,
        ports: node.ports.filter((port) => this.#mayDial(leaf, node, port)),
      }))
      .filter(({ ports }) => ports.length > 0);
  }

  #mayDial(leaf: string, { name: node, databaseProtocol }: tunnel.Node, port: number): boolean {
    if (findScopeDenial(this.#delegation, { leaf, node, port }) !== undefined) return false;
    return this.#authorizer.mayList({ user: this.#user, leaf, node, port, isDatabase: databaseProtocol !== undefined });
  }
}

/** An agent's explanation of why it has no claim names the machine that has it, which may be hidden from the user. */
function withoutReasons(status: access.TunnelStatus): access.TunnelStatus {
  const { pool } = status;
  return { ...status, pool: pool && { ...pool, entries: pool.entries.map((entry) => ({ ...entry, why: '' })) } };
}
