/**
 * A revocation without `untilMs` has a lease that may end before the credentials that it covers. It is extended, or, if
 * it has already expired, recreated from the record of its user or identity.
 */
import {
  IDENTITIES_PREFIX,
  MAX_CREDENTIAL_LIFETIME_MS,
  REVOCATIONS_PREFIX,
  USERS_PREFIX,
  compareUnchanged,
  decodeIdentity,
  decodeRevocation,
  getLatestExpiry,
  putRevocation,
  revocationKey,
  userKey,
} from '@xylem/pki';
import type { RevocationRecord, TransactionPlan } from '@xylem/pki';
import { putPermanentRevocation } from '../../certificates/identities/revocation-keeper.ts';
import { decodeUser } from '../../store/records/user-record.ts';
import { DISABLING_REASON, REMOVAL_REASON } from '../../store/records/user-state-record.ts';
import type { RegistryStore } from '../../store/registry-store.ts';

/** A revocation to store. `compares` ensures that the records from which it follows are unchanged. */
interface NeededRevocation {
  readonly record: RevocationRecord;
  readonly latestExpiryMs: number;
  readonly compares: TransactionPlan['compares'];
}

export async function planRevocations(
  store: RegistryStore,
  hasExternalCa: boolean,
): Promise<readonly TransactionPlan[]> {
  const stored = await store.list(REVOCATIONS_PREFIX, decodeRevocation);
  const needed = stored.flatMap(({ record, key, modRevision }): NeededRevocation[] =>
    record === undefined || record.untilMs !== undefined
      ? []
      : [{ record, latestExpiryMs: record.beforeMs + MAX_CREDENTIAL_LIFETIME_MS, compares: [{ key, modRevision }] }],
  );
  const keys = new Set(stored.map(({ key }) => key));
  for (const implied of await listImplied(store)) {
    const key = revocationKey(implied.record.identity);
    if (keys.has(key) || (implied.latestExpiryMs < Date.now() && !hasExternalCa)) continue;
    keys.add(key);
    needed.push({ ...implied, compares: [...implied.compares, { key, modRevision: 0n }] });
  }
  return needed.map(({ record, latestExpiryMs, compares }) => ({
    compares,
    steps: [hasExternalCa ? putPermanentRevocation(record) : putRevocation(record, Date.now(), latestExpiryMs)],
  }));
}

/** Disabled users come first, because their cutoff is the latest, and only the first revocation of a name is stored. */
async function listImplied(store: RegistryStore): Promise<readonly NeededRevocation[]> {
  const users = await store.list(USERS_PREFIX, (text) => ({ user: decodeUser(text) }));
  const userKeys = new Set(users.map(({ key }) => key));
  const implied: NeededRevocation[] = [];
  for (const read of users) {
    const user = read.record?.user;
    if (user?.disabled !== true) continue;
    const record = { identity: `user/${user.name}`, beforeMs: user.changedAtMs, reason: DISABLING_REASON };
    const latestExpiryMs = user.changedAtMs + MAX_CREDENTIAL_LIFETIME_MS;
    implied.push({ record, latestExpiryMs, compares: [compareUnchanged(read)] });
  }
  const candidates = await store.list(IDENTITIES_PREFIX, (text) => {
    const record = decodeIdentity(text);
    return record?.revoked !== undefined || record?.identity.startsWith('user/') === true ? record : undefined;
  });
  for (const read of candidates) {
    if (read.record === undefined) continue;
    const { identity, issuedAtMs, revoked } = read.record;
    const compares = [compareUnchanged(read)];
    const user = identity.startsWith('user/') ? userKey(identity.slice('user/'.length)) : undefined;
    if (revoked !== undefined) {
      const record = { identity, beforeMs: Math.max(revoked.atMs, issuedAtMs + 1), reason: revoked.reason };
      const latestExpiryMs =
        user === undefined ? getLatestExpiry(read.record) : record.beforeMs + MAX_CREDENTIAL_LIFETIME_MS;
      implied.push({ record, latestExpiryMs, compares });
    } else if (user !== undefined && !userKeys.has(user)) {
      const record = { identity, beforeMs: Date.now(), reason: REMOVAL_REASON };
      const latestExpiryMs = issuedAtMs + MAX_CREDENTIAL_LIFETIME_MS;
      implied.push({ record, latestExpiryMs, compares: [...compares, { key: user, modRevision: 0n }] });
    }
  }
  return implied;
}
