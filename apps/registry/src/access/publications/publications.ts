import { hash } from 'node:crypto';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import {
  findSharedAppHost,
  parseHostName,
  formatPublishLocation,
  formatDenial,
  formatExpiry,
  matchesPublishLocation,
  mayPublish,
  allowedPublishLocations,
} from '@xylem/policy';
import type { Policy, PolicyDecision, PolicyQuery, PublishLocation, WebApp } from '@xylem/policy';
import { digestRoutes, holdsObsoleteKeys } from '../policy/obsolete-keys.ts';
import { assertExactApp } from '../policy/host-names.ts';
import type { PublishResponse, PublishRequest } from '@xylem/api';
import { isName, formatTarget, isUdp, parsePort, formatPort, parseTarget, suggest } from '@xylem/base';
import type { Target } from '@xylem/base';
import { ADMIN_PREFIX } from '../../certificates/ca/own-identity.ts';
import type { AcmeRenewer } from '../../certificates/web/acme/renewer.ts';
import {
  addPublication,
  assertSupportsPassthrough,
  createPublicationKey,
  findEndMs,
  nameAppKey,
} from '../../accounts/users/publication-keys.ts';
import { parseSources, withSources } from '../../accounts/users/publication-sources.ts';
import { hasPublicationEnded } from '../../store/records/user-record.ts';
import type { PublicationRecord } from '../../store/records/user-record.ts';
import type { ActivePolicy, UserPublication } from '../policy/active-policy.ts';
import type { TargetDecisions } from '../policy/target-decisions.ts';
import type { UserDirectory } from '../../accounts/users/user-directory.ts';
import type { UserStore } from '../../accounts/users/users.ts';

export interface PublicationServiceDeps {
  readonly users: Pick<UserStore, 'changePublished' | 'unpublish'>;
  readonly directory: Pick<UserDirectory, 'get' | 'findUnrevokedTime'>;
  readonly activePolicy: ActivePolicy;
  /** Host names of the web UI, with the root cluster's host name first. Empty if none is configured. */
  readonly hosts: readonly string[];
}

/** Maximum length of a publication's `at` in a user record. */
const MAX_PLACE_LENGTH = 100;

interface ServedPublication extends UserPublication {
  /**
   * The login time to put in the publication's sessions, which agents compare with revocations. A publication has no
   * login, so the time is chosen to be covered by the user's next revocation but by no current revocation.
   */
  readonly loginAtMs: number;
}

/**
 * Manages the services that users expose publicly, on the ports and host names that the policy allows them.
 * Every method rejects with a RegistryRequestError.
 */
export class PublicationService {
  /** Set if certificates come from ACME. */
  certificates: Pick<AcmeRenewer, 'explainWaits'> | undefined;
  readonly #deps: PublicationServiceDeps;
  #lastRemoval: Promise<void> = Promise.resolve();
  #nextRemoval: Promise<void> | undefined;

  constructor(deps: PublicationServiceDeps) {
    this.#deps = deps;
    // A failed removal is retried after the next change. What is obsolete grants no access in the meantime.
    deps.activePolicy.onChange(() => void this.removeObsoleteAppKeys().catch(() => undefined));
  }

  /** @param issuedAtMs The issue time of the user's login. */
  async answer(user: string, issuedAtMs: number, update: PublishRequest): Promise<PublishResponse> {
    const { hosts, activePolicy } = this.#deps;
    await activePolicy.catchUp();
    const key = 'to' in update ? update.key && createPublicationKey(update.at, update.key) : undefined;
    let at = '';
    if ('to' in update) {
      if (update.passthrough === true) assertSupportsPassthrough(update.at, key !== undefined);
      const restriction = key
        ? { keys: [key.record] }
        : update.passthrough === true
          ? { passthrough: true as const }
          : {};
      const isApp = key !== undefined && update.to === '';
      if (isApp ? update.sources !== undefined : key?.record.isPublic === true)
        throw new RegistryRequestError('invalid', 'only an app can be made public, and only its keys have sources');
      if (isApp && update.ttlSeconds !== undefined)
        throw new RegistryRequestError('invalid', 'an app has no lifetime; give its key one');
      const limit = {
        ...(update.sources && { sources: parseSources(update.sources) }),
        ...(update.ttlSeconds && { untilMs: findEndMs('a publication', update.ttlSeconds) }),
      };
      at = await (isApp
        ? this.#shareApp(user, issuedAtMs, canonicalPlace(update.at), key.record, update.key?.sources === undefined)
        : this.#publish(user, issuedAtMs, update.at, update.to, { ...restriction, ...limit }));
    }
    if ('remove' in update) await this.#remove(user, update.remove, update.key);
    const all = [...activePolicy.rules.published.values()];
    const visible = activePolicy.mayAudit(user) ? all : all.filter((publication) => publication.user === user);
    const waits = this.certificates?.explainWaits();
    return {
      root: hosts[0] ?? '',
      at,
      published: visible.map((each) => ({
        ...describePublication(each),
        ...(this.at(each.at) === undefined && { isSuspended: true }),
        ...(waits?.has(each.at) && { certificateProblem: waits.get(each.at) }),
      })),
      ...(key?.secret !== undefined && { secret: key.secret }),
    };
  }

  /** Returns the publication at a port or host name, or undefined if there is none or the policy now denies it. */
  at(place: string): ServedPublication | undefined {
    const { activePolicy, directory } = this.#deps;
    const { policy, published, withheld } = activePolicy.rules;
    if (withheld.has(place)) return undefined;
    const user = published.get(place)?.user;
    // Read the owner from the mirror, because the active policy lags and root proxies ask right after a revocation.
    const owner = user === undefined ? undefined : directory.get(user).record;
    const publication = owner?.published.find((each) => each.at === place && !hasPublicationEnded(each, Date.now()));
    if (owner?.disabled !== false || publication === undefined || policy.apps?.has(place) === true) return undefined;
    if (holdsObsoleteKeys(policy, publication)) return undefined;
    const query = { ...this.#buildQuery(owner.name, publication), app: findSharedAppHost(place) };
    return mayPublish(policy, query, parsePort(place) ?? place) && !activePolicy.decisions.findReservation(query)
      ? { ...publication, user: owner.name, loginAtMs: directory.findUnrevokedTime(owner.name) }
      : undefined;
  }

  async #publish(
    user: string,
    issuedAtMs: number,
    wanted: string,
    to: string,
    restriction: Pick<PublicationRecord, 'keys' | 'passthrough' | 'sources' | 'untilMs'>,
  ): Promise<string> {
    const target = parsePublishedTarget(to);
    const { leaf, node, port } = target;
    const places = this.#placesFor(this.#buildQuery(user, target));
    const at = wanted === '' ? this.#findFreePort(places, port) : canonicalPlace(wanted);
    this.#check(user, at, places, port);
    // The publication's start time must not precede the login. With a slow clock, an earlier revocation could otherwise
    // cover the publication.
    const published = { at, leaf, node, port, sinceMs: Math.max(Date.now(), issuedAtMs), ...restriction };
    await this.#change(user, `user/${user}`, at, (own) => addPublication(own, published), issuedAtMs);
    return at;
  }

  /**
   * Returns who would own the caller's keys for an app, and where they are stored. Throws if the caller may not share it.
   *
   * @param draft A policy that is about to replace the active one.
   */
  checkSharing(
    caller: string,
    host: string,
    draft?: Policy,
  ): { readonly app: WebApp; readonly user: string; readonly at: string } {
    const { activePolicy } = this.#deps;
    const isLocal = caller.startsWith(ADMIN_PREFIX);
    if (!isLocal && !activePolicy.isAdmin(caller))
      throw new RegistryRequestError('denied', 'only an administrator can share an app; ask one for a link');
    assertExactApp(host, 'keys or be public');
    const app = (draft ?? activePolicy.rules.policy).apps?.get(host);
    if (app === undefined)
      throw notFoundError('invalid', `there is no app ${JSON.stringify(host)}`, suggest('see-apps'));
    const decisions = draft === undefined ? activePolicy.decisions : activePolicy.previewDecisions(draft);
    const user = isLocal ? this.#findKeyOwner(host, app, decisions) : caller;
    const at = `${host}/${isName(user) && user.length <= 16 ? user : hash('sha256', user).slice(0, 17)}`;
    if (at.length > MAX_PLACE_LENGTH)
      throw new RegistryRequestError(
        'invalid',
        `cannot share ${host}, because its name is too long; use a host name of at most 82 characters`,
      );
    this.#assertAdmitsVisitors({ ...this.#buildQuery(user, app), app: host }, decisions);
    return { app, user, at };
  }

  /** @param keepsSources Whether a public entry takes the sources of the one that it replaces. */
  async #shareApp(
    caller: string,
    callerIssuedAtMs: number,
    host: string,
    key: NonNullable<PublicationRecord['keys']>[number],
    keepsSources: boolean,
  ): Promise<string> {
    const { app, user, at } = this.checkSharing(caller, host);
    const issuedAtMs = user === caller ? callerIssuedAtMs : Date.now();
    const keys = this.listAppKeys(host).flatMap((one) => one.keys ?? []);
    const replaced = key.isPublic && keys.find(({ isPublic }) => isPublic);
    const taken = keys.flatMap((each) => (each !== replaced && each.expiresAtMs > Date.now() ? each.name : []));
    const named = { ...key, name: nameAppKey(host, key, taken) };
    const { leaf, node, port } = app;
    const added = replaced && keepsSources ? withSources(named, replaced.sources) : named;
    const published = { at, leaf, node, port, sinceMs: Math.max(Date.now(), issuedAtMs), keys: [added] };
    const routesDigest = digestRoutes(app);
    const add = (own: readonly PublicationRecord[]): PublicationRecord[] =>
      addPublication(
        own.filter((each) => each.at !== at || each.routesDigest === routesDigest),
        { ...published, ...(routesDigest && { routesDigest }) },
      );
    await this.#change(user, `user/${caller}`, at, add, issuedAtMs);
    // Another administrator's entry would keep the app open to its own sources.
    for (const other of key.isPublic === true ? this.listAppKeys(host) : []) {
      const earlier = other.keys?.find(({ isPublic }) => isPublic);
      if (other.at !== at && earlier !== undefined) await this.#remove(caller, other.at, earlier.name);
    }
    return host;
  }

  /** A key opens an app with its owner's access. The local administrator has none, so its keys need another owner. */
  #findKeyOwner(host: string, app: Target, decisions: TargetDecisions): string {
    const { activePolicy } = this.#deps;
    const owner = activePolicy.users
      .flatMap(({ name, disabled }) => (!disabled && activePolicy.isAdmin(name) ? name : []))
      .sort()
      .find((name) => decisions.decide({ ...this.#buildQuery(name, app), app: host }).allowed);
    if (owner !== undefined) return owner;
    throw new RegistryRequestError(
      'denied',
      `a key belongs to an administrator who may open ${host}, and there is none`,
      activePolicy.rules.policy.apps?.has(host) === true
        ? suggest('edit-app', `${host} --open-to ADMINISTRATOR`)
        : 'add the app with --open-to ADMINISTRATOR',
    );
  }

  /** Returns an app's keys, grouped into one publication for each user who has created keys. */
  listAppKeys(host: string): readonly UserPublication[] {
    return [...this.#deps.activePolicy.rules.published.values()].filter(({ at }) => findSharedAppHost(at) === host);
  }

  /**
   * Removes the keys of apps that were removed or whose upstream or routes have changed, so that a later app does not
   * inherit the keys. Also removes the publications that have expired.
   */
  removeObsoleteAppKeys(): Promise<void> {
    // Concurrent removals would conflict, and leave a failure in the audit log.
    this.#nextRemoval ??= this.#lastRemoval.then(() => {
      this.#nextRemoval = undefined;
      return this.#removeObsoleteAppKeys().then(() => this.#removeExpired());
    });
    this.#lastRemoval = this.#nextRemoval.catch(() => undefined);
    return this.#nextRemoval;
  }

  /** Returns the published ports and hosts, and the keys of apps, that lead to a site. */
  listForSite(leaf: string): readonly { readonly user: string; readonly at: string }[] {
    return this.#deps.activePolicy.users.flatMap(({ name: user, published }) =>
      published.flatMap((each) => (each.leaf === leaf ? { user, at: each.at } : [])),
    );
  }

  async removeForSite(leaf: string, actor: string): Promise<void> {
    const { activePolicy, users } = this.#deps;
    await activePolicy.catchUp();
    for (const { user, at } of this.listForSite(leaf)) await users.unpublish(user, actor, at);
    await activePolicy.catchUp();
  }

  async #removeObsoleteAppKeys(): Promise<void> {
    const { activePolicy } = this.#deps;
    const { policy, published } = activePolicy.rules;
    if (activePolicy.isUnreadable) return;
    for (const { at, user, sinceMs } of published.values().filter((each) => holdsObsoleteKeys(policy, each))) {
      await this.#removeStale(user, 'policy', at, (each) => each.sinceMs === sinceMs);
    }
  }

  async #removeExpired(): Promise<void> {
    const hasEnded = (each: PublicationRecord): boolean => hasPublicationEnded(each, Date.now());
    for (const { name, published } of this.#deps.activePolicy.users)
      for (const { at } of published.filter(hasEnded)) await this.#removeStale(name, 'expiry', at, hasEnded);
  }

  /** Does nothing if another registry has already removed or replaced the publication. */
  async #removeStale(
    user: string,
    actor: string,
    at: string,
    isStale: (one: PublicationRecord) => boolean,
  ): Promise<void> {
    const remove = (own: readonly PublicationRecord[]): PublicationRecord[] => {
      const kept = own.filter((each) => each.at !== at || !isStale(each));
      if (kept.length === own.length) throw new RegistryRequestError('conflict', 'another registry has removed it');
      return kept;
    };
    await this.#change(user, actor, at, remove).catch((error: unknown) => {
      if (!(error instanceof RegistryRequestError)) throw error;
    });
  }

  async #remove(user: string, place: string, keyName: string | undefined): Promise<void> {
    const at = canonicalPlace(place);
    const { activePolicy } = this.#deps;
    const shared = this.listAppKeys(at).filter(({ keys = [] }) => keys.some(({ name }) => name === keyName));
    for (const each of shared) await this.#remove(user, each.at, keyName);
    if (shared.length > 0) return;
    if (activePolicy.rules.policy.apps?.has(at) === true && !activePolicy.rules.published.has(at)) {
      const cause = keyName === undefined ? 'is an app, not a publication' : 'has no key of that name';
      throw notFoundError('invalid', `${at} ${cause}`, suggest('see-app', at));
    }
    const publication = activePolicy.rules.published.get(at);
    const isAdmin = activePolicy.isAdmin(user) || user.startsWith(ADMIN_PREFIX);
    if (publication === undefined || (publication.user !== user && !isAdmin))
      throw notFoundError('invalid', `you have not published anything at ${at}`, suggest('see-publications'));
    if (keyName !== undefined && publication.keys?.some(({ name }) => name === keyName) !== true)
      throw notFoundError('invalid', `${at} has no key of that name`, suggest('see-publications'));
    const reduce = (one: PublicationRecord): PublicationRecord[] =>
      keyName === undefined || (findSharedAppHost(at) !== undefined && one.keys?.length === 1)
        ? []
        : [{ ...one, keys: one.keys?.filter(({ name }) => name !== keyName) }];
    await this.#change(publication.user, `user/${user}`, at, (own) =>
      own.flatMap((each) => (each.at === at ? reduce(each) : each)),
    );
  }

  /** Resolves once this registry serves the change. */
  async #change(...change: Parameters<UserStore['changePublished']>): Promise<void> {
    const [, , at] = change;
    const version = (one: PublicationRecord | undefined): string =>
      [one?.sinceMs, one?.untilMs, one?.sources, one?.keys?.map((key) => key.hash).sort()].join();
    const { published } = await this.#deps.users.changePublished(...change);
    const wanted = version(published.find((each) => each.at === at));
    await this.#deps.activePolicy.until((rules) => version(rules.published.get(at)) === wanted);
  }

  #buildQuery(user: string, { leaf, node, port }: Pick<PolicyQuery, 'leaf' | 'node' | 'port'>): PolicyQuery {
    const { activePolicy } = this.#deps;
    const isListedNode = activePolicy.decisions.isNode({ leaf, node });
    const isDatabase = activePolicy.decisions.isDatabase({ leaf, node });
    return {
      user,
      groups: activePolicy.getUserGroups(user),
      leaf,
      node,
      port,
      isListedNode,
      isDatabase,
      nowMs: Date.now(),
    };
  }

  #placesFor(question: PolicyQuery): readonly PublishLocation[] {
    const { activePolicy } = this.#deps;
    const decision = this.#assertAdmitsVisitors(question);
    const places = allowedPublishLocations(activePolicy.rules.policy, question);
    if (places.length > 0) return places;
    const remedy = `an administrator can add "publish: [20000-20099]" to rule ${decision.rule} of the policy`;
    throw new RegistryRequestError(
      'denied',
      `the policy allows you to connect to ${formatTarget(question)} but not to publish it; ${remedy}`,
    );
  }

  #assertAdmitsVisitors(question: PolicyQuery, decisions = this.#deps.activePolicy.decisions): PolicyDecision {
    const decision = decisions.decide(question);
    if (!decision.allowed) throw new RegistryRequestError('denied', formatDenial(decision, question));
    if (question.isDatabase === true) {
      const cause = 'it is a database, to which each user logs in as themselves; use xylem db connect';
      throw new RegistryRequestError('denied', `cannot publish ${formatTarget(question)}: ${cause}`);
    }
    if (decision.mfa !== undefined) {
      const cause = `rule ${decision.mfa.rule} of the policy requires a second factor, which anonymous clients cannot present`;
      throw new RegistryRequestError('denied', `cannot publish ${formatTarget(question)}: ${cause}`);
    }
    const rule = decision.recordedBy ?? decision.sealedBy;
    if (rule === undefined) return decision;
    const cause = `rule ${rule} of the policy requires ${decision.recordedBy === undefined ? 'sealed' : 'recorded'} connections, which anonymous clients cannot open`;
    throw new RegistryRequestError('denied', `cannot publish ${formatTarget(question)}: ${cause}`);
  }

  /** Returns the lowest allowed port that is not in use. */
  #findFreePort(places: readonly PublishLocation[], port: number): string {
    const { published } = this.#deps.activePolicy.rules;
    for (const place of places) {
      if (typeof place === 'string' || isUdp(place.from) !== isUdp(port)) continue;
      for (let at = place.from; at <= place.to; at += 1) {
        const name = String(formatPort(at));
        if (!published.has(name)) return name;
      }
    }
    throw new RegistryRequestError(
      'denied',
      `no free port is available; the policy allows publishing at ${formatPlaces(places)}`,
    );
  }

  #check(user: string, at: string, places: readonly PublishLocation[], port: number): void {
    const { published } = this.#deps.activePolicy.rules;
    checkPublishLocation(at, port);
    if (!places.some((place) => matchesPublishLocation(place, parsePort(at) ?? at)))
      throw new RegistryRequestError(
        'denied',
        `the policy does not allow publishing at ${at}; allowed: ${formatPlaces(places)}`,
        suggest(
          'edit-policy',
          'FILE',
          'an administrator can add it to "publish" in the rule that lists the allowed locations, and',
        ),
      );
    const holder = published.get(at)?.user ?? user;
    if (holder !== user)
      throw new RegistryRequestError('exists', `${at} is taken by ${holder}; choose another port or host name`);
  }
}

function describePublication({
  at,
  user,
  keys,
  passthrough,
  sources,
  untilMs,
  ...target
}: UserPublication): PublishResponse['published'][number] {
  const appHost = findSharedAppHost(at);
  return {
    at: appHost ?? at,
    to: formatTarget(target),
    user,
    ...(keys && {
      keys: keys.map(({ name, expiresAtMs, hash: _hash, sinceMs: _sinceMs, ...limits }) => ({
        name,
        expiresAt: formatExpiry(expiresAtMs),
        ...limits,
      })),
    }),
    ...(sources && { sources }),
    ...(untilMs && { expiresAt: formatExpiry(untilMs) }),
    ...(passthrough && { passthrough }),
    ...(appHost !== undefined && { isApp: true }),
  };
}

/** Throws a RegistryRequestError unless the text names a port of a node. */
export function parsePublishedTarget(to: string): Target {
  const parsed = parseTarget(to);
  if (!parsed.ok) throw new RegistryRequestError('invalid', parsed.problem);
  const { leaf, node, port } = parsed.target;
  if (port === 0) throw new RegistryRequestError('invalid', `a port is required, for example ${node}.${leaf}:80`);
  // Reject DNS names, because a registry of 0.8 cannot read a user record whose published node name contains a dot.
  if (node.includes('.'))
    throw new RegistryRequestError('invalid', `cannot publish the DNS name ${node}; list it as a node of the agent`);
  return parsed.target;
}

/**
 * Throws a RegistryRequestError unless `at` is a valid public location for a service on `port`. The policy is not
 * checked.
 */
export function checkPublishLocation(at: string, port: number): void {
  const wanted = parsePort(at);
  // Validate the host name, because it is added to the shared browser certificate.
  const name = parseHostName(at);
  if (wanted === undefined && !name.ok) throw new RegistryRequestError('invalid', name.why);
  if (isUdp(wanted ?? 0) !== isUdp(port))
    throw new RegistryRequestError(
      'invalid',
      `protocol mismatch: ${at} and port ${formatPort(port)} must both be TCP or both be UDP`,
    );
}

function formatPlaces(places: readonly PublishLocation[]): string {
  return places.map(formatPublishLocation).join(', ');
}

/** Normalizes a port or host name. Publications are keyed by it, so `80` and `80/tcp` must give the same key. */
export function canonicalPlace(place: string): string {
  const port = parsePort(place);
  return port === undefined ? place.toLowerCase() : String(formatPort(port));
}
