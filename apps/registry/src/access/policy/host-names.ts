/**
 * A host name belongs to the server, to an app, to a publication or to shares. Their stores check a new claim here.
 * A wildcard app claims every name under it. Only an exact app may take a name over, from a publication, which then
 * ends; see `displacesPublication`.
 */
import { formatTarget, parsePort, quoteShellWord, suggest } from '@xylem/base';
import { parseHostPort } from '@xylem/net';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import { POLICY_KEY, USERS_PREFIX, userKey } from '@xylem/pki';
import {
  findShareDomain,
  findSharedAppHost,
  isWildcard,
  parseAppKey,
  readPolicy,
  resolveAppKey,
  toWildcard,
} from '@xylem/policy';
import type { AppsChange, Policy, PublicationSummary } from '@xylem/policy';
import { ADDRESSES_KEY, decodeAddresses } from '../../store/records/public-address-record.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { decodeUser, getUserGroups } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { decodePolicyRecord } from '../../store/records/policy-record.ts';
import { findCookieConflict } from './cookie-scope.ts';
import { findServerNameConflict, indexServerNames } from './server-names.ts';
import type { Publisher, ServerNameSettings } from './server-names.ts';

export interface HostNameDeps extends ServerNameSettings {
  readonly store: RegistryStore;
}

type HostOwner = 'server' | 'app' | 'publication';

export function readApps(yaml = ''): Policy['apps'] {
  const outcome = readPolicy(yaml);
  return outcome.ok ? outcome.policy.apps : undefined;
}

export function listPublications(users: readonly UserRecord[]): PublicationSummary[] {
  return users.flatMap(({ name: user, published, disabled }) =>
    (disabled ? [] : published).map(({ at, keys = [], ...target }) => {
      const appHost = findSharedAppHost(at);
      return {
        at: appHost ?? at,
        to: formatTarget(target),
        user,
        keyNames: keys.map(({ name }) => name),
        isApp: appHost !== undefined,
      };
    }),
  );
}

/**
 * Returns why `claimant` cannot have a host name, or undefined if it can.
 *
 * @param user The owner of the publication.
 */
export async function findHostConflict(
  deps: HostNameDeps,
  claimant: HostOwner,
  name: string,
  user = '',
): Promise<string | undefined> {
  const [{ store }, host] = [deps, name.toLowerCase()];
  if (parsePort(host) !== undefined) return undefined;
  if (isWildcard(host)) return findWildcardConflict(deps, host);
  if (claimant === 'server') {
    const users = (await store.list(USERS_PREFIX, decodeUser)).flatMap(({ record }) => record ?? []);
    const publication = listPublications(users).find(({ at, isApp }) => at === host && !isApp);
    if (publication !== undefined) return describePublishedHost(host, publication.user);
  } else {
    const { record: addresses } = await store.read(ADDRESSES_KEY, decodeAddresses);
    const own = indexServerNames(deps, addresses, store.mirror).get(host);
    const conflict =
      own && findServerNameConflict(host, own, claimant === 'app' ? undefined : await readPublisher(store, user));
    if (conflict !== undefined) return conflict;
  }
  if (claimant === 'app') return undefined;
  const { record } = await store.read(POLICY_KEY, decodePolicyRecord);
  const read = readPolicy(record?.yaml ?? '');
  const shareDomain = read.ok ? findShareDomain(read.policy, host) : undefined;
  if (shareDomain !== undefined)
    return `${host} is under ${shareDomain}, which the policy reserves for shares; choose a host name outside it`;
  const exposed =
    claimant === 'server' && read.ok ? findCookieConflict(listShareDomains(read.policy), host) : undefined;
  if (exposed !== undefined) return exposed;
  const key = resolveAppKey(read.ok ? read.policy.apps : undefined, host);
  if (key === undefined) return undefined;
  if (key !== host)
    return `${host} is taken by the wildcard app ${key}; choose a host name outside it, or first run: xylem apps rm ${quoteShellWord(key)}`;
  const remedy = claimant === 'server' ? 'first run: xylem apps rm' : 'give the app a key: xylem apps share';
  return `${host} is taken by an app in the policy; choose another host name, or ${remedy} ${host}`;
}

async function findWildcardConflict(deps: HostNameDeps, key: string): Promise<string | undefined> {
  const { store, domain } = deps;
  const { record: addresses } = await store.read(ADDRESSES_KEY, decodeAddresses);
  for (const [host, name] of indexServerNames(deps, addresses, store.mirror)) {
    const conflict = toWildcard(host) === key ? findServerNameConflict(host, name) : undefined;
    if (conflict !== undefined) return `${key} overlaps a name of the server: ${conflict}`;
  }
  if (key.endsWith(`.${domain}`)) return `${key} is in the server's internal domain; choose another domain`;
  const users = (await store.list(USERS_PREFIX, decodeUser)).flatMap(({ record }) => record ?? []);
  const publication = listPublications(users).find(({ at, isApp }) => !isApp && toWildcard(at) === key);
  return publication && `${key} overlaps a publication: ${describePublishedHost(publication.at, publication.user)}`;
}

/** Returns why domains that are new under `sharing` cannot be reserved for shares, or why new apps cannot be beside them. */
export async function findSharingConflicts(deps: HostNameDeps, storedYaml: string, next: Policy): Promise<string[]> {
  const domains = listShareDomains(next);
  if (domains.length === 0) return [];
  const read = readPolicy(storedYaml);
  const stored = read.ok ? read.policy : undefined;
  const added = domains.filter((domain) => !listShareDomains(stored).includes(domain));
  const { record: addresses } = await deps.store.read(ADDRESSES_KEY, decodeAddresses);
  const serverNames = indexServerNames({ hosts: deps.hosts ?? [] }, addresses, deps.store.mirror);
  const conflicts = [
    ...(await Promise.all(added.map((domain) => findWildcardConflict(deps, `*.${domain}`)))),
    ...[...serverNames].map(([host, { state }]) => (state === 'retired' ? undefined : findCookieConflict(added, host))),
    ...[...(next.apps?.keys() ?? [])].map((host) =>
      findCookieConflict(stored?.apps?.has(host) ? added : domains, host),
    ),
  ];
  const first = conflicts.find((conflict) => conflict !== undefined);
  return first === undefined ? [] : [`sharing: ${first}`];
}

function listShareDomains(policy: Policy | undefined): readonly string[] {
  return [...new Set(policy?.sharing?.map(({ domain }) => domain))];
}

/** Warns about each removed app whose name a wildcard serves from now on. */
export function describeFallbacks([before, after]: AppsChange): readonly string[] {
  return [...(before?.keys() ?? [])].flatMap((host) => {
    const key = resolveAppKey(after, host) ?? host;
    return key === host ? [] : `without its own app, ${host} is open to everyone who may open ${key}`;
  });
}

/** Throws a RegistryRequestError for a wildcard. `feature` names what needs an exact host name, such as `an OpenID client`. */
export function assertExactApp(key: string, feature: string): void {
  if (!isWildcard(key)) return;
  const remedy = 'add an app for the one name that needs it, which then takes precedence over the wildcard';
  throw new RegistryRequestError('invalid', `the wildcard app ${key} cannot have ${feature}`, remedy);
}

async function readPublisher(store: RegistryStore, user: string): Promise<Publisher> {
  const outcome = readPolicy((await store.read(POLICY_KEY, decodePolicyRecord)).record?.yaml ?? '');
  const { record } = await store.read(userKey(user), decodeUser);
  return {
    policy: outcome.ok ? outcome.policy : undefined,
    user,
    groups: record ? getUserGroups(record, Date.now()) : [],
  };
}

/** Rejects with a RegistryRequestError if the host name has another owner. */
export async function assertHostAvailable(deps: HostNameDeps, claimant: HostOwner, host: string): Promise<void> {
  const conflict = await findHostConflict(deps, claimant, host);
  if (conflict !== undefined) throw new RegistryRequestError('exists', conflict);
}

export function describePublishedHost(host: string, user: string): string {
  return `${host} is published by ${user}; choose another host name, or first run: xylem publish rm ${host}`;
}

export function readAppHost(text: string): string {
  const host = parseAppKey(text);
  if (!host.ok) throw new RegistryRequestError('invalid', host.why);
  if (host.value === text.toLowerCase()) return host.value;
  throw new RegistryRequestError('invalid', `${text} is reserved for Xylem itself; choose another host name`);
}

/** Reads the host name of an OpenID client. */
export function readClientHost(text: string): string {
  const host = readAppHost(text);
  assertExactApp(host, 'an OpenID client');
  return host;
}

export function missingAppError(host: string): RegistryRequestError {
  return notFoundError('invalid', `there is no app ${host}`, suggest('see-apps'));
}

/** @param root The deployment's public address, whose port the apps share. */
export function formatAppUrl(host: string, root: string): string {
  const { port = 443 } = parseHostPort(root) ?? {};
  return `https://${host}${port === 443 ? '' : `:${port}`}`;
}
