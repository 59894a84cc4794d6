/** Uses `evaluatePolicy` to compute the access that an allow rule gives a user on a host, for every port and time. */
import type { PortRange } from '@xylem/base';
import { isDatabaseRule } from '../rules/databases.ts';
import { evaluatePolicy } from '../rules/decide.ts';
import { KUBERNETES_NODE } from '../rules/kubernetes.ts';
import { ALL_PORTS, subtractPorts, toRanges } from '../rules/network-access.ts';
import { matchesSubject } from '../rules/principals.ts';
import type { Principals } from '../rules/principals.ts';
import type { Policy, Rule } from '../rules/types.ts';
import { joinPeriods, overlaps, splitPeriod } from './periods.ts';
import type { HostRule, TargetGroup } from './targets.ts';
import type { AccessCondition, Period, ReportRow } from './types.ts';

/** A user with all groups, including those that the policy defines. */
export interface UserWithGroups {
  /** The user and their groups, assuming that an expired single sign-on is renewed. */
  readonly principals: Principals;
  /** Set if the user's single sign-on has expired: the user and the groups that remain until they sign on again. */
  readonly beforeSignOn: Principals | undefined;
  readonly needsMfaToLogIn: boolean;
}

export interface Terms extends Pick<ReportRow, 'period' | 'ports' | 'conditions' | 'exceptions' | 'app'> {
  /** The serialized ports, conditions and exceptions, for comparing terms. */
  readonly key: string;
}

const SITE = 'site';

function appliesTo({ subjects }: Rule, principals: Principals): boolean {
  return subjects.some((subject) => matchesSubject(subject, principals));
}

/** Returns the terms for each part of the rule's period. Parts in which everything is denied are left out. */
export function findTerms(group: TargetGroup, member: UserWithGroups): readonly Terms[] {
  const { principals, beforeSignOn = principals } = member;
  const restricting = group.restricting.filter(
    ({ source: { rule } }) => appliesTo(rule, principals) || appliesTo(rule, beforeSignOn),
  );
  const periods = splitPeriod(
    group.allowing.source.period,
    restricting.map(({ source }) => source.period),
  );
  // The row for an open port stands for its apps too.
  const needsClosedPort = group.app !== undefined && group.allowing.source.rule.apps === undefined;
  const terms = periods.flatMap((period) => {
    const active = restricting.filter(({ source }) => overlaps(source.period, period));
    if (needsClosedPort && !active.some(({ source }) => source.rule.reservedFor)) return [];
    return decidePorts({ ...group, restricting: active }, member, period);
  });
  return joinPeriods(terms, (a, b) => a.key === b.key).filter(({ ports }) => ports.length > 0);
}

function decidePorts(group: TargetGroup, member: UserWithGroups, period: Period): Terms {
  const { allowing, restricting, isCluster, port: only } = group;
  const { principals, beforeSignOn } = member;
  const node = isCluster ? KUBERNETES_NODE : 'node';
  const isDatabase = isDatabaseRule(allowing.source.rule);
  const whole = [allowing, ...restricting.filter(({ parts }) => parts === undefined)];
  const rules = whole.map((each) => moveRule(each, node));
  const policy: Policy = { groups: new Map(), admins: [], rules, cutOpenConnections: true };
  const decide = ({ user, groups }: Principals, port: number) =>
    evaluatePolicy(policy, {
      user,
      groups: [...groups],
      leaf: SITE,
      node,
      port,
      isCluster,
      isDatabase,
      nowMs: period.fromMs,
    });
  const allowed: PortRange[] = [];
  const conditions = new Map<string, AccessCondition>();
  for (const range of splitPorts(allowing, whole, only)) {
    const { mfa, recordedBy, sealedBy, allowed: isAllowed } = decide(principals, range.from);
    if (!isAllowed) continue;
    allowed.push(range);
    const add = (condition: Omit<AccessCondition, 'ports'>): void => {
      const key = JSON.stringify(condition);
      conditions.set(key, { ...condition, ports: joinPorts([...(conditions.get(key)?.ports ?? []), range]) });
    };
    if (beforeSignOn && !(appliesTo(allowing.source.rule, beforeSignOn) && decide(beforeSignOn, range.from).allowed))
      add({ kind: 'sign-on' });
    if (member.needsMfaToLogIn) add({ kind: 'mfa-at-login' });
    if (mfa !== undefined) add({ kind: 'mfa', maxAgeMs: mfa.maxAgeMs });
    if (recordedBy !== undefined) add({ kind: 'recorded' });
    if (sealedBy !== undefined) add({ kind: 'sealed' });
  }
  const exceptions = restricting.flatMap(({ source, parts = [] }) => (appliesTo(source.rule, principals) ? parts : []));
  const terms = {
    ports: joinPorts(allowed),
    conditions: [...conditions.values()],
    exceptions: [...new Set(exceptions)],
    ...(group.app !== undefined && { app: group.app }),
  };
  return { ...terms, period, key: JSON.stringify(terms) };
}

/** Rewrites a rule to target one placeholder host. A requestable rule is treated as if it had been approved. */
function moveRule({ source, ports }: HostRule, node: string): Rule {
  const { labels: _labels, requestable: _requestable, apps: _apps, ...rule } = source.rule;
  return { ...rule, leaves: [SITE], targets: [{ node, ports }] };
}

/** Splits the allow rule's ports into ranges in which every rule matches either all ports or none. */
function splitPorts(allowing: HostRule, rules: readonly HostRule[], only: number | undefined): readonly PortRange[] {
  const open = joinPorts(toRanges(allowing.ports));
  if (only !== undefined)
    return open.some(({ from, to }) => from <= only && only <= to) ? [{ from: only, to: only }] : [];
  const edges = new Set(rules.flatMap(({ ports = [] }) => toRanges(ports)).flatMap(({ from, to }) => [from, to + 1]));
  const sorted = [...edges].sort((a, b) => a - b);
  return open.flatMap(({ from, to }) => {
    const starts = [from, ...sorted.filter((edge) => from < edge && edge <= to)];
    return starts.map((start, index) => ({ from: start, to: (starts[index + 1] ?? to + 1) - 1 }));
  });
}

function joinPorts(ranges: readonly PortRange[]): readonly PortRange[] {
  return subtractPorts(ALL_PORTS, subtractPorts(ALL_PORTS, ranges));
}
