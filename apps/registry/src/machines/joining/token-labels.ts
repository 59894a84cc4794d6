/** Applies the labels of a join token to the leaf cluster that an agent joins. */
import { RegistryRequestError } from '@xylem/operations/errors';
import { LabelError, changeSiteLabels, emptySiteLabels, getLabel } from '@xylem/policy/labels';
import type { Labels } from '@xylem/policy/labels';
import { compareUnchanged } from '@xylem/pki';
import type { TransactionPlan } from '@xylem/pki';
import { quoteShellWord, suggest } from '@xylem/base';
import {
  decodeLabelRecord,
  decodeLabelRemovals,
  labelRemovalsKey,
  labelsKey,
  planLabelWrite,
} from '../../store/records/label-record.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { mergeTransactions } from '../../store/transaction.ts';

const NO_WRITES: TransactionPlan = { compares: [], steps: [] };

/** Runs `read`, and converts a LabelError to the error that clients receive. */
export function rejectInvalidLabels<Result>(read: () => Result): Result {
  try {
    return read();
  } catch (error) {
    throw error instanceof LabelError
      ? new RegistryRequestError('invalid', error.explanation.cause, error.explanation.remedies[0], { cause: error })
      : error;
  }
}

/**
 * Returns the writes that give a leaf cluster a token's labels. Commit them in the transaction of the join, so that no
 * agent ever exists without its labels. A join never undoes an administrator's change: a key that the leaf cluster
 * already has keeps its value, and a key that was removed after the token was created stays removed.
 *
 * @param createdAtMs When the token or workload rule was created, or 0 if that is unknown.
 */
export async function planTokenLabels(
  store: RegistryStore,
  leaf: string,
  labels: Labels | undefined,
  createdAtMs: number,
): Promise<TransactionPlan> {
  if (labels === undefined) return NO_WRITES;
  const read = await store.read(labelsKey(leaf), decodeLabelRecord);
  const site = read.record ?? emptySiteLabels(leaf);
  const removals = await store.read(labelRemovalsKey(leaf), decodeLabelRemovals);
  const missing = Object.entries(labels).filter(
    ([key]) => getLabel(site.labels, key) === undefined && (removals.record?.get(key) ?? -1) < createdAtMs,
  );
  if (missing.length === 0) return NO_WRITES;
  const change = { node: '', set: Object.fromEntries(missing), remove: [] };
  const changed = rejectInvalidLabels(() => changeSiteLabels(site, change));
  return mergeTransactions(planLabelWrite(read, changed), { compares: [compareUnchanged(removals)], steps: [] });
}

/** Rejects if a join could not apply all of these labels to the leaf cluster. */
export async function checkTokenLabels(store: RegistryStore, leaf: string, labels: Labels): Promise<void> {
  const { record = emptySiteLabels(leaf) } = await store.read(labelsKey(leaf), decodeLabelRecord);
  for (const [key, value] of Object.entries(labels)) {
    const current = getLabel(record.labels, key) ?? value;
    if (current === value) continue;
    const lead = 'all machines of a site share its labels, so use another site, or';
    const args = `${leaf} ${quoteShellWord(`${key}=${value}`)} --dry-run`;
    throw new RegistryRequestError(
      'invalid',
      `site ${leaf} already has the label ${key}=${current}, and joining cannot overwrite an existing label`,
      suggest('label-machine', args, lead, `${lead} see what a change would do: xylem machines label ${args}`),
    );
  }
  rejectInvalidLabels(() => changeSiteLabels(record, { node: '', set: labels, remove: [] }));
}
