import { formatPort, isNetworkHost } from '@xylem/base';
import type { Target } from '@xylem/base';
import { matchesPattern } from '@xylem/policy';
import { scanOfferedNodes } from '../../machines/inventory/inventory-listing.ts';
import { scanJoinedAgents } from '../../machines/inventory/joined-agents.ts';
import type { StoreMirror } from '../../store/mirror.ts';

/**
 * Says which part of a target no machine has reported, because it may be misspelt. `node` may be a pattern, and port 0
 * stands for any port. Hosts in networks are never reported, so they count as known.
 */
export function describeUnknownTarget(mirror: StoreMirror, { leaf, node, port }: Target): string | undefined {
  const isSite = (each: string): boolean => each === leaf;
  if (scanJoinedAgents(mirror, isSite).next().done === true) return `no machine has joined site ${leaf}`;
  const reported = [...scanOfferedNodes(mirror, isSite)];
  if (reported.length === 0 || isNetworkHost(node)) return undefined;
  const offered = reported.flatMap(({ nodes }) => nodes).filter(({ name }) => matchesPattern(node, name));
  if (offered.length === 0) return `site ${leaf} has no node ${node}`;
  const ports = [...new Set(offered.flatMap((each) => each.ports))];
  if (port === 0 || ports.includes(port)) return undefined;
  return `${node}.${leaf} does not offer port ${formatPort(port)}, only ${ports.map(formatPort).join(', ')}`;
}
