/**
 * Rules that select by label. Such a rule is resolved for one leaf cluster at a time, into a rule that names nodes.
 * Decisions and signed leaf policies use only resolved rules, so agents never handle labels.
 */
import { isNetworkPattern } from '@xylem/base';
import { matchesLabelSelector, meetsLabelRequirement } from '../labels/selector.ts';
import { getNodeLabels } from '../labels/site-labels.ts';
import type { SiteLabels } from '../labels/site-labels.ts';
import { isRestrictingRule } from './networks.ts';
import { matchesPattern } from './pattern.ts';
import type { Policy, PolicyQuery, Rule } from './types.ts';

/**
 * For a site without node labels, results with more rules than this are not cached, so that memory does not grow with
 * the number of rules times the number of sites.
 */
const MAX_CACHED_RULES = 256;
const NONE: readonly Rule[] = [];
/** The key of the rules that require no exact value. */
const UNINDEXED = '';

/** Rules by `key=value`. */
type LabelIndex = ReadonlyMap<string, readonly { readonly rule: Rule; readonly position: number }[]>;

/** Resolves the label rules of one policy. A label change leaves the results for other leaf clusters cached. */
export class LabelRuleResolver {
  readonly #rules: readonly Rule[];
  readonly #resolved = new WeakMap<SiteLabels, readonly Rule[]>();
  #byLabel: LabelIndex | undefined;

  constructor(rules: readonly Rule[]) {
    this.#rules = rules.filter(({ labels }) => labels !== undefined);
  }

  get count(): number {
    return this.#rules.length;
  }

  /**
   * Returns the label rules that match a leaf cluster's labels. A rule that matches the labels of only some nodes is
   * narrowed to those nodes. The caller must still match the rule's `leaves`.
   *
   * @param candidates If given, rules that are not among these may be left out.
   */
  resolve({ siteLabels }: Pick<Policy, 'siteLabels'>, leaf: string, candidates?: readonly Rule[]): readonly Rule[] {
    if (this.#rules.length === 0) return NONE;
    if (siteLabels === undefined) return this.#rules.flatMap((rule) => toLabelFallback(rule) ?? []);
    const site = siteLabels.get(leaf);
    if (site === undefined) return NONE;
    const cached = this.#resolved.get(site);
    if (cached !== undefined) return cached;
    if (candidates !== undefined && site.nodes.size === 0)
      return candidates.filter(({ labels }) => labels !== undefined && matchesLabelSelector(labels, site.labels));
    const resolved = site.nodes.size === 0 ? this.#findBySiteLabels(site) : narrowToNodes(this.#rules, site);
    if (resolved.length <= MAX_CACHED_RULES || site.nodes.size > 0) this.#resolved.set(site, resolved);
    return resolved;
  }

  #findBySiteLabels({ labels }: SiteLabels): readonly Rule[] {
    const index = (this.#byLabel ??= indexByLabel(this.#rules));
    const candidates = [...(index.get(UNINDEXED) ?? [])];
    for (const [key, value] of Object.entries(labels)) candidates.push(...(index.get(`${key}=${value}`) ?? []));
    return candidates
      .filter(({ rule }) => matchesLabelSelector(rule.labels ?? [], labels))
      .sort((a, b) => a.position - b.position)
      .map(({ rule }) => rule);
  }
}

/** Lists each rule under the values of one requirement without wildcards: that which the fewest rules share. */
function indexByLabel(rules: readonly Rule[]): LabelIndex {
  const exact = rules.map(({ labels = [] }) =>
    labels
      .filter(({ values, isNegated }) => isNegated !== true && !values.some((value) => value.includes('*')))
      .map(({ key, values }) => [...new Set(values)].map((value) => `${key}=${value}`)),
  );
  const uses = Map.groupBy(exact.flat(2), (pair) => pair);
  const count = (pairs: readonly string[]): number =>
    pairs.reduce((sum, pair) => sum + (uses.get(pair)?.length ?? 0), 0);
  const entries = rules.flatMap((rule, position) => {
    const [rarest = [UNINDEXED]] = exact[position]?.sort((a, b) => count(a) - count(b)) ?? [];
    return rarest.map((pair) => ({ pair, rule, position }));
  });
  return Map.groupBy(entries, ({ pair }) => pair);
}

function narrowToNodes(rules: readonly Rule[], site: SiteLabels): readonly Rule[] {
  const nodes = [...site.nodes.keys()].map((node) => ({ node, labels: getNodeLabels(site, node) }));
  const nodeKeys = new Set([...site.nodes.values()].flatMap((labels) => Object.keys(labels)));
  // If no node sets a key, the site's labels alone decide a requirement on that key. Checking those requirements first
  // eliminates most rules cheaply.
  const possible = rules.filter(({ labels = [] }) =>
    labels.every((requirement) => nodeKeys.has(requirement.key) || meetsLabelRequirement(requirement, site.labels)),
  );
  return possible.flatMap((rule) => {
    const { labels: selector = [] } = rule;
    if (matchesLabelSelector(selector, site.labels)) return rule;
    const targets = nodes
      .filter(({ labels }) => matchesLabelSelector(selector, labels))
      .flatMap(({ node }) =>
        rule.targets
          .filter((target) => !isNetworkPattern(target.node) && matchesPattern(target.node, node))
          .map(({ ports }) => ({ node, ports })),
      );
    return targets.length === 0 ? [] : { ...rule, targets };
  });
}

/**
 * Returns the replacement for a label rule when labels are unknown. A restricting rule becomes a deny rule that ignores
 * labels. For any other rule, returns undefined.
 */
function toLabelFallback(rule: Rule): Rule | undefined {
  if (rule.requestable !== undefined || !isRestrictingRule(rule)) return undefined;
  const { name, subjects, leaves, targets, databaseRoles, untilMs } = rule;
  // Keep `databaseRoles`, so that the replacement for a database rule still matches only databases.
  return {
    name,
    effect: 'deny',
    subjects,
    leaves,
    targets,
    ...(databaseRoles && { databaseRoles }),
    ...(untilMs !== undefined && { untilMs }),
  };
}

/** Whether the queried node has the labels that a rule requires, if it requires any. */
export function matchesRuleLabels(
  { siteLabels }: Policy,
  { labels }: Rule,
  { leaf, node }: Pick<PolicyQuery, 'leaf' | 'node'>,
): boolean {
  return labels === undefined || matchesLabelSelector(labels, getNodeLabels(siteLabels?.get(leaf), node));
}
