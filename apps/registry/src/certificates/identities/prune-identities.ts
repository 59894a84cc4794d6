import {
  AUTHORITY_PREFIX,
  IDENTITIES_PREFIX,
  inventoryKey,
  WORKLOAD_KEY_PREFIX,
  compareUnchanged,
  decodeIdentity,
  getLatestExpiry,
} from '@xylem/pki';
import type { IdentityRecord, VersionedRecord } from '@xylem/pki';
import type { RegistryStore } from '../../store/registry-store.ts';
import { planDeletion, planWrite, retryOnConflict } from '../../store/transaction.ts';
import { REPLICAS_PREFIX } from '../../store/records/roster-record.ts';
import { returnKey } from './return-records.ts';

/** Holds the result of `readPruningCutoff`, in decimal. */
const CUTOFF_KEY = `${AUTHORITY_PREFIX}pruned-before`;
/** Every release keeps a record for at least this long after its certificate expires. */
const DAY_MS = 24 * 60 * 60_000;
/** How long after the end of `absenceMs` a machine can still ask for approval. */
const RETURN_WINDOW_MS = 730 * DAY_MS;
/** An identity has up to three records, and etcd allows 128 writes per transaction by default. */
const BATCH = 40;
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
  const gone = await store.list(IDENTITIES_PREFIX, (text) => {
    const record = decodeIdentity(text);
    return record !== undefined && isGone(record) ? record : undefined;
  });
  // Advance the cutoff even if nothing is deleted here, because `chooseSweepTime` counts from it.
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
    const names = batch.map(({ key }) => key.slice(IDENTITIES_PREFIX.length));
    const described = names.map((name) =>
      name.startsWith('proxy/') ? REPLICAS_PREFIX + name.slice('proxy/'.length) : inventoryKey(name),
    );
    const { steps } = planDeletion(...batch.map(({ key }) => key), ...described, ...names.map(returnKey));
    // If an identity renews concurrently, its whole batch is left for the next sweep.
    if (await store.commit({ compares: batch.map(compareUnchanged), steps })) deleted += batch.length;
  }
  return deleted;
}

/** Reports whether the record is of an agent or root proxy whose key an administrator could approve. */
function canReturn({ identity, generation, key, revoked }: IdentityRecord): boolean {
  const isMachine = identity.startsWith('leaf/') || identity.startsWith('proxy/');
  return isMachine && revoked === undefined && generation > 0 && !key.startsWith(WORKLOAD_KEY_PREFIX);
}

function readCutoff(store: RegistryStore): Promise<VersionedRecord<number>> {
  return store.read(CUTOFF_KEY, (text) => (/^\d{1,15}$/.test(text) ? Number(text) : undefined));
}
