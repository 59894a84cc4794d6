/** Groups the hosts of all sites by the rules that match them, so that the policy is evaluated once per group. */
import { formatTarget, isNetworkHost, isNetworkPattern } from '@xylem/base';
import { matchesLabelSelector } from '../labels/selector.ts';
import { getNodeLabels } from '../labels/site-labels.ts';
import { formatTargetPattern } from '../file/grammar.ts';
import { isDatabaseRule } from '../rules/databases.ts';
import { isClusterTarget, KUBERNETES_NODE } from '../rules/kubernetes.ts';
import { coversTargetPattern, isRestrictingRule, matchesTargetHost } from '../rules/networks.ts';
import { matchesPattern } from '../rules/pattern.ts';
import { findLeafRules } from '../rules/rule-index.ts';
import type { NamedApp, Policy, PolicyQuery, PortSpec, Rule, TargetPattern } from '../rules/types.ts';
import { intersectPeriods, isEmptyPeriod, overlaps, splitPeriod } from './periods.ts';
import type { ApprovedRule, Period, ReportFilter, ReportSite, ReportState, RowTarget } from './types.ts';
import { listNamedUpstreams, listRuleApps, projectOntoApp } from '../rules/apps.ts';
import { listRouteRules } from '../rules/route-rules.ts';

/** A rule of the policy or of a request, with the period in which it applies. */
export interface TimedRule extends Omit<ApprovedRule, 'request'> {
  readonly request?: ApprovedRule['request'];
}

/** A rule that matches a host. */
export interface HostRule {
  readonly source: TimedRule;
  /** Undefined for every port. */
  readonly ports: readonly PortSpec[] | undefined;
  /** If a deny rule covers only part of a host pattern, the rule's targets that overlap the pattern. */
  readonly parts?: readonly string[];
  /** A grouping key built from the rule and its matching ports or parts. */
  readonly key: string;
}

/** The hosts that one allow rule matches on the same ports and under the same restrictions. */
export interface TargetGroup {
  readonly allowing: HostRule;
  readonly restricting: readonly HostRule[];
  readonly isCluster: boolean;
  /** The port to which the report is limited, or undefined for all ports. */
  readonly port: number | undefined;
  /** Set if the group describes the requests to this app, rather than connections to a port. */
  readonly app?: string | undefined;
  readonly targets: RowTarget[];
}

/** A rule resolved for one site. `rule.name` is replaced with the index of `source` in TargetGrouper's rules. */
interface SiteRule {
  readonly rule: Rule;
  readonly source: TimedRule;
}

/** A node or network host that a filter selects, either directly or through an alias. */
export interface SelectedHost extends Pick<PolicyQuery, 'node' | 'isListedNode' | 'isDatabase'> {
  readonly isCluster: boolean;
  readonly port: number | undefined;
}

/** Whether a filter's site, node and labels select a host. */
export function selectsHost(filter: ReportFilter, site: Pick<ReportSite, 'leaf' | 'labels'>, host: string): boolean {
  const { leaf = site.leaf, node = host, labels = [] } = filter;
  return leaf === site.leaf && node === host && matchesLabelSelector(labels, getNodeLabels(site.labels, host));
}

/** Returns the hosts that a filter selects, and their aliases. */
export function listSelectedHosts(filter: ReportFilter, site: ReportSite): readonly SelectedHost[] {
  const { port } = filter;
  const named = listNodes(site, filter)
    .filter(({ name }) => selectsHost(filter, site, name))
    .map(({ name: node, ...kind }) => ({ node, port, ...kind }));
  const { hosts } = site;
  // Aliases are not needed if the whole site is selected, because all its nodes and networks are reported anyway.
  if (hosts === undefined || selectsHost(filter, site, '*')) return named;
  const others = named
    .flatMap((host) => (port === undefined ? hosts.listOtherNames(host) : hosts.listAliases(host, port)))
    .filter(({ node }) => !named.some((host) => host.node === node))
    .flatMap(({ node, isListedNode, ...alias }): readonly SelectedHost[] => {
      const at = { node, port: 'port' in alias ? Number(alias.port) : undefined };
      const listed = site.nodes.filter(({ name }) => name === node);
      // A node takes precedence over an address of the same name.
      if (isListedNode !== true) return listed.length > 0 ? [] : [{ ...at, isCluster: false, isListedNode: false }];
      return listed.map(({ name: _name, ...kind }) => ({ ...at, ...kind, isListedNode }));
    });
  return [...named, ...new Map(others.map((host) => [JSON.stringify(host), host])).values()];
}

/** What a group takes besides its targets, in entries of a list. */
const ENTRIES_PER_GROUP = 20;

export class TargetGrouper {
  readonly #rules: readonly TimedRule[];
  readonly #policy: Policy;
  readonly #filter: ReportFilter;
  /** Target groups, indexed first by the key of their restrictions and then by the key of their allow rule. */
  readonly #groups = new Map<string, Map<string, TargetGroup>>();

  /** @param isRelevant Selects the rules that concern at least one of the users. */
  constructor(state: ReportState, filter: ReportFilter, isRelevant: (rule: Rule) => boolean) {
    const { policy, approved, period } = state;
    const limit = (each: TimedRule): TimedRule => ({
      ...each,
      period: intersectPeriods(each.period, {
        ...period,
        untilMs: Math.min(period.untilMs, each.rule.untilMs ?? Infinity),
      }),
    });
    const timed = [...policy.rules.flatMap((rule) => (rule.isForRoutes ? [] : { rule, period })), ...approved];
    this.#rules = [...timed, ...listTimedRouteRules(state, timed)]
      .map(limit)
      .filter((each) => !isEmptyPeriod(each.period) && isRelevant(each.rule));
    const rules = this.#rules.map(({ rule }, index) => ({ ...rule, name: String(index) }));
    this.#policy = { ...policy, groups: new Map(), rules };
    this.#filter = filter;
  }

  get groups(): readonly TargetGroup[] {
    return [...this.#groups.values()].flatMap((groups) => [...groups.values()]);
  }

  /** Adds the selected hosts of a site to the groups, and returns the number of entries added. */
  add(site: ReportSite): number {
    const { leaf, labels, period } = site;
    const nodes = listSelectedHosts(this.#filter, site);
    const hasPatterns = selectsHost(this.#filter, site, '*');
    if (nodes.length === 0 && !hasPatterns) return 0;
    const siteLabels = new Map(labels === undefined ? [] : [[leaf, labels]]);
    const rules = this.#resolve({ ...this.#policy, siteLabels }, leaf, period);
    const allowing = rules.filter(({ rule }) => rule.effect === 'allow');
    const restricting = rules.filter(({ rule }) => rule.requestable === undefined && isRestrictingRule(rule));
    let added = 0;
    for (const host of nodes) {
      const match = (each: SiteRule, names = [host, ...listGuardingNodes(site, host)]): HostRule | undefined =>
        toHostRule(each, (target) => names.some((name) => matchesTargetHost(each.rule, target.node, name)));
      const target = { leaf, host: host.node, period };
      const restrictions = restricting.flatMap((each) => [match(each), matchOtherName(each, site, host)]);
      added += this.#put(
        target,
        host,
        allowing.map((each) => match(each, [host])),
        restrictions,
      );
    }
    for (const each of hasPatterns ? allowing : []) {
      for (const host of listPatterns(each.rule, site)) {
        const restrictions = restricting
          .filter(({ rule }) => isDatabaseRule(each.rule) || !isDatabaseRule(rule))
          .flatMap((other) => [coverPattern(other, host), findDeniedParts(other, host)]);
        const isCluster = !isDatabaseRule(each.rule) && isClusterTarget({ node: host });
        added += this.#put(
          { leaf, host, period },
          { isCluster, port: this.#filter.port },
          [coverPattern(each, host)],
          restrictions,
        );
      }
    }
    const named = rules.flatMap(({ rule }) => listRuleApps(rule));
    // No rule names an app whose upstream is another name for a closed port.
    const others = restricting.some(({ rule }) => rule.reservedFor) ? [...(this.#policy.apps ?? [])] : [];
    const apps = [...named, ...others.flatMap(([host, app]) => listNamedUpstreams(host, app))];
    for (const app of new Map(apps.map((each) => [`${each.host} ${formatTarget(each)}`, each])).values()) {
      const selected = hasPatterns ? [{ node: app.node, port: this.#filter.port }] : nodes;
      if (app.leaf === leaf && selected.some(({ node, port = app.port }) => node === app.node && port === app.port))
        added += this.#putApp(app, site, allowing, restricting);
    }
    return added;
  }

  /** Adds the access to an app that the rows for its port do not show. */
  #putApp(app: NamedApp, site: ReportSite, allowing: readonly SiteRule[], restricting: readonly SiteRule[]): number {
    const { host, leaf, node, port } = app;
    const isListedNode = site.nodes.some(({ name }) => name === node);
    const match = ({ rule: written, source }: SiteRule): HostRule | undefined => {
      const rule = projectOntoApp(written, app);
      const matches = (target: TargetPattern): boolean =>
        written.apps !== undefined || matchesTargetHost(written, target.node, { node, isListedNode });
      return rule && toHostRule({ rule, source }, matches);
    };
    // These match no request to the app. They tell `findTerms` whose port is closed, and when.
    const reserving = restricting
      .filter(
        ({ rule }) =>
          rule.reservedFor?.some((each) => each.host === host && formatTarget(each) === formatTarget(app)) === true ||
          closesOtherName(rule, site, app),
      )
      .map(({ rule, source }): HostRule => ({ source, ports: [], key: rule.name }));
    return this.#put(
      { leaf, host: node, period: site.period },
      { isCluster: false, port, app: host },
      allowing.filter(({ rule }) => reserving.length > 0 || rule.apps !== undefined).map(match),
      [...restricting.map(match), ...reserving],
    );
  }

  #resolve(policy: Policy, leaf: string, period: Period): readonly SiteRule[] {
    const rules: SiteRule[] = [];
    for (const rule of findLeafRules(policy, leaf)) {
      const source = this.#rules[Number(rule.name)];
      if (source !== undefined && overlaps(source.period, period)) rules.push({ rule, source });
    }
    return rules;
  }

  #put(
    target: RowTarget,
    { isCluster, port, app }: Pick<TargetGroup, 'isCluster' | 'port' | 'app'>,
    allowingRules: readonly (HostRule | undefined)[],
    restrictingRules: readonly (HostRule | undefined)[],
  ): number {
    const restricting = restrictingRules.filter((each) => each !== undefined);
    const key = `${isCluster} ${port} ${app} ${restricting.map((each) => each.key).join(' ')}`;
    const groups = this.#groups.getOrInsertComputed(key, () => new Map<string, TargetGroup>());
    const matching = allowingRules.filter((each) => each !== undefined);
    const known = groups.size;
    for (const allowing of matching) {
      const group = groups.get(allowing.key);
      if (group === undefined)
        groups.set(allowing.key, { allowing, restricting, isCluster, port, app, targets: [target] });
      else group.targets.push(target);
    }
    return matching.length + (groups.size - known) * ENTRIES_PER_GROUP + (known === 0 ? restricting.length : 0);
  }
}

/** Extends rules to the routes of apps, under the labels that the site of each app's own upstream had at the time. */
function listTimedRouteRules(
  { policy, sites, period }: ReportState,
  rules: readonly TimedRule[],
): readonly TimedRule[] {
  const routed = [...(policy.apps ?? [])].filter(([, app]) => app.options?.routes !== undefined);
  const numbered = routed.length === 0 ? [] : rules.map(({ rule }, index) => ({ ...rule, name: String(index) }));
  return [...Map.groupBy(routed, ([, app]) => app.leaf)].flatMap(([leaf, apps]) => {
    const known = sites.filter((site) => site.leaf === leaf);
    const periods = known.map((site) => site.period);
    // The routes stay open while the site has no agent.
    return splitPeriod(period, periods).flatMap((part) => {
      const labels = known.find((site) => overlaps(site.period, part))?.labels;
      const siteLabels = new Map(labels === undefined ? [] : [[leaf, labels]]);
      return listRouteRules({ ...policy, rules: numbered, apps: new Map(apps), siteLabels }).flatMap((rule) => {
        const source = rules[Number(rule.name)];
        if (source === undefined) return [];
        return { ...source, rule: { ...rule, name: source.rule.name }, period: intersectPeriods(source.period, part) };
      });
    });
  });
}

/**
 * Returns the nodes whose restrictions also apply to a network host. Such a node has the host's address and is listed
 * by every agent in `gateways`, so that it does not matter which agent serves the dial.
 */
function listGuardingNodes(
  { hosts, gateways = [] }: ReportSite,
  host: SelectedHost,
): readonly Pick<SelectedHost, 'node' | 'isListedNode'>[] {
  if (hosts === undefined || host.isListedNode === true) return [];
  return hosts.listOtherNames(host).filter(({ node }) => gateways.every((nodes) => nodes.includes(node)));
}

/** Matches a rule that closes an app's upstream with the ports of a host that lead to the same server. */
function matchOtherName({ rule, source }: SiteRule, site: ReportSite, host: SelectedHost): HostRule | undefined {
  const ports = listClosedPorts(rule, site, host);
  return ports.length === 0 ? undefined : { source, ports, key: `${rule.name}=${ports.join()}` };
}

/** Whether a rule closes a port of the site because that port is another name for the upstream of an app. */
export function closesOtherName(
  rule: Rule,
  site: ReportSite,
  { node, port }: Pick<NamedApp, 'node' | 'port'>,
): boolean {
  if (rule.reservedFor === undefined) return false;
  const isListedNode = site.nodes.some(({ name }) => name === node);
  return listClosedPorts(rule, site, { node, port, isListedNode, isCluster: false }).includes(port);
}

function listClosedPorts(rule: Rule, site: ReportSite, host: SelectedHost): readonly number[] {
  const [upstream] = rule.reservedFor ?? [];
  if (upstream === undefined || site.hosts === undefined) return [];
  const isGuarded = listGuardingNodes(site, host).some(({ node }) => node === upstream.node);
  return isGuarded
    ? site.hosts
        .listHostPorts(host, 0)
        .flatMap(({ node, port, hostPort }) => (node === upstream.node && port === upstream.port ? hostPort : []))
    : site.hosts.listPortsClosedWith(host.node, upstream);
}

function listNodes(
  { nodes, hasAllNodes }: ReportSite,
  { node }: ReportFilter,
): readonly (ReportSite['nodes'][number] & { readonly isListedNode: boolean })[] {
  if (node !== undefined && !nodes.some(({ name }) => name === node)) {
    const unknown = { name: node, isCluster: isClusterTarget({ node }), isListedNode: !isNetworkHost(node) };
    return hasAllNodes || !unknown.isListedNode || unknown.isCluster
      ? [unknown]
      : [unknown, { ...unknown, isDatabase: true }];
  }
  return nodes.map((each) => ({ ...each, isListedNode: true }));
}

/**
 * Returns the rule's targets that must be reported as patterns, because the site's known nodes do not cover them.
 * Networks are always included, because only agents know which networks they offer.
 */
function listPatterns({ targets }: Rule, { nodes, hasAllNodes }: ReportSite): readonly string[] {
  const unlisted = targets.filter(
    ({ node }) => isNetworkPattern(node) || (!hasAllNodes && !nodes.some(({ name }) => name === node)),
  );
  return unlisted.length === 0 ? [] : [...new Set(unlisted.map(({ node }) => node))];
}

function toHostRule({ rule, source }: SiteRule, matches: (target: TargetPattern) => boolean): HostRule | undefined {
  const targets = rule.targets.filter(matches);
  if (targets.length === 0) return undefined;
  if (targets.some(({ ports }) => ports === undefined)) return { source, ports: undefined, key: rule.name };
  const ports = targets.flatMap((target) => target.ports ?? []);
  return { source, ports, key: `${rule.name}${JSON.stringify(ports)}` };
}

/** Returns the rule's match for a host pattern, or undefined unless the rule covers every host in the pattern. */
function coverPattern(each: SiteRule, pattern: string): HostRule | undefined {
  if (each.rule.kubernetesGroups !== undefined && pattern !== KUBERNETES_NODE) return undefined;
  return toHostRule(each, ({ node }) => coversTargetPattern(each.rule, node, pattern));
}

function findDeniedParts({ rule, source }: SiteRule, pattern: string): HostRule | undefined {
  if (rule.effect !== 'deny') return undefined;
  const mayOverlap = (other: string): boolean => {
    if (isNetworkPattern(pattern) || isNetworkPattern(other))
      return coversTargetPattern({ effect: 'allow' }, pattern, other);
    return matchesPattern(pattern, other) || (pattern.includes('*') && other.includes('*'));
  };
  const parts = rule.targets
    .filter(({ node }) => !coversTargetPattern(rule, node, pattern) && mayOverlap(node))
    .map(formatTargetPattern);
  return parts.length === 0 ? undefined : { source, ports: [], parts, key: `${rule.name}!${parts.join('!')}` };
}
