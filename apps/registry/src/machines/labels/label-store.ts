import { isDeepStrictEqual } from 'node:util';
import { isName, quote, suggest } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError } from '@xylem/operations/errors';
import { NO_LABELS, changeSiteLabels, emptySiteLabels, formatLabels } from '@xylem/policy/labels';
import type { LabelChange, SiteLabels } from '@xylem/policy/labels';
import type { TransactionPlan } from '@xylem/pki';
import { summarizeLabelChange } from '../../access/policy/change-summary.ts';
import { rejectInvalidLabels } from '../joining/token-labels.ts';
import {
  decodeLabelRecord,
  decodeLabelRemovals,
  encodeLabelRemovals,
  labelRemovalsKey,
  labelsKey,
  planLabelWrite,
} from '../../store/records/label-record.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { commitAudited, mergeTransactions, planDeletion, planWrite, retryOnConflict } from '../../store/transaction.ts';

export interface LabelUpdateResult {
  readonly site: SiteLabels;
  readonly isChanged: boolean;
}

/** Changes trusted labels. Every method rejects with a RegistryRequestError, a StoreDownError or an AuditError. */
export class LabelStore {
  readonly #deps: { readonly store: RegistryStore; readonly audit: AuditLog };
  readonly #isPartOfPlan: boolean;

  /** @param options.isPartOfPlan Set by `xylem apply`, which logs the effect of its whole plan on access. */
  constructor(store: RegistryStore, audit: AuditLog, { isPartOfPlan = false } = {}) {
    this.#deps = { store, audit };
    this.#isPartOfPlan = isPartOfPlan;
  }

  /** Sets and removes labels of a leaf cluster or of one node. */
  async update(leaf: string, change: LabelChange, actor: string): Promise<LabelUpdateResult> {
    const { node } = change;
    if (!isName(leaf) || (node !== '' && !isName(node)))
      throw new RegistryRequestError(
        'invalid',
        `invalid site or node name ${quote(isName(leaf) ? node : leaf)}`,
        suggest('see-machines'),
      );
    const list = ({ labels, nodes }: SiteLabels): string[] =>
      formatLabels(node === '' ? labels : (nodes.get(node) ?? NO_LABELS));
    return retryOnConflict(async () => {
      const read = await this.#deps.store.read(labelsKey(leaf), decodeLabelRecord);
      const before = read.record ?? emptySiteLabels(leaf);
      const site = rejectInvalidLabels(() => changeSiteLabels(before, change));
      if (isDeepStrictEqual(site, before)) return { site, isChanged: false };
      const subject = node === '' ? leaf : `${node}.${leaf}`;
      const [set, removed] = [formatLabels(change.set).join(','), change.remove.join(',')];
      const details = { before: list(before).join(','), after: list(site).join(','), set, removed };
      const summary = this.#isPartOfPlan
        ? {}
        : await summarizeLabelChange(this.#deps.store.mirror, [before, site], Date.now());
      const entry = {
        kind: 'labels.changed',
        actor,
        subject,
        details,
        change: { labels: list(site) },
        ...summary,
      } as const;
      const plan = mergeTransactions(planLabelWrite(read, site), await this.#planRemovals(before, site));
      return (await commitAudited(this.#deps, plan, entry)) ? { site, isChanged: true } : undefined;
    });
  }

  /** Deletes the labels of a leaf cluster and of its nodes, even if their record is invalid. */
  async removeSite(leaf: string, actor: string): Promise<void> {
    const { key, record: text } = await this.#deps.store.read(labelsKey(leaf), (value) => value);
    const plan = planDeletion(key, labelRemovalsKey(leaf));
    if (text === undefined) {
      await this.#deps.store.commit(planDeletion(labelRemovalsKey(leaf)));
      return;
    }
    const before = formatLabels(decodeLabelRecord(text)?.labels ?? NO_LABELS).join(',');
    const entry = {
      kind: 'labels.changed',
      actor,
      subject: leaf,
      details: { before, after: '', isSiteRemoved: true },
      change: { labels: [] },
    } as const;
    await commitAudited(this.#deps, plan, entry);
  }

  /**
   * Records the label keys removed from a leaf cluster, so that existing tokens and workload rules cannot restore those
   * labels.
   */
  async #planRemovals(before: SiteLabels, after: SiteLabels): Promise<TransactionPlan> {
    const removed = Object.keys(before.labels).filter((key) => !Object.hasOwn(after.labels, key));
    if (removed.length === 0) return { compares: [], steps: [] };
    const read = await this.#deps.store.read(labelRemovalsKey(before.leaf), decodeLabelRemovals);
    const removals = new Map(read.record);
    for (const key of removed) removals.set(key, Date.now());
    return planWrite(read, encodeLabelRemovals(removals));
  }
}
