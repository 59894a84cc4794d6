/**
 * Labels on leaf clusters and nodes, and the selectors that match them. Nothing here performs I/O, and it runs in
 * browsers too.
 */

export {
  LABEL_LIMITS,
  LabelError,
  NO_LABELS,
  formatLabels,
  getLabel,
  parseLabelKey,
  parseLabels,
  splitLabelList,
} from './labels/labels.ts';
export { encodeReportedLabels, listReportedLabels } from './labels/reported-labels.ts';
export type { Labels } from './labels/labels.ts';
export { formatLabelSelector, matchesLabelSelector, parseLabelSelector } from './labels/selector.ts';
export type { LabelRequirement, LabelSelector } from './labels/selector.ts';
export {
  changeSiteLabels,
  decodeSiteLabels,
  emptySiteLabels,
  encodeSiteLabels,
  getNodeLabels,
  hasNoLabels,
} from './labels/site-labels.ts';
export type { EncodedSiteLabels, LabelChange, SiteLabelMap, SiteLabels } from './labels/site-labels.ts';
