import { emptySiteLabels, encodeSiteLabels } from '@xylem/policy/labels';
import type { SiteLabelMap, SiteLabels } from '@xylem/policy/labels';
import type { registry as wire } from '@xylem/wire/registry';

/** Keeps each part well below the message size limit. */
const MAX_PART_CHARACTERS = 256 * 1_024;

/**
 * Returns the messages that update a root proxy's labels from `before` to `after`.
 *
 * @param before Undefined if the root proxy has no labels from this registry yet.
 * @param after Undefined if the labels are unreadable.
 */
export function buildLabelUpdates(
  before: SiteLabelMap | undefined,
  after: SiteLabelMap | undefined,
  revision: bigint,
): readonly wire.LabelUpdate[] {
  const parts: wire.LabelUpdate['sites'][] = [[]];
  let characters = 0;
  for (const site of after === undefined ? [] : findChangedSites(before ?? new Map(), after)) {
    if (characters > MAX_PART_CHARACTERS) {
      parts.push([]);
      characters = 0;
    }
    const encoded = encodeSiteLabels(site);
    characters += JSON.stringify(encoded).length;
    parts.at(-1)?.push(encoded);
  }
  const change = { revision, replace: before === undefined, unreadable: after === undefined };
  return parts.map((sites, index) => ({ ...change, sites, more: index < parts.length - 1 }));
}

function findChangedSites(before: SiteLabelMap, after: SiteLabelMap): readonly SiteLabels[] {
  const removed = [...before.keys()].filter((leaf) => !after.has(leaf)).map(emptySiteLabels);
  return [...[...after.values()].filter((site) => before.get(site.leaf) !== site), ...removed];
}
