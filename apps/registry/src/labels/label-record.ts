import { decodeSiteLabels, encodeSiteLabels, hasNoLabels } from '@xylem/policy/labels';
import type { SiteLabels } from '@xylem/policy/labels';
import { AUTHORITY_PREFIX, compareUnchanged } from '@xylem/pki';
import type { TransactionPlan, VersionedRecord } from '@xylem/pki';
import * as z from 'zod';

/** The trusted labels of each leaf cluster and its nodes, one record per leaf cluster. */
export const LABELS_PREFIX = `${AUTHORITY_PREFIX}labels/`;

const labelRecord = z.object({
  leaf: z.string(),
  labels: z.array(z.string()),
  nodes: z.array(z.object({ node: z.string(), labels: z.array(z.string()) })),
});

export function labelsKey(leaf: string): string {
  return `${LABELS_PREFIX}${leaf}`;
}

/** Returns undefined if the value is not a valid label record. */
export function decodeLabelRecord(value: string): SiteLabels | undefined {
  try {
    return decodeSiteLabels(labelRecord.parse(JSON.parse(value)));
  } catch {
    return undefined;
  }
}

/** Builds the transaction that replaces a record. A leaf cluster without labels has no record. */
export function planLabelWrite(read: VersionedRecord<unknown>, site: SiteLabels): TransactionPlan {
  const { key } = read;
  const value = JSON.stringify(encodeSiteLabels(site));
  return {
    compares: [compareUnchanged(read)],
    steps: [hasNoLabels(site) ? { type: 'delete', key } : { type: 'put', key, value, lease: 0n }],
  };
}

/** When an administrator removed each label key from a leaf cluster, in Unix milliseconds. */
export type LabelRemovals = ReadonlyMap<string, number>;

/** Removals have a record of their own, because earlier releases rewrite and delete the record of the labels. */
export function labelRemovalsKey(leaf: string): string {
  return `${AUTHORITY_PREFIX}label-removals/${leaf}`;
}

export function decodeLabelRemovals(value: string): LabelRemovals | undefined {
  try {
    return new Map(z.array(z.tuple([z.string(), z.int()])).parse(JSON.parse(value)));
  } catch {
    return undefined;
  }
}

export function encodeLabelRemovals(removals: LabelRemovals): string {
  return JSON.stringify([...removals]);
}
