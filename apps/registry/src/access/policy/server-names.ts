/**
 * The host names under which the server is, was or will be reached. Requests for these names carry credentials, such as
 * the SCIM token, so no app or publication may receive them.
 */
import { foldHostName } from '@xylem/base';
import { parseHostPort } from '@xylem/net';
import { IDENTITIES_PREFIX, decodeIdentity } from '@xylem/pki';
import { isAdmin } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import { getWebUiHostNames } from '../../config.ts';
import type { RegistrySettings } from '../../config.ts';
import { toStatement } from '../../store/records/public-address-record.ts';
import type { AddressRecord } from '../../store/records/public-address-record.ts';
import type { StoreMirror } from '../../store/mirror.ts';

export interface ServerNameSettings {
  /** The server's host names in this registry's configuration. */
  readonly hosts?: readonly string[];
  /** The internal domain, which root proxies' own certificates name. */
  readonly domain?: string;
}

export type ServerName = { readonly state: 'current' } | { readonly state: 'earlier' | 'retired'; address: string };

/** The user who wants a host name for a publication. */
export interface Publisher {
  readonly policy: Policy | undefined;
  readonly user: string;
  readonly groups: readonly string[];
}

export function getServerNameSettings(settings: RegistrySettings): Required<ServerNameSettings> {
  const signOnHost = URL.parse(settings.oidc?.redirectUrl ?? '')?.hostname;
  return { hosts: [...getWebUiHostNames(settings), ...(signOnHost ? [signOnHost] : [])], domain: settings.domain };
}

export function indexServerNames(
  { hosts = [], domain }: ServerNameSettings,
  addresses: AddressRecord | undefined,
  mirror: Pick<StoreMirror, 'decodeUnder'>,
): ReadonlyMap<string, ServerName> {
  const { current, earlier } = toStatement(addresses);
  const hostOf = (address: string): string => parseHostPort(address)?.host ?? '';
  const names = new Map<string, ServerName>();
  // A later entry wins, because a name can have several addresses that differ in their ports.
  for (const address of addresses?.retired ?? [])
    names.set(foldHostName(hostOf(address)), { state: 'retired', address });
  for (const address of earlier) names.set(foldHostName(hostOf(address)), { state: 'earlier', address });
  for (const host of [...hosts, ...current.map(hostOf), ...(domain ? listInternalNames(domain, mirror) : [])])
    names.set(foldHostName(host), { state: 'current' });
  return names;
}

function listInternalNames(domain: string, mirror: Pick<StoreMirror, 'decodeUnder'>): string[] {
  const proxies = mirror.decodeUnder(`${IDENTITIES_PREFIX}proxy/`, decodeIdentity);
  return [domain, ...proxies.flatMap((each) => (each ? `${each.identity.slice('proxy/'.length)}.${domain}` : []))];
}

/**
 * Returns why an app, or the publication of `publisher`, cannot have a name of the server, or undefined if it can.
 * Clients may still use a retired name, so only an administrator's decision gives it away, and no wildcard does.
 */
export function findServerNameConflict(host: string, name: ServerName, publisher?: Publisher): string | undefined {
  const reserved = `${host} is reserved for the Xylem web UI`;
  if (name.state === 'current') return `${reserved}; choose another host name`;
  if (name.state === 'earlier')
    return `${reserved}, as an earlier address of the server; choose another host name, or first run: xylem addresses rm ${name.address}`;
  if (publisher === undefined || mayReuse(host, publisher)) return undefined;
  return `${host} was an address of the server, so no wildcard grants it; choose another host name, or ask an administrator to add it to "publish" in the policy`;
}

function mayReuse(host: string, { policy, user, groups }: Publisher): boolean {
  if (policy === undefined) return false;
  return isAdmin(policy, user, groups) || policy.rules.some(({ publish }) => publish?.includes(host));
}
