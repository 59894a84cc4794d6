/** What ends with a site besides its machines, so that a later site of the same name inherits none of it. */
import { IDENTITIES_PREFIX, decodeIdentity, getLineage, toCertificateTime } from '@xylem/pki';
import type { IdentityRecord } from '@xylem/pki';
import type { IdentityStore } from '../certificates/identities/identities.ts';
import { removedSiteKey } from '../certificates/identities/site-removals.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import { FINGERPRINT_LENGTH } from './joining/join-tokens.ts';
import type { JoinTokenStore } from './joining/join-tokens.ts';

export interface SiteEndServices {
  readonly store: RegistryStore;
  readonly identities: IdentityStore;
  readonly joinTokens: JoinTokenStore;
  readonly requests: { revokeForSite(leaf: string, actor: string): Promise<string[]> };
  readonly publications: {
    listForSite(leaf: string): readonly { readonly at: string }[];
    removeForSite(leaf: string, actor: string): Promise<void>;
  };
}

export const PROXIES_PREFIX = `${IDENTITIES_PREFIX}proxy/`;
const REASON = 'its site was removed';

/** Returns the site that a root proxy serves, unless it is revoked or bound to none. */
export function findServedSite(record: IdentityRecord | undefined): string | undefined {
  return record?.revoked === undefined ? record?.site : undefined;
}

/** Returns the identities of a site's proxies. */
export async function listSiteProxies(store: RegistryStore, leaf: string): Promise<string[]> {
  const proxies = await store.list(PROXIES_PREFIX, decodeIdentity);
  return proxies.flatMap(({ record }) => (record && findServedSite(record) === leaf ? record.identity : []));
}

/**
 * Revokes a site's proxies with their join tokens, its access requests and its publications. It is safe to repeat. Resolves
 * with the IDs of the requests. Rejects with a RegistryRequestError, a StoreDownError or an AuditError.
 */
export async function withdrawFromSite(
  { store, identities, joinTokens, requests, publications }: SiteEndServices,
  leaf: string,
  actor: string,
): Promise<string[]> {
  // Delete the tokens first, so that no site proxy can join after the list has been read.
  for (const { hash, role, leaf: site } of await joinTokens.list())
    if (role === 'proxy' && site === leaf) await joinTokens.remove(hash.slice(0, FINGERPRINT_LENGTH), actor);
  for (const identity of await listSiteProxies(store, leaf)) await identities.revoke(identity, REASON, actor);
  await publications.removeForSite(leaf, actor);
  return requests.revokeForSite(leaf, actor);
}

/** Revokes the site proxies that joined before their site was removed. Release 0.8 and its audit logs leave them. */
export async function revokeOutlivedSiteProxies(
  { store: { mirror }, identities }: Pick<SiteEndServices, 'store' | 'identities'>,
  actor: string,
): Promise<void> {
  for (const record of mirror.under(PROXIES_PREFIX).map(decodeIdentity)) {
    const site = findServedSite(record);
    if (
      record &&
      site !== undefined &&
      getLineage(record).sinceMs < toCertificateTime(Number(mirror.get(removedSiteKey(site))))
    )
      await identities.revoke(record.identity, REASON, actor);
  }
}
