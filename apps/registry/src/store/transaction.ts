/** Builds, audits and retries compare-and-swap transactions. `Collection` uses these for changes to a single record. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { AuditEntry, AuditLog } from '@xylem/audit';
import { RegistryRequestError } from '@xylem/operations/errors';
import { compareUnchanged } from '@xylem/pki';
import type { TransactionPlan, VersionedRecord } from '@xylem/pki';
import { runAudited } from './audited-change.ts';
import type { RegistryStore } from './registry-store.ts';

export type ChangeEntry = Omit<AuditEntry, 'outcome'>;

/** Every conflict means that another writer has succeeded, so this many concurrent writers of one record all succeed. */
const MAX_ATTEMPTS = 64;
/** Later attempts follow a random pause, so that many writers do not collide, and audit their failure, in every round. */
const IMMEDIATE_ATTEMPTS = 2;
const MAX_PAUSE_MS = 100;

/**
 * Repeats a round of reading and committing until a round has a result. `round` must resolve with undefined on a write
 * conflict. Rejects with `conflictError()` if every attempt conflicts.
 */
export async function retryOnConflict<Result>(round: () => Promise<Result | undefined>): Promise<Result> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt += 1) {
    if (attempt >= IMMEDIATE_ATTEMPTS) await sleep(Math.random() * MAX_PAUSE_MS);
    const result = await round();
    if (result !== undefined) return result;
  }
  throw conflictError();
}

export function conflictError(): RegistryRequestError {
  return new RegistryRequestError('unavailable', 'the request conflicted with concurrent changes', 'try again');
}

/** Writes the audit entry, if one is given, and then commits the plan. Resolves with false on a write conflict. */
export function commitAudited(
  { store, audit }: { readonly store: RegistryStore; readonly audit: AuditLog },
  plan: TransactionPlan,
  entry: ChangeEntry | undefined,
): Promise<boolean> {
  return entry === undefined ? store.commit(plan) : runAudited(audit, entry, () => store.commit(plan));
}

/**
 * Plans to store `record`, or to delete the key if `record` is undefined. The plan fails if the key has changed since
 * `read`. A string is stored verbatim, and anything else as JSON. Without `ttlMs`, the current expiry is kept.
 */
export function planWrite(read: VersionedRecord<unknown>, record: unknown, ttlMs?: number): TransactionPlan {
  const { key, lease } = read;
  const compares = [compareUnchanged(read)];
  if (record === undefined) return { compares, steps: [{ type: 'delete', key }] };
  const value = typeof record === 'string' ? record : JSON.stringify(record);
  return {
    compares,
    steps: [ttlMs === undefined ? { type: 'put', key, value, lease } : { type: 'putFor', key, value, ttlMs }],
  };
}

export function planDeletion(...keys: readonly string[]): TransactionPlan {
  return { compares: [], steps: keys.map((key) => ({ type: 'delete', key })) };
}

/** Combines the comparisons and steps of several plans into one transaction. */
export function mergeTransactions(...plans: readonly TransactionPlan[]): TransactionPlan {
  return { compares: plans.flatMap(({ compares }) => compares), steps: plans.flatMap(({ steps }) => steps) };
}
