import { escapeUnprintable, foldCase, isName, listFirst } from '@xylem/base';
import { listSignersFor } from '@xylem/pki/signers';
import type { access } from '@xylem/wire/access';
import { CommandError, STATUS } from '../terminal/exit.ts';
import type { ClientConfig } from '../profiles/config.ts';
import { PINNED_SITES_FILE, SiteListFile } from '../profiles/known-sites.ts';
import { cacheNames, formatSuggestion } from './name-cache.ts';
import { fetchNodes, formatNodeName, selectRequestable } from './requestable-nodes.ts';

const MAX_LISTED = 5;

/**
 * Completes a node name without a site, such as `web`, if exactly one of the user's sites has that node. Any other text
 * is returned unchanged. The lookup includes offline sites and bypasses the cache, so that an outage cannot change
 * which node the name resolves to.
 *
 * @param among With `reachable-first`, requestable nodes are considered only if no reachable node matches.
 * @param port If set, `host` may also name a site, and then resolves to that site's only node with this port. A node of
 * the same name takes precedence.
 */
export async function completeNodeName(
  config: ClientConfig,
  host: string,
  among: 'reachable-first' | 'all' = 'reachable-first',
  port?: number,
): Promise<string> {
  return isName(foldCase(host)) ? resolveNodeName(config, await fetchNodes(config, ''), host, among, port) : host;
}

/** Like `completeNodeName`, for a name without a site and a current list of all sites' nodes. */
export function resolveNodeName(
  config: ClientConfig,
  response: access.ListNodesResponse,
  host: string,
  among: 'reachable-first' | 'all',
  port: number | undefined,
): string {
  const name = foldCase(host);
  const { nodes, ports } = cacheNames(config, response);
  const isMatch = (node: string): boolean => node.startsWith(`${name}.`);
  const isReachable = among === 'reachable-first' && nodes.some(isMatch);
  const candidates = isReachable ? nodes : [...new Set([...nodes, ...selectRequestable(response).map(formatNodeName)])];
  const offered = [...ports, ...selectRequestable(response).map((node) => [formatNodeName(node), node.ports] as const)];
  const inSite =
    port === undefined || candidates.some(isMatch) ? [] : offered.filter(([node]) => node.endsWith(`.${name}`));
  const withPort = inSite.flatMap(([node, own]) => (own.includes(port ?? 0) ? node : []));
  if (inSite.length > 0 && withPort.length === 0)
    throw new CommandError(STATUS.usage, `site ${name} offers you no node with port ${port}; see: xylem ls ${name}`);
  const matches = [...new Set([...candidates.filter(isMatch), ...withPort])].toSorted();
  if (matches.length > 1) {
    const choices = listFirst(matches, MAX_LISTED);
    const problem =
      inSite.length === 0 ? `the node name ${name} is ambiguous` : `site ${name} has several nodes with port ${port}`;
    throw new CommandError(STATUS.usage, `${problem}; use one of ${choices}`);
  }
  if (matches[0] !== undefined) return assertPinnedIfAny(config.identityDir, name, matches[0]);
  const suggestion = formatSuggestion(
    name,
    [...new Set(candidates.map((node) => node.split('.')[0] ?? ''))],
    'xylem ls',
  );
  throw new CommandError(STATUS.usage, `none of your sites has a node named ${name}${suggestion}`);
}

/**
 * Returns the node to which a short name was resolved, or throws a CommandError. The server resolves short names, so it
 * could send a user past every pin to a site that needs no proof.
 */
export function assertPinnedIfAny(identityDir: string, name: string, node: string): string {
  const { signers } = new SiteListFile(identityDir, PINNED_SITES_FILE).read();
  const site = node.slice(node.lastIndexOf('.') + 1);
  if (signers.length === 0 || listSignersFor(signers, site).length > 0) return node;
  const problem = `the server says that ${name} is ${node}, but you have pinned other sites and not ${site}`;
  throw new CommandError(STATUS.denied, escapeUnprintable(`${problem}; if you mean that node, write its full name`));
}
