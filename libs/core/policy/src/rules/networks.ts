/** Matches the `nodes` and `networks` of rules, which are both stored as targets of the rule. */
import {
  containsNetworkPattern,
  isNetworkHost,
  isNetworkPattern,
  matchesNetworkPattern,
  parseAddressLabel,
} from '@xylem/base';
import { isClusterTarget, KUBERNETES_NODE } from './kubernetes.ts';
import { matchesPattern } from './pattern.ts';
import type { Pattern, PolicyQuery, Rule } from './types.ts';

const EVERY_NODE = /^\*+$/;

/**
 * Whether one of a rule's target patterns matches the queried host.
 *
 * An allow rule grants nodes only through `nodes`, and network hosts only through `networks`, so `nodes: ['*']` grants
 * no subnet. No wildcard grants the Kubernetes API server, and only a rule with `databaseRoles` grants a database.
 * A restriction on every node applies to all of these.
 */
export function matchesTargetHost(
  { effect, kubernetesGroups, databaseRoles }: Pick<Rule, 'effect' | 'kubernetesGroups' | 'databaseRoles'>,
  pattern: Pattern,
  query: Pick<PolicyQuery, 'node' | 'isListedNode' | 'isCluster' | 'isDatabase'>,
): boolean {
  const { node, isDatabase = false } = query;
  if (databaseRoles !== undefined) return isDatabase && !node.includes('.') && matchesPattern(pattern, node);
  if (isDatabase && effect === 'allow') return false;
  const isListedNode = isDatabase || query.isListedNode === true;
  if (isNetworkPattern(pattern)) return !(isListedNode && effect === 'allow') && matchesNetworkPattern(pattern, node);
  if (effect === 'allow' && isClusterTarget(query)) return pattern === node;
  if (kubernetesGroups !== undefined) return false;
  if (!matchesPattern(pattern, node)) return false;
  if (isListedNode || !isNetworkHost(node)) return true;
  return effect !== 'allow' && (EVERY_NODE.test(pattern) || pattern === node);
}

/** Whether the pattern `outer` of a rule matches every host that the pattern `inner` matches. */
export function coversTargetPattern({ effect }: Pick<Rule, 'effect'>, outer: Pattern, inner: Pattern): boolean {
  if (inner === KUBERNETES_NODE && effect === 'allow') return outer === inner;
  if (!isNetworkPattern(inner)) return !isNetworkPattern(outer) && matchesPattern(outer, inner);
  return isNetworkPattern(outer) ? containsNetworkPattern(outer, inner) : effect !== 'allow' && EVERY_NODE.test(outer);
}

/** Whether a name such as `10-1-0-5` could be either a node or an address in a subnet. */
export function isAmbiguousHost(node: string): boolean {
  return parseAddressLabel(node) !== undefined;
}

/** Whether the rule denies the dials that it matches, or requires recording, sealing or a second factor for them. */
export function isRestrictingRule({ effect, mfaMs, isLapsed }: Rule): boolean {
  return effect !== 'allow' || (mfaMs !== undefined && isLapsed !== true);
}
