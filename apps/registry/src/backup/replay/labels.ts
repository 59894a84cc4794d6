/** Replays the label changes that remove access under the restored policy. */
import { isName } from '@xylem/base';
import {
  LabelError,
  NO_LABELS,
  changeSiteLabels,
  emptySiteLabels,
  encodeSiteLabels,
  getLabel,
  hasNoLabels,
  parseLabels,
} from '@xylem/policy/labels';
import type { Labels, SiteLabels } from '@xylem/policy/labels';
import type { Policy } from '@xylem/policy';
import {
  decodeLabelRecord,
  decodeLabelRemovals,
  encodeLabelRemovals,
  labelRemovalsKey,
  labelsKey,
} from '../../store/records/label-record.ts';
import { readChangedLabels } from './events.ts';
import type { ReplayEvent } from './events.ts';
import { parseAgent } from './machines.ts';
import { addRuleLabels } from './migration/rule-labels.ts';
import { getLabelEffect, nameUsersRestrictedBy } from './policy-effect.ts';
import { xylem } from './restored-store.ts';
import type { RestoredStore } from './restored-store.ts';

type LabelEvent = ReplayEvent<'labels'>;

export function replayLabels(store: RestoredStore, events: readonly LabelEvent[], policy: Policy): void {
  const leafOf = ({ kind, subject }: LabelEvent): string | undefined =>
    kind === 'labels.changed' ? subject.split('.').at(-1) : parseAgent(subject)?.leaf;
  for (const [leaf, ofSite] of Map.groupBy(addRuleLabels(store, events), leafOf)) {
    if (leaf === undefined) continue;
    if (isName(leaf)) new SiteReplay(store, policy, leaf).run(ofSite);
    else for (const event of ofSite) store.cannotReplay(event, 'does not name a site');
  }
}

function applyEdit(before: Labels, { labelEdit }: LabelEvent): Labels {
  if (labelEdit === undefined) throw new LabelError('invalid event');
  const kept = Object.entries(before).filter(([key]) => !labelEdit.removed.includes(key));
  return { ...Object.fromEntries(kept), ...parseLabels(labelEdit.set) };
}

class SiteReplay {
  readonly #store: RestoredStore;
  readonly #policy: Policy;
  readonly #saved: SiteLabels;
  /**
   * The labels after the events replayed so far, by node name. The leaf cluster's own labels are keyed by the empty
   * string.
   */
  readonly #latest: Map<string, Labels>;
  readonly #removals: Map<string, number>;
  #site: SiteLabels;

  constructor(store: RestoredStore, policy: Policy, leaf: string) {
    this.#store = store;
    this.#policy = policy;
    this.#site = this.#saved = store.get(labelsKey(leaf), decodeLabelRecord) ?? emptySiteLabels(leaf);
    this.#latest = new Map([['', this.#saved.labels], ...this.#saved.nodes]);
    this.#removals = new Map(store.get(labelRemovalsKey(leaf), decodeLabelRemovals));
  }

  run(events: readonly LabelEvent[]): void {
    for (const event of events) {
      try {
        this.#apply(event);
      } catch (error) {
        if (!(error instanceof LabelError)) throw error;
        this.#cannotReplay(event, 'has invalid labels');
      }
    }
    for (const [node, latest] of this.#latest) {
      const saved = node === '' ? this.#saved.labels : (this.#saved.nodes.get(node) ?? NO_LABELS);
      for (const key of Object.keys({ ...saved, ...latest })) {
        const [was, is] = [getLabel(saved, key), getLabel(latest, key)];
        // Skip a label that the site now has with the same value, because the node inherits it.
        if (was === undefined || was !== getLabel(this.#latest.get('') ?? NO_LABELS, key))
          this.#settle(node, key, was, is);
      }
    }
    const { leaf } = this.#site;
    if (this.#removals.size > 0) this.#store.put(labelRemovalsKey(leaf), encodeLabelRemovals(this.#removals));
    if (this.#site === this.#saved) return;
    if (hasNoLabels(this.#site)) this.#store.delete(labelsKey(leaf));
    else this.#store.put(labelsKey(leaf), JSON.stringify(encodeSiteLabels(this.#site)));
  }

  #apply(event: LabelEvent): void {
    if (event.values.isSiteRemoved === true && !this.#store.includes(event))
      for (const node of this.#latest.keys()) this.#latest.set(node, NO_LABELS);
    const changed = readChangedLabels(event);
    if (event.kind !== 'labels.changed') {
      if (changed !== undefined) this.#set('', parseLabels(changed));
      else if (event.offeredLabels !== undefined && !this.#store.includes(event)) this.#addOffered(event);
      return;
    }
    const node = event.subject.slice(0, Math.max(0, event.subject.lastIndexOf('.')));
    if (node !== '' && !isName(node)) throw new LabelError('invalid event');
    const before = this.#latest.get(node) ?? NO_LABELS;
    const labels = changed === undefined ? applyEdit(before, event) : parseLabels(changed);
    if (event.doubt !== undefined) this.#cannotReplay(event, event.doubt);
    this.#set(node, labels);
    if (node !== '' || event.values.isSiteRemoved === true) return;
    for (const key of Object.keys({ ...before, ...parseLabels(event.formerLabels?.items ?? []) }))
      if (getLabel(labels, key) === undefined && !this.#store.includes(event)) this.#removals.set(key, event.atMs);
  }

  /** A node loses its own label when the leaf cluster gets one with that key. */
  #set(node: string, labels: Labels): void {
    for (const [each, own] of node === '' ? this.#latest : [])
      this.#latest.set(each, Object.fromEntries(Object.entries(own).filter(([key]) => !Object.hasOwn(labels, key))));
    this.#latest.set(node, labels);
  }

  /**
   * Applies a join whose event lists all of the token's labels. The join brought a removed label back only if the token
   * was newer than the removal, so such a label is added only if it restricts access.
   */
  #addOffered(event: LabelEvent): void {
    const { items = [], mayBeCut = false } = event.offeredLabels ?? {};
    if (mayBeCut) this.#cannotReplay(event, 'lists only some labels');
    const added = Object.entries(parseLabels(items)).filter(
      ([key, value]) =>
        !this.#removals.has(key) || ['restricts', 'both'].includes(getLabelEffect(this.#policy, key, value)),
    );
    this.#set('', { ...Object.fromEntries(added), ...this.#latest.get('') });
  }

  #cannotReplay(event: LabelEvent, cause: string): void {
    this.#store.cannotReplay(event, cause, nameUsersRestrictedBy(this.#store, this.#policy));
  }

  /**
   * Applies one label change. The new value is set only if it purely restricts access. Otherwise the old value is
   * removed, unless that value purely restricts access.
   */
  #settle(node: string, key: string, saved: string | undefined, latest: string | undefined): void {
    if (saved === latest) return;
    const target = node === '' ? this.#site.leaf : `${node}.${this.#site.leaf}`;
    const [was, is] = [saved, latest].map((value) =>
      value === undefined ? undefined : getLabelEffect(this.#policy, key, value),
    );
    const change = latest === undefined ? `lost the label ${key}` : `got the label ${key}=${latest}`;
    const command =
      latest === undefined
        ? xylem('machines', 'label', target, '--remove', key)
        : xylem('machines', 'label', target, `${key}=${latest}`);
    const item = { text: `${target} ${change}`, command };
    const omit = (problem: string): void => {
      const text = `${item.text}, ${problem}`;
      if (latest === undefined) this.#store.lost.push({ text, command });
      else this.#store.standIns.push({ kind: 'label', leaf: this.#site.leaf, key, value: latest, text, command });
    };
    try {
      if (latest !== undefined && is === 'restricts') {
        this.#site = changeSiteLabels(this.#site, { node, set: { [key]: latest }, remove: [] });
        this.#store.withdrawn.add(`${target}: set the restricting label ${key}=${latest}`);
        return;
      }
      if (saved !== undefined && was !== 'restricts') {
        this.#site = changeSiteLabels(this.#site, { node, set: NO_LABELS, remove: [key] });
        this.#store.withdrawn.add(`${target}: removed the label ${key}=${saved}`);
        // Record the removal, so that a join token cannot set the label back to the value that the administrator
        // replaced.
        if (node === '' && latest !== undefined) this.#removals.set(key, this.#store.nowMs);
      }
      if (is === 'both') omit('which both grants and restricts access');
      else if (latest !== undefined || was === 'restricts') this.#store.lost.push(item);
    } catch (error) {
      if (!(error instanceof LabelError)) throw error;
      omit(`but ${error.message}`);
    }
  }
}
