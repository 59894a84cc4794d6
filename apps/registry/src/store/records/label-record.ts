import { decodeSiteLabels, encodeSiteLabels, formatLabels, hasNoLabels } from '@xylem/policy/labels';
import type { SiteLabels } from '@xylem/policy/labels';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import type { TransactionPlan, VersionedRecord } from '@xylem/pki';
import * as z from 'zod';
import { jsonDecoder } from '../collection.ts';
import { planWrite } from '../transaction.ts';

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

export const decodeLabelRecord = jsonDecoder<SiteLabels>(labelRecord.transform(decodeSiteLabels));

/** Builds the transaction that replaces a record. A leaf cluster without labels has no record. */
export function planLabelWrite(read: VersionedRecord<unknown>, site: SiteLabels): TransactionPlan {
  return planWrite(read, hasNoLabels(site) ? undefined : encodeSiteLabels(site));
}

/** When an administrator removed each label key from a leaf cluster, in Unix milliseconds. */
export type LabelRemovals = ReadonlyMap<string, number>;

/**
 * Label removals are stored under a separate key, because earlier releases would drop them when they rewrite or delete
 * the label record.
 */
export function labelRemovalsKey(leaf: string): string {
  return `${AUTHORITY_PREFIX}label-removals/${leaf}`;
}

export const decodeLabelRemovals = jsonDecoder<LabelRemovals>(
  z.array(z.tuple([z.string(), z.int()])).transform((entries) => new Map(entries)),
);

export function encodeLabelRemovals(removals: LabelRemovals): string {
  return JSON.stringify([...removals]);
}

/**
 * Returns the labels that a leaf cluster has after a join's transaction, or undefined if the transaction changes no
 * labels.
 */
export function listPlannedLabels({ steps }: TransactionPlan): string[] | undefined {
  const step = steps.find(({ key }) => key.startsWith(LABELS_PREFIX));
  const site = step?.type === 'put' ? decodeLabelRecord(step.value) : undefined;
  return site && formatLabels(site.labels);
}
