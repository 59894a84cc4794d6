/** Compares the access that two sets of rules give to one subject. */
import { formatPortRange, formatTarget, isNetworkPattern, listFirst, udpPort } from '@xylem/base';
import type { PortRange } from '@xylem/base';
import { matchesLabelSelector } from '../labels/selector.ts';
import { isDatabaseRule } from '../rules/databases.ts';
import { coversTargetPattern } from '../rules/networks.ts';
import { matchesPattern } from '../rules/pattern.ts';
import { includesPort } from '../rules/ports.ts';
import type { NamedApp, Rule, TargetPattern } from '../rules/types.ts';
import {
  CONDITIONS,
  CONNECTION_GRANT,
  DATABASE_GRANT_PREFIX,
  DEFAULT_LOGINS,
  KUBERNETES_GRANT_PREFIX,
  resolveGrants,
} from './grants.ts';
import type { AccessGrant } from './grants.ts';
import { containsRegion, findChangedRegions, formatRegion } from './regions.ts';
import type { DiffBudget, NodeRegion } from './regions.ts';
import type { AccessRisk } from './risk.ts';
import { listRuleApps, projectOntoApp } from '../rules/apps.ts';

export interface AccessDifference {
  /** `changes` means that the subject keeps the access, but under different conditions. */
  readonly kind: 'gains' | 'loses' | 'changes';
  /** The nodes, ports and logins, such as `db-*.berlin port 22 as postgres`. */
  readonly access: string;
  /**
   * The conditions of the access, such as an expiry, separated by semicolons. For `changes`, the conditions that
   * differ. Empty if there are none.
   */
  readonly conditions: string;
  readonly risk: AccessRisk;
}

/** A difference in access within one region (a set of nodes; see `NodeRegion`). */
interface RegionDifference extends Omit<AccessDifference, 'access'> {
  readonly logins: readonly string[];
  readonly ports: PortRange[];
}

interface ComparedRegion extends NodeRegion {
  /** Keyed by content, so that equal differences in two regions have the same key. */
  readonly differences: ReadonlyMap<string, RegionDifference>;
}

interface MatchingRule {
  readonly rule: Rule;
  readonly targets: readonly TargetPattern[];
}

const LAST_PORT = 65_535;
const ALL_PORTS: readonly PortRange[] = [
  { from: 1, to: LAST_PORT },
  { from: udpPort(1), to: udpPort(LAST_PORT) },
];
const SSH_PORT = 22;
const EVERY_PORT = 'all ports';
const MAX_LISTED = 8;
const REGIONS_PER_STEP = 16;

/**
 * Returns the differences between two sets of rules that all apply to the same subject. Yields between steps.
 *
 * @param changed The rules that are in only one of the sets.
 */
export function* compareRuleSets(
  [before, after]: readonly [readonly Rule[], readonly Rule[]],
  changed: readonly Rule[],
  budget: DiffBudget,
): Generator<void, readonly AccessDifference[]> {
  const all = [...before, ...after];
  function* compare(select: (rules: readonly Rule[]) => readonly Rule[]): Generator<void, AccessDifference[]> {
    const selected = select(changed);
    return selected.length === 0 ? [] : yield* compareForNodeKind([select(before), select(after)], selected, budget);
  }
  const differences = [
    ...(yield* compare(selectForOtherNodes)),
    ...(all.some(isDatabaseRule) ? yield* compare(selectForDatabases) : []),
  ];
  const apps = new Map([...new Set(all.flatMap(listRuleApps))].map((app) => [`${app.host} ${formatTarget(app)}`, app]));
  for (const app of apps.values())
    for (const each of yield* compare((rules) => selectForApp(rules, app, budget)))
      differences.push({ ...each, access: `app ${app.host} on ${each.access}` });
  return differences;
}

/** Selects the rules that apply to an app's requests, each narrowed to the app's upstream. */
function selectForApp(rules: readonly Rule[], app: NamedApp, budget: DiffBudget): readonly Rule[] {
  const { leaf, node, port } = app;
  budget.spend(rules.length);
  return selectForOtherNodes(rules.flatMap((rule) => projectOntoApp(rule, app) ?? []))
    .filter((rule) => rule.leaves.some((pattern) => matchesPattern(pattern, leaf)))
    .filter((rule) =>
      rule.targets.some((each) => coversTargetPattern(rule, each.node, node) && includesPort(each, port)),
    )
    .map((rule) => ({ ...rule, leaves: [leaf], targets: [{ node, ports: [port] }], logins: [], publish: [] }));
}

function selectForOtherNodes(rules: readonly Rule[]): readonly Rule[] {
  return rules.filter((rule) => !isDatabaseRule(rule));
}

/**
 * Selects the rules that apply to database nodes. Record rules for port 22 are widened to all ports, because they also
 * cover a database on any port.
 */
function selectForDatabases(rules: readonly Rule[]): readonly Rule[] {
  const widen = (target: TargetPattern): TargetPattern =>
    includesPort(target, SSH_PORT) ? { ...target, ports: undefined } : target;
  return rules
    .filter((rule) => rule.effect !== 'allow' || isDatabaseRule(rule))
    .map((rule) => (rule.effect === 'record' ? { ...rule, targets: rule.targets.map(widen) } : rule));
}

function* compareForNodeKind(
  [before, after]: readonly [readonly Rule[], readonly Rule[]],
  changed: readonly Rule[],
  budget: DiffBudget,
): Generator<void, AccessDifference[]> {
  const regions: ComparedRegion[] = [];
  for (const region of findChangedRegions(changed, [...after, ...before], budget)) {
    const differences = compareRegion(
      findMatching(before, region, budget),
      findMatching(after, region, budget),
      budget,
    );
    regions.push({ ...region, differences: new Map(differences.map((each) => [JSON.stringify(each), each])) });
    if (regions.length % REGIONS_PER_STEP === 0) yield;
  }
  const hasLabels = regions.some(({ labels }) => Object.keys(labels).length > 0);
  const wildcards = regions.filter((region) => canEnclose(region, hasLabels));
  const isInside = (inner: NodeRegion, outer: NodeRegion): boolean => {
    budget.spend(1);
    return containsRegion(outer, inner) && !containsRegion(inner, outer);
  };
  return regions.flatMap((region) =>
    [...region.differences].flatMap(([key, difference]) => {
      // Leave out a difference that the closest enclosing regions already report.
      const enclosing = wildcards.filter((outer) => isInside(region, outer));
      const closest = enclosing.filter((outer) => !enclosing.some((other) => isInside(other, outer)));
      if (closest.length > 0 && closest.every(({ differences }) => differences.has(key))) return [];
      const inner = canEnclose(region, hasLabels) ? regions.filter((each) => isInside(each, region)) : [];
      const exceptions = inner.filter(({ differences }) => !differences.has(key));
      const { kind, conditions } = difference;
      const risk = difference.risk === 'access' && isBroad(region, difference) ? 'broad-access' : difference.risk;
      return { kind, access: describeAccess(region, exceptions, difference), conditions, risk };
    }),
  );
}

/** Whether a region can contain others. With labels, even a single node contains its labelled variants. */
function canEnclose(region: NodeRegion, hasLabels: boolean): boolean {
  return formatRegion(region).includes('*') || isNetworkPattern(region.node) || hasLabels;
}

/** Returns the rules that cover the whole region, each with its matching targets. */
function findMatching(
  rules: readonly Rule[],
  { leaf, node, labels }: NodeRegion,
  budget: DiffBudget,
): readonly MatchingRule[] {
  return rules.flatMap((rule) => {
    budget.spend(rule.leaves.length + rule.targets.length);
    if (!rule.leaves.some((pattern) => matchesPattern(pattern, leaf))) return [];
    if (!matchesLabelSelector(rule.labels ?? [], labels)) return [];
    const targets = rule.targets.filter((target) => coversTargetPattern(rule, target.node, node));
    return targets.length === 0 ? [] : { rule, targets };
  });
}

function compareRegion(
  before: readonly MatchingRule[],
  after: readonly MatchingRule[],
  budget: DiffBudget,
): readonly RegionDifference[] {
  const targets = [...before, ...after].flatMap((matching) => matching.targets);
  const cost = targets.reduce((sum, { ports = [] }) => sum + ports.length + 20, 0);
  const found = new Map<string, RegionDifference>();
  for (const range of splitPorts(targets)) {
    budget.spend(cost);
    const grants = (rules: readonly MatchingRule[]): ReadonlyMap<string, AccessGrant> => {
      const matching = rules.filter((each) => each.targets.some((target) => includesPort(target, range.from)));
      const resolved = resolveGrants(matching.map(({ rule }) => rule));
      budget.spend(resolved.size * matching.length);
      return resolved;
    };
    for (const difference of compareGrants(grants(before), grants(after))) {
      const key = JSON.stringify(difference);
      const entry = found.get(key) ?? { ...difference, ports: [] };
      const from = entry.ports.at(-1)?.to === range.from - 1 ? entry.ports.pop()?.from : undefined;
      entry.ports.push({ from: from ?? range.from, to: range.to });
      found.set(key, entry);
    }
  }
  return [...found.values()];
}

/** Splits all ports into ascending ranges within which every target matches either all ports or none. */
function splitPorts(targets: readonly TargetPattern[]): readonly PortRange[] {
  const specs = [...ALL_PORTS, ...targets.flatMap(({ ports = [] }) => ports)];
  const edges = specs.flatMap((spec) => (typeof spec === 'number' ? [spec, spec + 1] : [spec.from, spec.to + 1]));
  const sorted = [...new Set(edges)].sort((a, b) => a - b);
  return sorted.flatMap((from, index) => {
    const next = sorted[index + 1];
    return next === undefined || from === udpPort(0) ? [] : { from, to: next - 1 };
  });
}

/** Compares the grants on one port, and groups the logins that change in the same way. */
function compareGrants(
  before: ReadonlyMap<string, AccessGrant>,
  after: ReadonlyMap<string, AccessGrant>,
): readonly Omit<RegionDifference, 'ports'>[] {
  const found = new Map<string, Omit<RegionDifference, 'ports'>>();
  for (const login of [...new Set([...before.keys(), ...after.keys()])].sort()) {
    const difference = compareGrant(before.get(login), after.get(login));
    if (difference === undefined) continue;
    const key = JSON.stringify(difference);
    found.set(key, { ...difference, logins: [...(found.get(key)?.logins ?? []), login] });
  }
  return [...found.values()];
}

function compareGrant(
  before: AccessGrant | undefined,
  after: AccessGrant | undefined,
): Omit<AccessDifference, 'access'> | undefined {
  if (after === undefined) {
    const conditions = ['was temporarily denied', 'previously required approval'][before?.level ?? 2] ?? '';
    return { kind: 'loses', conditions, risk: 'restriction' };
  }
  const changed = CONDITIONS.map((each) => ({
    ...each,
    was: before?.conditions[each.key] ?? '',
    now: after.conditions[each.key],
  })).filter(({ was, now }) => was !== now);
  if (before === undefined)
    return { kind: 'gains', conditions: changed.map(({ now }) => now).join('; '), risk: 'access' };
  if (changed.length === 0) return undefined;
  const kind = after.level > before.level ? 'gains' : after.level === 0 && before.level > 0 ? 'loses' : 'changes';
  const conditions = changed
    .map(({ was, now, ended }) => (now === '' ? ended : was === '' ? now : `now: ${now}; before: ${was}`))
    .join('; ');
  if (kind === 'gains' || changed.some(({ isProtection, now }) => isProtection && now === ''))
    return { kind, conditions, risk: 'protection-removed' };
  const isTighter = changed.every(({ isProtection, was, now }) => (isProtection ? was : now) === '');
  return { kind, conditions, risk: isTighter ? 'restriction' : 'conditions' };
}

/** Whether a gain includes a superuser, or every node of every site. */
function isBroad(region: NodeRegion, { logins, ports }: RegionDifference): boolean {
  const isRoot = logins.includes('root') && includesPort({ node: '*', ports }, SSH_PORT);
  return isRoot || logins.includes(`${KUBERNETES_GRANT_PREFIX}system:masters`) || formatRegion(region) === '*.*';
}

function describeAccess(
  region: NodeRegion,
  exceptions: readonly NodeRegion[],
  { ports, logins }: RegionDifference,
): string {
  const except =
    exceptions.length === 0 ? '' : ` (except ${listFirst(exceptions.map(formatRegion).sort(), MAX_LISTED)})`;
  const groups = logins.filter((login) => login.startsWith(KUBERNETES_GRANT_PREFIX));
  if (groups.length > 0) return `${groups.join(', ')} on ${formatRegion(region)}${except}`;
  const target = `${formatRegion(region)}${except} ${describePorts(ports)}`;
  if (logins.some((login) => login.startsWith(DATABASE_GRANT_PREFIX)))
    return `${logins.join(', ')} on ${describePorts(ports) === EVERY_PORT ? formatRegion(region) + except : target}`;
  const names = logins.filter((login) => login !== CONNECTION_GRANT);
  if (!logins.includes(CONNECTION_GRANT))
    return `SSH ${names.length === 1 ? 'login' : 'logins'} ${names.join(', ')} on ${target}`;
  const hasSshPort = ports.some(({ from, to }) => from <= SSH_PORT && SSH_PORT <= to);
  const isImplied = names.length === 0 || (!hasSshPort && names.join() === DEFAULT_LOGINS.join());
  return isImplied ? target : `${target} as ${names.join(', ')}`;
}

function describePorts(ports: readonly PortRange[]): string {
  const missing = splitPorts([{ node: '*', ports }]).filter(({ from }) => !includesPort({ node: '*', ports }, from));
  if (missing.length === 0) return EVERY_PORT;
  if (missing.length < ports.length) return `all ports except ${missing.map(formatPortRange).join(', ')}`;
  const isSingle = ports.length === 1 && ports[0]?.from === ports[0]?.to;
  return `${isSingle ? 'port' : 'ports'} ${ports.map(formatPortRange).join(', ')}`;
}
