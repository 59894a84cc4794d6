import { BoundedMap } from '@xylem/base/bounded-map';
import {
  findShareDomain,
  findSharedAppHost,
  decodeAppsWithOptions,
  indexIdentityHeaders,
  isReservedAppName,
  isShareSite,
  isWildcard,
  listRuleApps,
  resolveAppKey,
} from '@xylem/policy';
import type { FoundApp, Policy, WebApp } from '@xylem/policy';
import type { registry as wire } from '@xylem/wire/registry';
import type { PublishedDial } from './dial-access-request.ts';
import { RunningShares } from './running-shares.ts';

export type PublicationLists = Pick<wire.Security, 'published'> &
  Partial<
    Pick<wire.Security, 'keyedHosts' | 'appKeys' | 'passthroughHosts' | 'limitedPublications' | 'expiringPublications'>
  >;

const MAX_PAST_APPS = 2_000;

/** The web apps, shares and publications that this root proxy serves. */
export class ServedTargets {
  /** The certificates that HTTPS apps presented on first use. */
  appPins: readonly wire.AppPin[] = [];
  /** Whether browsers get HTTP/2. */
  http2: wire.Security['http2'];
  readonly shares = new RunningShares();
  #sharing: Pick<Policy, 'sharing'> = {};
  /** The publications that users have requested, whether or not the policy allows them. */
  #publications: readonly PublishedDial[] = [];
  /** Published targets that the policy allows, by public port or host name. */
  #published: ReadonlyMap<string, PublishedDial> = new Map();
  #byHost: ReadonlyMap<string, readonly PublishedDial[]> = new Map();
  #apps: ReadonlyMap<string, WebApp> = new Map();
  #unreadableApps: ReadonlySet<string> = new Set();
  readonly #pastApps = new BoundedMap<string, true>(MAX_PAST_APPS);
  #appsWithRules: ReadonlySet<string> = new Set();
  readonly #mayPublish: (dial: PublishedDial) => boolean;

  constructor(mayPublish: (dial: PublishedDial) => boolean) {
    this.#mayPublish = mayPublish;
  }

  /** Returns the host names of the apps whose options this release cannot read. */
  setApps(policy: Policy, appsWithOptions: string): readonly string[] {
    const { apps, unreadable } = decodeAppsWithOptions(appsWithOptions);
    const [before, all] = [this.#apps, [...(policy.apps ?? []), ...apps]];
    const served = new Map(all.map(([host, app]) => [host, { ...app, ...policy.appExtras?.get(host) }]));
    const headers = indexIdentityHeaders(served);
    this.#apps = new Map(
      [...served].map(([host, app]) => [
        host,
        headers.get(host) === 'plain' ? { ...app, plainIdentityHeaders: true } : app,
      ]),
    );
    for (const host of before.keys()) if (!this.#apps.has(host)) this.#pastApps.set(host, true);
    this.#appsWithRules = new Set(policy.rules.flatMap(listRuleApps).map(({ host }) => host));
    this.#unreadableApps = new Set(unreadable);
    this.#sharing = policy;
    return unreadable;
  }

  setPublications(lists: PublicationLists): void {
    const { published, keyedHosts = [], appKeys = [], passthroughHosts = [], limitedPublications = [] } = lists;
    const keyed = [...keyedHosts, ...appKeys].flatMap(({ published: one, keys, pathKeys, limitedKeys }) =>
      one === undefined ? [] : { ...one, keys: [...keys, ...pathKeys, ...limitedKeys] },
    );
    const passed = passthroughHosts.map((one) => ({ ...one, passthrough: true as const }));
    const limited = [...limitedPublications, ...(lists.expiringPublications ?? [])].flatMap(
      ({ published: one, sources, requiresKey, keys, passthrough, untilMs }) => {
        const limits = { ...(sources.length > 0 && { sources }), ...(untilMs && { untilMs }) };
        return one === undefined
          ? []
          : { ...one, ...limits, ...(requiresKey && { keys }), ...(passthrough && { passthrough }) };
      },
    );
    this.#publications = [...published, ...keyed, ...passed, ...limited].flatMap(({ target, ...rest }) =>
      target === undefined ? [] : { ...target, ...rest },
    );
    this.checkPublications();
  }

  checkPublications(candidates = this.#publications): void {
    const lasting = candidates.filter(({ untilMs = Infinity }) => untilMs > Date.now());
    this.#setAllowed(lasting.filter((one) => !isShareSite(one.leaf) && this.#mayPublish(one)));
  }

  /** Like `checkPublications`, after a change that affects only shares. */
  checkShares(): void {
    this.#setAllowed([...this.#published.values()].filter(({ leaf }) => !isShareSite(leaf)));
  }

  #setAllowed(others: readonly PublishedDial[]): void {
    const allowed = [...others, ...this.shares.listPublications().filter((one) => this.#mayPublish(one))];
    this.#published = new Map(allowed.map((one) => [one.at, one]));
    this.#byHost = Map.groupBy(allowed, ({ at }) => findSharedAppHost(at) ?? at);
  }

  /** The apps by their keys, which include wildcards. Use `findApp` for a host name that a client has sent. */
  get apps(): ReadonlyMap<string, WebApp> {
    return this.#apps;
  }

  /** Returns the app that serves a normalized host name. A wildcard never stands in for an app that cannot be read. */
  findApp(host: string): FoundApp | undefined {
    const key = isWildcard(host) || this.#unreadableApps.has(host) ? undefined : resolveAppKey(this.#apps, host);
    const app = this.#apps.get(key ?? '');
    if (key !== undefined && app !== undefined) return isReservedAppName(key) ? undefined : { key, app };
    const share = this.shares.byHost.get(host);
    return share && { key: host, app: share.app };
  }

  /** Whether a host name is under a domain for shares, but nothing is served there. */
  isVacantShare(host: string): boolean {
    if (findShareDomain(this.#sharing, host) === undefined) return false;
    return this.findApp(host) === undefined && !this.#published.has(host);
  }

  /** Whether an app with this host name was removed while this process ran. */
  hadApp(host: string): boolean {
    return resolveAppKey({ has: (key) => this.#pastApps.get(key) === true }, host) !== undefined;
  }

  /** Whether the policy treats an app differently from the rest of its port. */
  hasOwnRules(app: string): boolean {
    return this.#appsWithRules.has(app) || this.shares.byHost.has(app);
  }

  get published(): ReadonlyMap<string, PublishedDial> {
    return this.#published;
  }

  /**
   * Returns the publication at a host name or, for an app in the policy, the publications that store the app's keys.
   */
  publicationsAt(host: string): readonly PublishedDial[] {
    return this.#byHost.get(host) ?? [];
  }

  /** Removes the published targets that have expired, or whose rule has. */
  dropExpiredPublications(): void {
    this.checkPublications([...this.#published.values()]);
  }

  /** Returns the earliest time after `nowMs` at which a publication or a key expires, or Infinity. */
  findNextExpiry(nowMs: number): number {
    return this.#publications
      .flatMap(({ keys = [], untilMs = Infinity }) => [untilMs, ...keys.map(({ expiresAtMs }) => expiresAtMs)])
      .reduce((next, atMs) => (atMs > nowMs ? Math.min(next, atMs) : next), Infinity);
  }
}
