import { isName, quote, quoteShellWord, suggest } from '@xylem/base';
import { LABEL_LIMITS, LabelError, NO_LABELS, formatLabels, getLabel, parseLabels } from './labels.ts';
import type { Labels } from './labels.ts';

/**
 * The trusted labels of a leaf cluster, which come from join tokens and administrators.
 *
 * Every node inherits the labels of its leaf cluster and may add other keys, but cannot override an inherited key. A
 * rule that selects a leaf cluster therefore covers all of its nodes, however the agents name them.
 */
export interface SiteLabels {
  readonly leaf: string;
  readonly labels: Labels;
  /** The additional labels of nodes, by node name. */
  readonly nodes: ReadonlyMap<string, Labels>;
}

/** Trusted labels by leaf cluster. Leaf clusters without labels are absent. */
export type SiteLabelMap = ReadonlyMap<string, SiteLabels>;

/** `SiteLabels` as it is stored and sent, with each label written as `key=value`. */
export interface EncodedSiteLabels {
  leaf: string;
  labels: string[];
  nodes: { node: string; labels: string[] }[];
}

export interface LabelChange {
  /** The node to change, or an empty string for the leaf cluster. */
  readonly node: string;
  readonly set: Labels;
  readonly remove: readonly string[];
}

export function emptySiteLabels(leaf: string): SiteLabels {
  return { leaf, labels: NO_LABELS, nodes: new Map() };
}

export function hasNoLabels({ labels, nodes }: SiteLabels): boolean {
  return nodes.size === 0 && Object.keys(labels).length === 0;
}

/** Returns a node's labels, including those that it inherits. */
export function getNodeLabels(site: SiteLabels | undefined, node: string): Labels {
  if (site === undefined) return NO_LABELS;
  const own = site.nodes.get(node);
  return own === undefined ? site.labels : { ...own, ...site.labels };
}

/** Returns the labels after a change. Throws a LabelError if a node would override a key, or a limit is exceeded. */
export function changeSiteLabels(site: SiteLabels, { node, set, remove }: LabelChange): SiteLabels {
  const { leaf } = site;
  const inherited =
    node === '' ? undefined : [...Object.keys(set), ...remove].find((key) => getLabel(site.labels, key) !== undefined);
  if (inherited !== undefined) {
    throw new LabelError(
      `node ${node}.${leaf} inherits ${inherited}=${site.labels[inherited]} from its site and cannot override it; remove the label from the site and set it on each node`,
    );
  }
  const before = node === '' ? site.labels : (site.nodes.get(node) ?? NO_LABELS);
  const retained = Object.fromEntries(Object.entries(before).filter(([key]) => !remove.includes(key)));
  const labels = parseLabels(formatLabels({ ...retained, ...set }));
  const own =
    node === ''
      ? [...site.nodes].map(([name, each]) => [name, withoutInherited(site, name, each, set)] as const)
      : [...site.nodes, [node, labels] as const];
  const nodes = new Map([...new Map(own)].filter(([, each]) => Object.keys(each).length > 0));
  const changed = { leaf, labels: node === '' ? labels : site.labels, nodes };
  if (JSON.stringify(encodeSiteLabels(changed)).length <= LABEL_LIMITS.siteCharacters) return changed;
  throw new LabelError(
    `the labels of site ${leaf} and its nodes exceed ${LABEL_LIMITS.siteCharacters} characters; set common labels on the site`,
  );
}

/**
 * Returns a node's own labels without those that it is about to inherit. Throws a LabelError if the node has a
 * conflicting value.
 */
function withoutInherited({ leaf }: SiteLabels, node: string, own: Labels, inherited: Labels): Labels {
  const entries = Object.entries(own);
  const conflict = entries.find(([key, value]) => (getLabel(inherited, key) ?? value) !== value);
  if (conflict === undefined) return Object.fromEntries(entries.filter(([key]) => !Object.hasOwn(inherited, key)));
  const [key, value] = conflict;
  throw new LabelError(
    `site ${leaf} cannot have ${key}=${inherited[key]}, because its node ${node} has ${key}=${value}`,
    suggest('label-machine', `${node}.${leaf} --remove ${quoteShellWord(key)}`, 'first'),
  );
}

export function encodeSiteLabels({ leaf, labels, nodes }: SiteLabels): EncodedSiteLabels {
  const sorted = [...nodes].sort(([a], [b]) => (a < b ? -1 : 1));
  return {
    leaf,
    labels: formatLabels(labels),
    nodes: sorted.map(([node, own]) => ({ node, labels: formatLabels(own) })),
  };
}

/** Throws a LabelError if a name or label is invalid. */
export function decodeSiteLabels({ leaf, labels, nodes }: EncodedSiteLabels): SiteLabels {
  const invalid = [leaf, ...nodes.map(({ node }) => node)].find((name) => !isName(name));
  if (invalid !== undefined) throw new LabelError(`invalid site or node name ${quote(invalid)}`);
  return {
    leaf,
    labels: parseLabels(labels),
    nodes: new Map(nodes.map((each) => [each.node, parseLabels(each.labels)])),
  };
}
