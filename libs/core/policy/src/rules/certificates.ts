/** Decides whether a user may hold an SSH certificate that a server accepts, and so could use it without the agent. */
import { isNetworkPattern, parseAddressLabel } from '@xylem/base';
import { listUserRules } from './decide.ts';
import { evaluateGrant } from './grant.ts';
import type { HostIndex } from './hosts.ts';
import { KUBERNETES_NODE } from './kubernetes.ts';
import { matchesPattern } from './pattern.ts';
import { includesPort, SSH_PORT } from './ports.ts';
import { coversNodeWithRecording } from './recording.ts';
import { listSshPorts } from './ssh-ports.ts';
import type { ReportedPorts } from './ssh-ports.ts';
import type { Policy, PolicyQuery, Rule, TargetPattern } from './types.ts';

/** What a site's agents have reported. */
export interface SiteFacts {
  readonly hosts: HostIndex;
  /** The names of their nodes. */
  readonly nodes: readonly string[];
  /** Whether all agents that may serve the target are of an earlier release, which reports no addresses. */
  readonly hasOnlyOlderAgents: boolean;
}

/**
 * Whether the user gets a ticket, which only an agent accepts, because a rule may restrict the server under any of its
 * names. The agent then decides the login with all facts.
 */
export function needsTicket(
  policy: Policy,
  query: PolicyQuery,
  reported: ReportedPorts | undefined,
  site: SiteFacts,
): boolean {
  // A certificate is valid on all SSH servers of the node.
  const aliases = [...new Set([query.port, ...listSshPorts(policy, query, reported)])].flatMap((port) =>
    site.hosts.listAliases(query, port),
  );
  const request = { ...query, aliases, isSsh: true, isRecorded: false, isSealed: true };
  if (evaluateGrant(policy, request, query.nowMs).kind === 'denied' || coversNodeWithRecording(policy, query))
    return true;
  const rules = listUserRules(policy, query);
  // With a ticket, an older agent keeps users from logging in with their own keys, or at all. That is accepted only for
  // the nodes that a recorded network may contain.
  if (site.hasOnlyOlderAgents)
    return (
      query.isListedNode === true &&
      rules.some(({ effect, targets }) => effect === 'record' && targets.some(({ node }) => isNetworkPattern(node)))
    );
  return rules.some(
    (rule) =>
      (rule.effect === 'record' || rule.effect === 'deny') &&
      rule.targets.some((target) => mayCoverServer(rule, target, query, site)),
  );
}

/**
 * Whether a rule's target may be the server under another name. A reported address rules that out only for a deny rule,
 * or between two nodes. For a record rule, a stale report would leave a login without any evidence.
 */
function mayCoverServer(
  { effect, databaseRoles }: Rule,
  target: TargetPattern,
  { node, port, isListedNode }: PolicyQuery,
  { hosts, nodes }: SiteFacts,
): boolean {
  if (databaseRoles !== undefined || target.node === KUBERNETES_NODE) return false;
  const isRecord = effect === 'record';
  const isSubnet = target.node.includes('/');
  const isDnsName = isNetworkPattern(target.node) && !isSubnet && !target.node.includes('*');
  const coversSsh = includesPort(target, port) || includesPort(target, SSH_PORT);
  if (isListedNode === true) {
    const mayBeSame = (other: string): boolean =>
      other !== node && !(hosts.isResolved(other) && hosts.isResolved(node));
    if (!isNetworkPattern(target.node))
      return isRecord && nodes.some((name) => matchesPattern(target.node, name) && mayBeSame(name));
    // The node's port may lead to any port of its host.
    return isRecord || !hosts.isResolved(node) || (isDnsName && coversSsh);
  }
  const isAddress = parseAddressLabel(node) !== undefined;
  if (isNetworkPattern(target.node)) return coversSsh && (isDnsName || (isSubnet && !isAddress));
  const isUnknown = (name: string): boolean => !isAddress || !hosts.isResolved(name);
  return isRecord || (coversSsh && nodes.some((name) => matchesPattern(target.node, name) && isUnknown(name)));
}
