/**
 * Decides whether a user may be issued an SSH certificate that the server accepts directly. Such a certificate could be
 * used to bypass the agent.
 */
import { isNetworkPattern, parseAddressLabel } from '@xylem/base';
import { listUserRules } from './decide.ts';
import { evaluateGrant } from './grant.ts';
import type { HostIndex } from './hosts.ts';
import { KUBERNETES_NODE } from './kubernetes.ts';
import { matchesPattern } from './pattern.ts';
import { includesPort, SSH_PORT } from './ports.ts';
import { isAdmin } from './principals.ts';
import { coversNodeWithRecording } from './recording.ts';
import { listSshPorts } from './ssh-ports.ts';
import type { ReportedPorts } from './ssh-ports.ts';
import type { Policy, PolicyQuery, Rule, TargetPattern } from './types.ts';

/** What a site's agents have reported. */
export interface SiteFacts {
  readonly hosts: HostIndex;
  /** The names of the nodes that the agents offer. */
  readonly nodes: readonly string[];
  /** Whether all agents that may serve the target are of an earlier release, which reports no addresses. */
  readonly hasOnlyOlderAgents: boolean;
}

/**
 * Whether the user must get a ticket, which only an agent accepts, instead of a certificate that the SSH server
 * accepts. This is so if a rule may restrict the server under any of its aliases. The agent, which has complete
 * information, then authorizes the login.
 */
export function needsTicket(
  policy: Policy,
  query: PolicyQuery,
  reported: ReportedPorts | undefined,
  site: SiteFacts,
): boolean {
  // Check the aliases of every SSH port, because a certificate is valid on all SSH servers of the node.
  const aliases = [...new Set([query.port, ...listSshPorts(policy, query, reported)])].flatMap((port) =>
    site.hosts.listAliases(query, port),
  );
  const request = { ...query, aliases, isSsh: true, isRecorded: false, isSealed: true };
  if (evaluateGrant(policy, request, query.nowMs).kind === 'denied' || coversNodeWithRecording(policy, query))
    return true;
  const rules = listUserRules(policy, query);
  // On an older agent, a ticket can keep out the administrator who must upgrade it. So require a ticket only for listed
  // nodes, which may be inside a network that a record rule covers.
  if (site.hasOnlyOlderAgents && isAdmin(policy, query.user, query.groups))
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
 * Whether a rule's target may be an alias of the SSH server. For a deny rule, or when two listed nodes are compared,
 * the addresses that agents report can rule out an alias. For record rules those addresses are otherwise not trusted,
 * because a stale address would allow an unrecorded login.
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
    // Record rules and unresolved nodes match on any port, because a node's port may be mapped to any port of its host.
    return isRecord || !hosts.isResolved(node) || (isDnsName && coversSsh);
  }
  const isAddress = parseAddressLabel(node) !== undefined;
  if (isNetworkPattern(target.node)) return coversSsh && (isDnsName || (isSubnet && !isAddress));
  const isUnknown = (name: string): boolean => !isAddress || !hosts.isResolved(name);
  return isRecord || (coversSsh && nodes.some((name) => matchesPattern(target.node, name) && isUnknown(name)));
}
