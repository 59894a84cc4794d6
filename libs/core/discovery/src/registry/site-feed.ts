import type { LeafId } from '@xylem/base';
import type { SiteList } from '../shared/gossip.ts';
import type { ClusterView, ViewChanges } from './cluster-view.ts';
import type { Reactor } from './reactor.ts';
import type { MemberSession, MemberSessionTable } from './session.ts';

/**
 * Streams the records of site proxies. A site proxy receives a view of itself and its claim. Every other root proxy
 * receives one list for each site, which it passes on to that site's agents. The view that ViewFeed streams does not
 * change, so a site proxy that comes and goes causes no gossip to any other site.
 */
export class SiteFeed {
  readonly #reactor: Reactor;
  readonly #view: ClusterView;
  readonly #sessions: MemberSessionTable;
  /** A list keeps its revision until it changes. An empty list tells the agents that the last site proxy has left. */
  readonly #lists = new Map<LeafId, SiteList>();
  /** Counts the changes of `#lists`. It starts above that of a new session, which may hold lists from elsewhere. */
  #version = 1;

  /** @param view The view of the site proxies. */
  constructor(reactor: Reactor, view: ClusterView, sessions: MemberSessionTable) {
    this.#reactor = reactor;
    this.#view = view;
    this.#sessions = sessions;
  }

  changed({ seenMembers, claims }: ViewChanges): void {
    for (const proxy of [...seenMembers, ...[...claims.values()].map((claim) => claim.proxy)])
      for (const session of this.#sessions.of(proxy)) if (session.feed === 'current') session.feed = 'stale';
    if (seenMembers.size === 0) return;
    const members = this.#view.members();
    for (const site of new Set([...this.#lists.keys(), ...members.flatMap((each) => each.site ?? [])])) {
      const own = members.filter((each) => each.site === site);
      const proxies = own.map(({ record, tunnelAddress }) => ({ ...record, address: tunnelAddress }));
      if (isSameList(proxies, this.#lists.get(site)?.proxies)) continue;
      this.#lists.set(site, { site, revision: this.#view.revision, proxies });
      this.#version += 1;
    }
  }

  /** Makes the next `flush` send the lists again, so that they are signed again. Forgets the empty ones. */
  repeat(): void {
    if (this.#lists.size > 0) this.#version += 1;
    for (const [site, { proxies }] of this.#lists) if (proxies.length === 0) this.#lists.delete(site);
  }

  /** Sends what is pending. Call it after every event. */
  flush(): void {
    for (const session of this.#sessions.all()) {
      if (session.feed === 'none' || !session.flowing) continue;
      if (session.hello?.site !== undefined) this.#sendOwnView(session);
      else if (session.hello?.readsSiteLists === true && session.siteVersion !== this.#version)
        this.#sendLists(session);
    }
  }

  #sendLists(session: MemberSession): void {
    session.siteVersion = this.#version;
    const message = { type: 'siteListsReceived', lists: [...this.#lists.values()] } as const;
    this.#reactor.emit({ type: 'send', session: session.id, message });
  }

  #sendOwnView(session: MemberSession): void {
    const { attached } = session;
    if (attached === undefined || session.feed !== 'stale') return;
    const { proxy } = attached.hello;
    if (this.#view.member(proxy)?.incarnation !== attached.incarnation) return;
    session.feed = 'current';
    const { members, ...rest } = this.#view.full(this.#view.revision, proxy);
    const view = { ...rest, members: members.filter(({ record }) => record.id === proxy) };
    this.#reactor.emit({ type: 'send', session: session.id, message: { type: 'viewReceived', view } });
  }
}

function isSameList(next: SiteList['proxies'], previous: SiteList['proxies'] = []): boolean {
  const format = (proxies: SiteList['proxies']): string =>
    proxies.map(({ id, incarnation, state, address }) => `${id} ${incarnation} ${state} ${address}`).join();
  return format(next) === format(previous);
}
