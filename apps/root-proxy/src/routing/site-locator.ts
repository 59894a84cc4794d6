/** Finds the peers through which a target can be reached, and answers the Locate calls of peers. */
import { setTimeout as delay } from 'node:timers/promises';
import { formatTarget } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import type { ClaimingProxy, RegistryView } from '@xylem/discovery';
import { PeerService } from '@xylem/wire/peer';
import type { peer as wire } from '@xylem/wire/peer';
import { now } from '@xylem/proxy/clock';
import type { PeerPool } from '../peers/peers.ts';
import type { Tunnel } from '../tunnels/tunnel.ts';
import { selectRoute } from './select-route.ts';
import type { RouteQuery } from './select-route.ts';

const LOCATE_MS = 1_000;
/** When the cached Locate responses for a target are older than this, a dial refreshes them in the background. */
const REFRESH_MS = 5_000;
const MAX_LOCATIONS = 10_000;
/** Number of sites that may be searched for at once. */
const MAX_SEARCHES = 256;
/**
 * A user with fewer running searches than this may start another until the total reaches twice `MAX_SEARCHES`. This
 * keeps one user's scan from blocking other users.
 */
const RESERVED_SEARCHES = 8;
/**
 * Multiplied by the number of responsive peers, this is the minimum interval between searches for one target. After an
 * unsuccessful search, the interval applies to the whole site.
 */
const PAUSE_MS_PER_PEER = 5;
/** For this long after a root proxy is lost or has started, agents may still be reconnecting. */
export const RECONNECT_MS = 10_000;
/** Minimum interval between the pings that Locate calls trigger on a tunnel whose round-trip time is not known yet. */
const MEASURE_MS = 1_000;

interface Location {
  /** The answers of the peers that have a tunnel to the site. */
  readonly answers: Map<string, wire.LocateResponse>;
  /** The peers that did not answer their latest Locate call. */
  readonly unanswered: Set<string>;
  refreshedAt: number;
  searchedAt: number;
  isKnown: boolean;
  /** When a peer last reported that the target's agent may be restarting. */
  expectedAt: number;
}

/**
 * A search that sends one Locate call to every peer. Concurrent dials to other targets at the same site share the
 * search, and query only the peers that report a tunnel to the site.
 */
interface SiteSearch {
  readonly user: string;
  readonly location: Location;
  readonly answers: ReadonlyMap<string, Promise<wire.LocateResponse | undefined>>;
}

interface SearchResult {
  /** Whether a peer has a tunnel that offers the target. */
  readonly isOffered: boolean;
  /** Whether a peer has ever seen the site. */
  readonly isKnown: boolean;
}

/**
 * Chooses the peers to which a dial can be forwarded. The first dial to a target immediately uses the peers listed in
 * the membership view. Their Locate responses are cached, so that later dials use the shortest path. If none of those
 * peers reaches the agent, all peers are queried, which works without a registry.
 */
export class SiteLocator {
  readonly #self: string;
  readonly #peers: Pick<PeerPool, 'get' | 'names'>;
  readonly #view: () => Pick<RegistryView, 'holdersOf'> | undefined;
  readonly #locations = new BoundedMap<string, Location>(MAX_LOCATIONS);
  readonly #searches = new Map<Location, Promise<SearchResult>>();
  readonly #siteSearches = new Map<string, SiteSearch>();
  /** Start time of the latest unsuccessful search, by site. */
  readonly #missedAt = new BoundedMap<string, number>(MAX_LOCATIONS);

  constructor(
    self: string,
    peers: Pick<PeerPool, 'get' | 'names'>,
    view: () => Pick<RegistryView, 'holdersOf'> | undefined,
  ) {
    this.#self = self;
    this.#peers = peers;
    this.#view = view;
  }

  /** Returns the candidate peers for a dial. An unresponsive peer is marked as not ready, so that it is tried last. */
  holders(query: RouteQuery, tried: ReadonlySet<string>): readonly ClaimingProxy[] {
    const location = this.#locationOf(query);
    const expected = new Map(
      this.#view()
        ?.holdersOf(query.leaf, this.#self)
        .map(({ proxy, isReady }) => [proxy, isReady]),
    );
    const { answers } = location;
    const names = [...new Set([...expected.keys(), ...answers.keys()])];
    if (now() - location.refreshedAt >= REFRESH_MS) {
      location.refreshedAt = now();
      for (const proxy of names) void this.#ask(proxy, query, location);
    }
    const holders = names.map((proxy) => {
      const [peer, answer] = [this.#peers.get(proxy), answers.get(proxy)];
      const isTunnelReady = answer === undefined || answer.isReady;
      const [first, second] = [peer?.roundTripMs, answer?.roundTripMs];
      return {
        proxy,
        isReady: isTunnelReady && expected.get(proxy) !== false && peer?.isSilent !== true,
        // Until a Locate response arrives, compare paths by the round-trip time to the peer alone.
        pathMs: answers.size === 0 ? first : first && second && first + second,
      };
    });
    const confirmed = holders.filter(({ proxy, isReady }) => isReady && answers.has(proxy) && !tried.has(proxy));
    return confirmed.length > 0 ? confirmed : holders;
  }

  /** Drops the answer of a peer that turned out not to reach the target. */
  forget(query: RouteQuery, proxy: string): void {
    this.#locationOf(query).answers.delete(proxy);
  }

  /** Asks every peer, so that `holders` is up to date. Returns undefined if too many searches are running. */
  search(query: RouteQuery, user: string): Promise<SearchResult> | undefined {
    const location = this.#locationOf(query);
    const running = this.#searches.get(location);
    if (running !== undefined) return running;
    const site = `${query.leaf} ${query.resume?.agent ?? ''}`;
    const shared = this.#siteSearches.get(site);
    if (shared === undefined && !this.#hasRoomFor(user)) return undefined;
    const result = shared ? this.#collect(shared, query, location) : this.#searchSite(site, user, query, location);
    this.#searches.set(
      location,
      result.finally(() => this.#searches.delete(location)),
    );
    return this.#searches.get(location);
  }

  /** Returns the peers about which a search has learned nothing. */
  listUnanswered(query: RouteQuery): readonly string[] {
    const { unanswered } = this.#locationOf(query);
    return this.#peers.names().filter((proxy) => unanswered.has(proxy) || this.#peers.get(proxy)?.isSilent === true);
  }

  /** Asks one peer whether it has a tunnel to the site. */
  async hasSite(proxy: string, query: RouteQuery, withinMs: number): Promise<boolean> {
    return (await this.#ask(proxy, query, this.#locationOf(query), withinMs))?.isConnected === true;
  }

  /** Whether a site without a tunnel may be about to get one, because a root proxy has just failed. */
  get areAgentsMoving(): boolean {
    return this.#peers.names().some((proxy) => this.#peers.get(proxy)?.wasLostWithin(RECONNECT_MS));
  }

  /** Whether a peer has reported, since the given time, that the target's agent may be restarting. */
  isExpected(query: RouteQuery, since: number): boolean {
    return this.#locationOf(query).expectedAt >= since;
  }

  #hasRoomFor(user: string): boolean {
    const { size } = this.#siteSearches;
    if (size < MAX_SEARCHES) return true;
    const own = [...this.#siteSearches.values()].filter((search) => search.user === user);
    return size < 2 * MAX_SEARCHES && own.length < RESERVED_SEARCHES;
  }

  async #searchSite(site: string, user: string, query: RouteQuery, location: Location): Promise<SearchResult> {
    const names = this.#peers.names().filter((proxy) => this.#peers.get(proxy)?.isSilent === false);
    const previousAt = Math.max(location.searchedAt, this.#missedAt.get(site) ?? -Infinity);
    const pauseMs = Math.max(0, previousAt + names.length * PAUSE_MS_PER_PEER - now());
    location.searchedAt = now() + pauseMs;
    const paused = pauseMs > 0 ? delay(pauseMs) : Promise.resolve();
    const answers = new Map(names.map((proxy) => [proxy, paused.then(() => this.#ask(proxy, query, location))]));
    const search = { user, location, answers };
    this.#siteSearches.set(site, search);
    const result = await this.#collect(search, query, location).finally(() => this.#siteSearches.delete(site));
    if (!result.isOffered) this.#missedAt.set(site, location.searchedAt);
    return result;
  }

  /** Resolves when a peer reports a ready route to the target, or when all peers have answered. */
  async #collect(search: SiteSearch, query: RouteQuery, location: Location): Promise<SearchResult> {
    const found = Promise.withResolvers<void>();
    const asked = [...search.answers].map(async ([proxy, pending]) => {
      const answer = await pending;
      if (location !== search.location && answer?.isConnected === true) await this.#ask(proxy, query, location);
      else recordAnswer(location, proxy, answer);
      if (location.answers.get(proxy)?.isReady === true) found.resolve();
    });
    await Promise.race([found.promise, Promise.all(asked)]);
    return { isOffered: [...location.answers.values()].some(({ isOffered }) => isOffered), isKnown: location.isKnown };
  }

  async #ask(
    proxy: string,
    { leaf, node, port, resume }: RouteQuery,
    location: Location,
    withinMs = LOCATE_MS,
  ): Promise<wire.LocateResponse | undefined> {
    const answer = await this.#peers
      .get(proxy)
      ?.unary(PeerService.locate, { target: { leaf, node, port }, agent: resume?.agent }, withinMs)
      .catch(() => undefined);
    recordAnswer(location, proxy, answer);
    return answer;
  }

  #locationOf(query: RouteQuery): Location {
    const key = `${formatTarget(query)} ${query.resume?.agent ?? ''}`;
    const known = this.#locations.get(key);
    if (known !== undefined) return known;
    const location: Location = {
      answers: new Map(),
      unanswered: new Set(),
      refreshedAt: -Infinity,
      searchedAt: -Infinity,
      isKnown: false,
      expectedAt: -Infinity,
    };
    this.#locations.set(key, location);
    return location;
  }
}

function recordAnswer(location: Location, proxy: string, answer: wire.LocateResponse | undefined): void {
  if (answer === undefined) location.unanswered.add(proxy);
  else location.unanswered.delete(proxy);
  location.isKnown ||= answer?.isKnown === true;
  if (answer?.isExpected === true) location.expectedAt = now();
  if (answer?.isConnected === true) location.answers.set(proxy, answer);
  else location.answers.delete(proxy);
}

/** Answers a peer's Locate call from the site's tunnels on this root proxy. */
export function describeLocalRoute(
  { target, agent }: wire.LocateRequest,
  tunnels: readonly Tunnel[],
  isKnown: boolean,
): wire.LocateResponse {
  const query = target && { ...target, hops: 1, resume: agent === undefined ? undefined : { agent } };
  const route =
    query && selectRoute(query, { tunnels, holders: () => [], isKnown }, { peers: new Set(), unlisted: undefined });
  const isConnected = tunnels.some(({ hello }) => agent === undefined || hello.agent === agent);
  if (route?.kind !== 'tunnel') return { isKnown, isConnected, isOffered: false, isReady: false };
  const { isDraining, isUnresponsive, roundTripMs } = route.tunnel;
  if (roundTripMs === undefined) route.tunnel.measureRoundTrip(MEASURE_MS);
  return { isKnown, isConnected, isOffered: true, isReady: !isDraining && !isUnresponsive, roundTripMs };
}
