import type { MethodDefinition } from '@grpc/grpc-js';
import type { ProxyRunner, SiteProxyRecord } from '@xylem/discovery';
import type { access } from '@xylem/wire/access';
import { PeerService } from '@xylem/wire/peer';
import { RegistryService } from '@xylem/wire/registry';
import type { RegistryChannel } from '../registry/registry-channel.ts';
import type { ClusterRoster } from '../registry/roster.ts';
import type { Peer } from './peer.ts';
import type { CallablePeers } from './peers.ts';

export interface EveryProxyDeps {
  readonly peers: CallablePeers;
  readonly runner: Pick<ProxyRunner, 'siteLists'>;
  readonly link: Pick<RegistryChannel, 'unary'>;
  readonly callRegistry: ClusterRoster['callRegistry'];
}

/**
 * The peers and the site proxies, for answers that must cover every root proxy. A site proxy is called through the
 * registry that has its session. It never receives a dial or a relayed connection.
 */
export class EveryProxy implements CallablePeers {
  readonly #deps: EveryProxyDeps;

  constructor(deps: EveryProxyDeps) {
    this.#deps = deps;
  }

  names(): readonly string[] {
    return [...this.#deps.peers.names(), ...this.#listSiteProxies().map(({ id }) => id)];
  }

  get(proxy: string): Pick<Peer, 'unary'> {
    return this.#deps.peers.get(proxy) ?? { unary: (...call) => this.#callSiteProxy(proxy, ...call) };
  }

  /** Resolves to undefined if there are no site proxies. Never rejects. */
  async describeSiteProxies(withinMs: number): Promise<access.SiteProxyStatuses | undefined> {
    const entries = this.#listSiteProxies().map(async ({ id: name, site, address }) => {
      const answer = await this.#callSiteProxy(name, PeerService.describe, {}, withinMs).catch(() => undefined);
      const { answered = false, tunnels = [], openConnections = 0, problems = [] } = answer?.status ?? {};
      const agents = [...new Set(tunnels.map(({ agent }) => agent))];
      const warnings = answer?.status?.warnings?.entries ?? [];
      return { name, site, address, answered, agents, openConnections, problems: [...problems, ...warnings] };
    });
    return entries.length === 0 ? undefined : { entries: await Promise.all(entries) };
  }

  #listSiteProxies(): readonly (SiteProxyRecord & { readonly site: string })[] {
    return [...this.#deps.runner.siteLists.values()].flatMap(({ site, proxies }) =>
      proxies.map((each) => ({ ...each, site })),
    );
  }

  async #callSiteProxy<Request, Response>(
    proxy: string,
    method: MethodDefinition<Request, Response>,
    request: Request,
    withinMs: number,
  ): Promise<Response> {
    const { link, callRegistry } = this.#deps;
    const call = { proxy, path: method.path, request: method.requestSerialize(request) };
    let { kind } = await link.unary(RegistryService.callSiteProxy, call, withinMs);
    if (kind?.$case === 'elsewhere')
      ({ kind } = await callRegistry(kind.value, RegistryService.callSiteProxy, call, withinMs));
    if (kind?.$case !== 'response') throw new Error('it is moving to another registry; try again');
    return method.responseDeserialize(kind.value);
  }
}
