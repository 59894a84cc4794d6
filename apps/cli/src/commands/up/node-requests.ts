/** Answers other commands' questions about nodes. Each answer comes from a root proxy, never from a cache. */
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { describeEnvironment } from '@xylem/client/background/caller';
import { describeSettings } from '@xylem/client/background/control';
import type { ControlRequest, NodeListing } from '@xylem/client/background/control-request';
import { cacheNames } from '@xylem/client/cluster/name-cache';
import { acceptNodes, callListNodes } from '@xylem/client/cluster/requestable-nodes';
import { resolveNodeName } from '@xylem/client/cluster/short-names';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { hasWarned } from '@xylem/client/terminal/warn-once';
import type { ServedProfiles } from './served-profiles.ts';

type NodeRequest = Extract<ControlRequest, { kind: 'nodes' | 'list' | 'complete' }>;

/** After null or a rejection, the command asks a root proxy itself, and reports any error. */
export async function answerNodeRequest(
  request: NodeRequest,
  profiles: ServedProfiles,
): Promise<NodeListing | string | null> {
  const config = findSettings(request, profiles);
  if (config === undefined) return null;
  const fetchNodes = async (leaf: string): Promise<access.ListNodesResponse> =>
    acceptNodes(config, leaf, await profiles.pools.channelOf(config).call((root) => callListNodes(root, config, leaf)));
  if (request.kind === 'complete') {
    profiles.pools.preconnect(config, '');
    return resolveNodeName(config, await fetchNodes(''), request.name, 'reachable-first', request.port);
  }
  const response = await fetchNodes(request.leaf);
  const nodes = AccessService.listNodes.responseSerialize(response).toString('base64');
  if (request.kind === 'nodes') return nodes;
  if (request.leaf === '') cacheNames(config, response);
  return { identityDir: config.identityDir, root: config.root, nodes };
}

/** Returns the settings of the caller's login, unless the caller would connect differently. */
function findSettings(request: NodeRequest, profiles: ServedProfiles): ClientConfig | undefined {
  if (request.kind === 'nodes') {
    const config = profiles.sessionAt(request.directory)?.config;
    return config && describeSettings(config) === request.context ? config : undefined;
  }
  // A command prints a warning about the settings only if it loads them itself.
  return request.environment === describeEnvironment() && !hasWarned()
    ? profiles.settingsOf(request.profile)
    : undefined;
}
