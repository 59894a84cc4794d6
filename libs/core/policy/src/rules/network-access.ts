/** Decisions about the networks that agents offer, built on `evaluatePolicy`. */
import { containsNetworkPattern, isNetworkPattern, udpPort } from '@xylem/base';
import type { PortRange } from '@xylem/base';
import { evaluatePolicy, evaluatePolicyForAnyPort, listMatchingRules, listUserRules } from './decide.ts';
import { isClusterTarget, KUBERNETES_PORT } from './kubernetes.ts';
import { stricterMfa } from './mfa.ts';
import { coversTargetPattern, isAmbiguousHost, isRestrictingRule } from './networks.ts';
import { matchesOnlyUnconfirmed, resolvePrincipals } from './principals.ts';
import { findRequestableRules } from './requests.ts';
import type { Policy, PolicyDecision, PolicyQuery, PortSpec, Rule } from './types.ts';

/** Another name for the host and port that a dial reaches: a node, a DNS name or an address label. */
export interface TargetAlias extends Pick<PolicyQuery, 'node' | 'port' | 'isListedNode' | 'isDatabase'> {
  /**
   * If set, only this alias's record rules and closed upstreams apply, because two nodes on one host may deliberately
   * differ in access.
   */
  readonly isRecordOnly?: boolean | undefined;
}

/** A network pattern and the ports that are open in it. */
export interface NetworkPorts {
  readonly pattern: string;
  readonly ports: readonly PortRange[];
}

export const ALL_PORTS: readonly PortRange[] = [
  { from: 1, to: 65_535 },
  { from: udpPort(1), to: udpPort(65_535) },
];

/**
 * Guesses the kind of host in a query, for a component that lacks the agent's node list. A name such as `10-1-0-5` is
 * treated as an address if a `networks` rule offers that address to the user, and as a node otherwise. Likewise,
 * `xylem-kubernetes` is treated as an API server if a rule grants the user Kubernetes groups. The agent evaluates the
 * policy again with the actual kind.
 */
export function inferHostKind(policy: Policy, query: PolicyQuery): PolicyQuery {
  if (query.isCluster === undefined && isClusterTarget(query)) {
    const rules = [
      ...listMatchingRules(policy, { ...query, port: KUBERNETES_PORT }),
      ...findRequestableRules(policy, query),
    ];
    return { ...query, isCluster: rules.some(({ kubernetesGroups }) => kubernetesGroups !== undefined) };
  }
  if (query.isListedNode !== undefined || !isAmbiguousHost(query.node)) return query;
  const { allowed, requestable } = evaluatePolicyForAnyPort(policy, query);
  const isAddress = allowed || requestable !== undefined || evaluatePolicy(policy, query).allowed;
  return { ...query, isListedNode: !isAddress };
}

/** Returns the active rules that restrict the user's dials in the leaf cluster. */
export function listRestrictingRules(policy: Policy, query: Omit<PolicyQuery, 'node' | 'port'>): readonly Rule[] {
  return listUserRules(policy, query).filter(isRestrictingRule);
}

/** Returns the rules that match another name or an address of the target. */
export function listAliasRules(policy: Policy, query: PolicyQuery, aliases: readonly TargetAlias[]): readonly Rule[] {
  return aliases.flatMap((alias) => {
    const isDatabase = alias.node === query.node && query.isDatabase;
    const rules = listMatchingRules(policy, { ...query, isListedNode: false, isDatabase, ...alias });
    return alias.isRecordOnly === true
      ? rules.filter(({ effect, reservedFor }) => effect === 'record' || reservedFor)
      : rules;
  });
}

/**
 * Decides a dial that reaches a host with several names. Only the dialled name can grant access, but the restrictions
 * on every alias apply.
 */
export function evaluatePolicyWithAliases(
  policy: Policy,
  query: PolicyQuery,
  aliases: readonly TargetAlias[],
): PolicyDecision {
  const decision = evaluatePolicy(policy, query);
  if (!decision.allowed) return decision;
  const rules = listAliasRules(policy, query, aliases);
  const find = (wanted: Rule['effect']): string | undefined => rules.find(({ effect }) => effect === wanted)?.name;
  const denying = rules.find(({ effect }) => effect === 'deny');
  if (denying !== undefined) {
    const reason = `rule ${denying.name} denies the target under another name or by its address`;
    return {
      allowed: false,
      rule: denying.name,
      recordedBy: undefined,
      reservedFor: denying.reservedFor?.[0]?.host,
      isUnconfirmed: matchesOnlyUnconfirmed(denying, resolvePrincipals(policy, query.user, query.groups)),
      reason,
    };
  }
  // Prefer an explicit seal rule to the implicit sealing of an API server or database by its allow rule, because a seal
  // rule is stricter; see `mayAgentRecord`.
  const sealedBy =
    (decision.sealedBy === decision.rule ? undefined : decision.sealedBy) ?? find('seal') ?? decision.sealedBy;
  const mfa = rules.reduce((found, rule) => stricterMfa(found, rule), decision.mfa);
  const recordedBy = decision.recordedBy ?? find('record');
  return { ...decision, recordedBy, ...(sealedBy !== undefined && { sealedBy }), ...(mfa && { mfa }) };
}

/**
 * Narrows the networks that a site offers to the parts that the user's allow rules cover. A deny rule is subtracted only
 * if it covers a whole part, so single hosts in the result may still be denied.
 */
export function listAllowedNetworks(
  policy: Policy,
  query: Omit<PolicyQuery, 'node' | 'port'>,
  offered: readonly NetworkPorts[],
): readonly NetworkPorts[] {
  const rules = listUserRules(policy, query);
  const targetsOf = (wanted: Rule['effect']) => rules.flatMap((rule) => (rule.effect === wanted ? rule.targets : []));
  const allowed = targetsOf('allow').filter(({ node }) => isNetworkPattern(node));
  const denied = targetsOf('deny');
  const parts = offered.flatMap((network) =>
    allowed.flatMap(({ node, ports }) => {
      const pattern = containsNetworkPattern(node, network.pattern) ? network.pattern : node;
      if (!containsNetworkPattern(network.pattern, pattern)) return [];
      const closed = denied.filter((target) => coversTargetPattern({ effect: 'deny' }, target.node, pattern));
      const excluded = [...subtractPorts(ALL_PORTS, toRanges(ports)), ...closed.flatMap((one) => toRanges(one.ports))];
      return { pattern, ports: subtractPorts(network.ports, excluded) };
    }),
  );
  return mergeNetworks(parts.filter(({ ports }) => ports.length > 0));
}

/** Returns when an expiring rule first takes away some of the user's access to a network, in Unix milliseconds. */
export function findNetworkExpiry(
  policy: Policy,
  query: Omit<PolicyQuery, 'node' | 'port'>,
  network: NetworkPorts,
): number | undefined {
  const ends = new Set(listUserRules(policy, query).flatMap(({ untilMs }) => untilMs ?? []));
  const current = listAllowedNetworks(policy, query, [network]);
  const isReduced = (part: NetworkPorts, nowMs: number): boolean => {
    const left = listAllowedNetworks(policy, { ...query, nowMs }, [part]).find(
      ({ pattern }) => pattern === part.pattern,
    );
    return subtractPorts(part.ports, left?.ports ?? []).length > 0;
  };
  return [...ends].sort((a, b) => a - b).find((ms) => current.some((part) => isReduced(part, ms)));
}

/** Merges the entries that have the same pattern, and sorts the result. */
export function mergeNetworks(networks: readonly NetworkPorts[]): readonly NetworkPorts[] {
  return [...Map.groupBy(networks, ({ pattern }) => pattern)]
    .map(([pattern, entries]) => {
      const open = entries.flatMap(({ ports }) => ports);
      return { pattern, ports: subtractPorts(ALL_PORTS, subtractPorts(ALL_PORTS, open)) };
    })
    .sort((a, b) => (a.pattern < b.pattern ? -1 : 1));
}

export function toRanges(specs: readonly PortSpec[] | undefined): readonly PortRange[] {
  return specs?.map((spec) => (typeof spec === 'number' ? { from: spec, to: spec } : spec)) ?? ALL_PORTS;
}

export function subtractPorts(ranges: readonly PortRange[], excluded: readonly PortRange[]): readonly PortRange[] {
  return excluded.reduce(
    (left, gap) =>
      left
        .flatMap(({ from, to }) => [
          { from, to: Math.min(to, gap.from - 1) },
          { from: Math.max(from, gap.to + 1), to },
        ])
        .filter(({ from, to }) => from <= to),
    ranges,
  );
}
