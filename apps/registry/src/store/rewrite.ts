/** Turns a running store into an edited copy of its snapshot. */
import { compareUnchanged } from '@xylem/pki';
import type { TransactionStep } from '@xylem/pki';
import type { SnapshotRecord } from '@xylem/store';
import type { RegistryStore } from './registry-store.ts';

/** A record to write, or a key to delete. */
type RecordChange = SnapshotRecord | { readonly key: string; readonly value?: undefined };

/** Both stores limit the steps and the size of a transaction. */
const MAX_STEPS = 100;
const MAX_CHARACTERS = 256 * 1024;

/** Returns the records of `after` that are new or edited, and the keys that it lacks. */
export function diffRecords(
  before: readonly SnapshotRecord[],
  after: readonly SnapshotRecord[],
): { readonly changed: readonly SnapshotRecord[]; readonly deleted: readonly RecordChange[] } {
  const [values, kept] = [new Map(before.map(({ key, value }) => [key, value])), new Set(after.map(({ key }) => key))];
  return {
    changed: after.filter(({ key, value }) => values.get(key) !== value),
    deleted: before.flatMap(({ key }) => (kept.has(key) ? [] : { key })),
  };
}

/**
 * Commits the changes in order, in as few transactions as possible. Resolves with false, and leaves the remaining
 * changes undone, at the first record that is no longer as in `before`.
 */
export async function rewriteRecords(
  store: RegistryStore,
  before: readonly SnapshotRecord[],
  changes: readonly RecordChange[],
): Promise<boolean> {
  const values = new Map(before.map(({ key, value }) => [key, value]));
  for (const batch of splitIntoBatches(changes)) {
    const reads = await Promise.all(batch.map(({ key }) => store.read(key, String)));
    if (reads.some(({ key, record }) => record !== values.get(key))) return false;
    if (!(await store.commit({ compares: reads.map(compareUnchanged), steps: batch.map(toStep) }))) return false;
  }
  return true;
}

function* splitIntoBatches(changes: readonly RecordChange[]): Iterable<readonly RecordChange[]> {
  let [batch, characters]: [RecordChange[], number] = [[], 0];
  for (const change of changes) {
    const size = change.value?.length ?? 0;
    if (batch.length === MAX_STEPS || (batch.length > 0 && characters + size > MAX_CHARACTERS)) {
      yield batch;
      [batch, characters] = [[], 0];
    }
    batch.push(change);
    characters += size;
  }
  if (batch.length > 0) yield batch;
}

function toStep(change: RecordChange): TransactionStep {
  if (change.value === undefined) return { type: 'delete', key: change.key };
  const { key, value, ttlMs } = change;
  return ttlMs === undefined ? { type: 'put', key, value, lease: 0n } : { type: 'putFor', key, value, ttlMs };
}
