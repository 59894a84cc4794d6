/** What ends with a site besides its machines, so that a later site of the same name inherits none of it. */
import { IDENTITIES_PREFIX, decodeIdentity, getLineage, toCertificateTime } from '@xylem/pki';
import type { IdentityRecord } from '@xylem/pki';
import { isUnlisted } from '../certificates/identities/identities.ts';
import type { IdentityStore } from '../certificates/identities/identities.ts';
import { AWAITED_SITES_PREFIX, removedSiteKey, renamedMachineKey } from '../certificates/identities/site-removals.ts';
import type { SiteEnd } from '../certificates/identities/site-removals.ts';
import { Collection } from '../store/collection.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import { planWrite } from '../store/transaction.ts';
import { FLEET_TOKENS_PREFIX, decodeFleetToken } from './fleet/records.ts';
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

/** Returns the records of a site's machines, including revoked ones. */
export function listMachines(store: RegistryStore, leaf: string): Promise<readonly IdentityRecord[]> {
  return new Collection(store, `${IDENTITIES_PREFIX}leaf/${leaf}/`, decodeIdentity).list();
}

/** Reports whether a machine other than `removedAgent` holds a token for the site. */
export async function isSiteAwaited(
  { store, joinTokens }: Pick<SiteEndServices, 'store' | 'joinTokens'>,
  leaf: string,
  removedAgent?: string,
): Promise<boolean> {
  const fleetTokens = await new Collection(store, FLEET_TOKENS_PREFIX, decodeFleetToken).list();
  return [
    ...(await joinTokens.list()).filter(({ role, name }) => role === 'agent' && name !== removedAgent),
    ...fleetTokens.filter(({ uses, maxUses }) => uses < maxUses),
  ].some((token) => token.leaf === leaf && token.expiresAtMs > Date.now());
}

export async function isRenamed(store: RegistryStore, identity: string): Promise<boolean> {
  return (await store.read(renamedMachineKey(identity), String)).record !== undefined;
}

/**
 * Revokes a site's proxies with their join tokens, and its access requests. Its publications stay while a machine can
 * return to them. It is safe to repeat. Resolves with the IDs of the requests. Rejects with a RegistryRequestError, a
 * StoreDownError or an AuditError.
 */
export async function withdrawFromSite(
  { store, identities, joinTokens, requests, publications }: SiteEndServices,
  { leaf, isReversible }: SiteEnd,
  actor: string,
): Promise<string[]> {
  // Delete the tokens first, so that no site proxy can join after the list has been read.
  for (const { hash, role, leaf: site } of await joinTokens.list())
    if (role === 'proxy' && site === leaf) await joinTokens.remove(hash.slice(0, FINGERPRINT_LENGTH), actor);
  for (const identity of await listSiteProxies(store, leaf)) await identities.revoke(identity, REASON, actor);
  if (!isReversible) await publications.removeForSite(leaf, actor);
  return requests.revokeForSite(leaf, actor);
}

/**
 * Ends each site that was kept for a machine with a token, once that token is gone and no machine has joined. Call it
 * before creating a token too, which would otherwise take the place of the one that is gone.
 */
export async function endAbandonedSites(services: SiteEndServices, actor: string): Promise<void> {
  const { store, identities } = services;
  for (const { key } of store.mirror.range(AWAITED_SITES_PREFIX)) {
    const leaf = key.slice(AWAITED_SITES_PREFIX.length);
    const awaited = await store.read(key, String);
    // Read the tokens before the machines, because a join turns a token into a machine.
    const hasToken = await isSiteAwaited(services, leaf);
    const machines = await listMachines(store, leaf);
    const isEmpty = machines.every(({ revoked }) => revoked !== undefined);
    if (awaited.record === undefined || (isEmpty && hasToken)) continue;
    const end = { leaf, isReversible: !(await isRenamed(store, awaited.record)) };
    if (isEmpty) await withdrawFromSite(services, end, actor);
    // Only the registry that deletes the record ends the site, because a second end could not be undone.
    if (!(await store.commit(planWrite(awaited, undefined))) || !isEmpty) continue;
    const last = machines.find(({ identity }) => identity === awaited.record) ?? { revoked: undefined };
    await identities.revoke(awaited.record, 'the machine was removed', actor, isUnlisted(last), end);
  }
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
