import {
  AUTHORITY_PREFIX,
  IDENTITIES_PREFIX,
  INVENTORY_PREFIX,
  identityKey,
  WORKLOAD_KEY_PREFIX,
  compareUnchanged,
  decodeIdentity,
  getLatestExpiry,
} from '@xylem/pki';
import type { IdentityRecord, VersionedRecord } from '@xylem/pki';
import type { RegistryStore } from '../../store/registry-store.ts';
import { planWrite, retryOnConflict } from '../../store/transaction.ts';
import { RETURNS_PREFIX } from './return-records.ts';

/** Holds the result of `readPruningCutoff`, in decimal. */
const CUTOFF_KEY = `${AUTHORITY_PREFIX}pruned-before`;
/** Every release keeps a record for at least this long after its certificate expires. */
const DAY_MS = 24 * 60 * 60_000;
/** How long after the end of `absenceMs` a machine can still ask for approval. */
const RETURN_WINDOW_MS = 730 * DAY_MS;
const BATCH = 64;
export const MAX_SWEEP_STEP_MS = 7 * DAY_MS;

/**
 * Returns the pruning cutoff: all certificates of deleted identity records expired before this time. Such certificates
 * are never renewed, even if `absenceMs` is raised, because the deleted record may have marked them as revoked or
 * replaced.
 */
export async function readPruningCutoff(store: RegistryStore, nowMs: number): Promise<number> {
  return (await readCutoff(store)).record ?? nowMs - DAY_MS;
}

/**
 * Returns the time that a sweep treats as the present. It advances by at most `MAX_SWEEP_STEP_MS` per sweep, so that a
 * clock that is years ahead does not delete the identities of working machines.
 */
export async function chooseSweepTime(store: RegistryStore, nowMs: number, absenceMs: number): Promise<number> {
  return Math.min(nowMs, (await readPruningCutoff(store, nowMs)) + absenceMs + DAY_MS + MAX_SWEEP_STEP_MS);
}

/**
 * Deletes the identities that can no longer be renewed, even with approval, and returns how many were deleted. Rejects with a
 * StoreDownError, or as `retryOnConflict` does.
 *
 * @param absenceMs How long after expiry a certificate can still be renewed.
 */
export async function pruneExpiredIdentities(store: RegistryStore, nowMs: number, absenceMs: number): Promise<number> {
  const isGone = (record: IdentityRecord): boolean =>
    Math.max(record.notAfterMs + absenceMs + (canReturn(record) ? RETURN_WINDOW_MS : 0), getLatestExpiry(record)) +
      DAY_MS <
    nowMs;
  const active = new Set<string>();
  const gone = await store.list(IDENTITIES_PREFIX, (text) => {
    const record = decodeIdentity(text);
    if (record === undefined || isGone(record)) return record;
    if (record.revoked === undefined) active.add(record.identity);
    return undefined;
  });
  // Advance the cutoff even if nothing is deleted here, because earlier releases delete records without advancing it.
  const cutoffMs = gone.reduce(
    (latest, { record }) => Math.max(latest, record === undefined ? 0 : getLatestExpiry(record) + 1),
    nowMs - absenceMs - DAY_MS,
  );
  await retryOnConflict(async () => {
    const read = await readCutoff(store);
    const next = Math.max(read.record ?? nowMs - DAY_MS, cutoffMs);
    return next === read.record || (await store.commit(planWrite(read, next))) || undefined;
  });
  let deleted = 0;
  for (let at = 0; at < gone.length; at += BATCH) {
    const batch = gone.slice(at, at + BATCH);
    const steps = batch.map(({ key }) => ({ type: 'delete' as const, key }));
    // If an identity renews concurrently, its whole batch is left for the next sweep.
    if (await store.commit({ compares: batch.map(compareUnchanged), steps })) deleted += batch.length;
  }
  await deleteOrphans(store, active);
  return deleted;
}

/**
 * Deletes the records that describe a machine whose identity is gone or revoked. Earlier releases left them behind. The
 * fleet's own sweeper deletes devices.
 *
 * @param active The identities that need no check.
 */
async function deleteOrphans(store: RegistryStore, active: ReadonlySet<string>): Promise<void> {
  for (const prefix of [INVENTORY_PREFIX, RETURNS_PREFIX]) {
    for await (const { key } of store.scan(prefix, '')) {
      if (active.has(key.slice(prefix.length))) continue;
      const ownerKey = identityKey(key.slice(prefix.length));
      const { record: text, modRevision } = await store.read(ownerKey, String);
      if (text !== undefined && decodeIdentity(text)?.revoked === undefined) continue;
      await store.commit({ compares: [{ key: ownerKey, modRevision }], steps: [{ type: 'delete', key }] });
    }
  }
}

/** Reports whether the record is of an agent or root proxy whose key an administrator could approve. */
function canReturn({ identity, generation, key, revoked }: IdentityRecord): boolean {
  const isMachine = identity.startsWith('leaf/') || identity.startsWith('proxy/');
  return isMachine && revoked === undefined && generation > 0 && !key.startsWith(WORKLOAD_KEY_PREFIX);
}

function readCutoff(store: RegistryStore): Promise<VersionedRecord<number>> {
  return store.read(CUTOFF_KEY, (text) => (/^\d{1,15}$/.test(text) ? Number(text) : undefined));
}
