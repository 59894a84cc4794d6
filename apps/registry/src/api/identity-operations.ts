import { operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { IDENTITIES_PREFIX, decodeIdentity } from '@xylem/pki';
import type { IdentityRecord } from '@xylem/pki';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { trackLosses } from '../accounts/users/user-losses.ts';
import type { RegistryServices } from './services.ts';
import { readPage } from '../store/paging.ts';
import { isRemovedEphemeralDevice } from '../machines/fleet/sweeper.ts';
import { isUnlisted } from '../certificates/identities/identities.ts';
import { getUserState, isRevokedPredecessor } from '../accounts/users/identity-state.ts';

type Services = Pick<RegistryServices, 'factors' | 'identities' | 'roster' | 'store' | 'users'>;

/** Lists and revokes the identities of users, agents and root proxies alike. */
export const IDENTITY_OPERATIONS: readonly Operation<Services>[] = [
  operation(AdminService.listIdentities, {
    route: 'GET /v1/identities',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: async (request, { store, roster }) => {
      const filter = (record: IdentityRecord): boolean =>
        !isUnlisted(record) && !isRemovedEphemeralDevice(record) && !isRevokedPredecessor(store.mirror, record);
      const prefix = request.leaf ? `${IDENTITIES_PREFIX}leaf/${request.leaf}/` : IDENTITIES_PREFIX;
      const page = await readPage({ store, prefix, decode: decodeIdentity, filter }, request);
      const identities = page.records.map(identityToWire).map((each) => ({
        ...each,
        ...getUserState(store.mirror, each),
        ...(roster.isRetired(each.identity) && { isRetired: true }),
      }));
      return { identities, nextPageToken: page.nextPageToken };
    },
  }),
  operation(AdminService.revoke, {
    route: 'POST /v1/identities/revoke',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    handle: async ({ identity, reason, unlist }, { identities, users, factors, actor }) => {
      const listLosses = identity.startsWith('user/')
        ? await trackLosses({ users, factors }, identity.slice('user/'.length))
        : undefined;
      // Revoke first, so that a stolen login cannot re-add the credentials that `withdraw` removes.
      await identities.revoke(identity, reason, actor, unlist);
      if (identity.startsWith('user/')) await users.withdraw(identity.slice('user/'.length), actor);
      return { warnings: (await listLosses?.()) ?? [] };
    },
  }),
];

function identityToWire(record: IdentityRecord): admin.IdentityRecord {
  const { identity, generation, issuedAtMs, notAfterMs, revoked } = record;
  return {
    identity,
    generation: BigInt(generation),
    issuedAtMs: BigInt(issuedAtMs),
    notAfterMs: BigInt(notAfterMs),
    state: revoked === undefined ? 'active' : 'revoked',
    detail: revoked?.reason ?? '',
    ...(record.lineage?.isUnattended === true && { unattendedReturn: true }),
    ...(record.site !== undefined && { site: record.site }),
  };
}
