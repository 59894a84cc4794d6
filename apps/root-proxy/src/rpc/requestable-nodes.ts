/** Lists the nodes with ports that a user can reach only through an access request, or only for a limited time. */
import { formatLabels, getNodeLabels } from '@xylem/policy/labels';
import { MAX_ANSWER_BYTES } from '@xylem/wire';
import { access } from '@xylem/wire/access';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { readNetworkList } from '../tunnels/offered-networks.ts';

type Authorizer = Pick<DialAuthorizer, 'overview' | 'served' | 'labels' | 'approvedRequests' | 'findExpiry'>;

/** Protobuf overhead per list entry: its tag and length. */
const FRAMING_BYTES = 8;

/**
 * Adds as many requestable nodes to a response as fit, and counts the rest. Also adds the expiry times of the user's
 * access.
 *
 * @param all The nodes before they were filtered for the user. Undefined for a delegated login, which cannot request
 * access and must not see its user's requests or other privileges.
 */
export function withRequestableNodes(
  response: access.ListNodesResponse,
  all: access.ListNodesResponse | undefined,
  user: string,
  authorizer: Authorizer,
): access.ListNodesResponse {
  const found = all && authorizer.overview.mayRequestAny(user) ? listRequestableNodes(all, user, authorizer) : [];
  const approved = all ? listLatestRequests(user, authorizer) : [];
  const bare = {
    ...response,
    requestable: {
      nodes: [],
      reachable: [],
      omitted: found.length,
      approved,
      expiring: [],
      expiringPrivileges: [],
      expiringNetworks: [],
      apps: [],
    },
  };
  let roomBytes = MAX_ANSWER_BYTES - access.ListNodesResponse.encode(bare).finish().length - FRAMING_BYTES;
  const takeFitting = <Entry>(entries: readonly Entry[], type: access.MessageFns<Entry>): Entry[] =>
    entries.filter((entry) => roomBytes >= 0 && (roomBytes -= type.encode(entry).finish().length + FRAMING_BYTES) >= 0);
  const nodes = takeFitting<access.RequestableNode>(
    found.filter(({ isReachable }) => !isReachable),
    access.RequestableNode,
  );
  const expiring = takeFitting(listExpiringPorts(response, user, authorizer), access.ExpiringPorts);
  const reachable = takeFitting<access.RequestableNode>(
    found.filter(({ isReachable }) => isReachable),
    access.RequestableNode,
  );
  const expiringPrivileges = takeFitting(
    all ? listPrivilegeEnds(response, all, user, authorizer) : [],
    access.ExpiringPrivilege,
  );
  const expiringNetworks = takeFitting(listNetworkEnds(response, user, authorizer), access.ExpiringNetwork);
  const apps = takeFitting(all ? listRequestableApps(all, user, authorizer) : [], access.RequestableApp);
  const omitted = found.length - nodes.length - reachable.length;
  return {
    ...response,
    requestable: { nodes, reachable, omitted, approved, expiring, expiringPrivileges, expiringNetworks, apps },
  };
}

/**
 * Lists the user's approved access requests. Of a request and its extensions, only the one that ends last is listed.
 */
function listLatestRequests(user: string, authorizer: Authorizer): access.ApprovedRequestEnd[] {
  const findOriginal = (request: string): string =>
    authorizer.approvedRequests.find(({ id }) => id === request)?.originalId || request;
  const ends = [...authorizer.overview.listApprovedRequests(user)].sort(([, a], [, b]) => a - b);
  const latest = new Map(ends.map(([request, ms]) => [findOriginal(request), { request, untilMs: BigInt(ms) }]));
  return [...latest.values()];
}

function listExpiringPorts(
  { leaves, absent }: access.ListNodesResponse,
  user: string,
  authorizer: Authorizer,
): readonly access.ExpiringPorts[] {
  if (!authorizer.overview.hasExpiringRules(user)) return [];
  return [...leaves, ...absent].flatMap(({ leaf, nodes }) =>
    nodes.flatMap(({ name: node, ports: offered, databaseProtocol }) => {
      const isDatabase = databaseProtocol !== undefined;
      const byEnd = Map.groupBy(offered, (port) =>
        authorizer.findExpiry({ user, leaf, node, port, isListedNode: true, isDatabase }),
      );
      return [...byEnd].flatMap(([ms, ports]) => (ms === undefined ? [] : { leaf, node, ports, untilMs: BigInt(ms) }));
    }),
  );
}

function listPrivilegeEnds(
  { leaves, absent }: access.ListNodesResponse,
  all: access.ListNodesResponse,
  user: string,
  authorizer: Authorizer,
): readonly access.ExpiringPrivilege[] {
  if (!authorizer.overview.hasExpiringRules(user)) return [];
  // Read the SSH ports from the unfiltered list, because they are stripped from the user's list.
  const sshPorts = new Map(
    [...all.absent, ...all.leaves].flatMap(({ leaf, nodes }) =>
      nodes.map((node) => [`${node.name}.${leaf}`, node.sshPorts] as const),
    ),
  );
  return [...leaves, ...absent].flatMap(({ leaf, nodes }) =>
    nodes.flatMap(({ name: node, databaseProtocol, ...offered }) => {
      const isDatabase = databaseProtocol !== undefined;
      const ends = authorizer.overview.expiringPrivileges(
        { user, leaf, node, isListedNode: true, isDatabase },
        { ...offered, sshPorts: sshPorts.get(`${node}.${leaf}`) },
      );
      return [...ends].map(([privilege, ms]) => ({ leaf, node, privilege, untilMs: BigInt(ms) }));
    }),
  );
}

function listNetworkEnds(
  { leaves }: access.ListNodesResponse,
  user: string,
  authorizer: Authorizer,
): readonly access.ExpiringNetwork[] {
  if (!authorizer.overview.hasExpiringRules(user)) return [];
  return leaves.flatMap(({ leaf, networks }) =>
    readNetworkList(networks).flatMap((network) => {
      const ms = authorizer.overview.findNetworkExpiry(user, leaf, network);
      return ms === undefined ? [] : { leaf, pattern: network.pattern, untilMs: BigInt(ms) };
    }),
  );
}

function listRequestableNodes(
  { leaves, absent }: access.ListNodesResponse,
  user: string,
  authorizer: Authorizer,
): readonly (access.RequestableNode & { readonly isReachable: boolean })[] {
  return [...leaves, ...absent].flatMap(({ leaf, nodes }, index) =>
    nodes.flatMap((node) => {
      const { name, databaseProtocol } = node;
      const isDatabase = databaseProtocol !== undefined;
      const found = authorizer.overview.requestablePorts(
        { user, leaf, node: name, isListedNode: true, isDatabase },
        node,
      );
      return [...Map.groupBy(found, ({ isReachable }) => isReachable)].map(([isReachable, byPort]) => {
        const rules = byPort.flatMap((each) => each.rules);
        return {
          leaf,
          name,
          ports: byPort.map(({ port }) => port),
          labels: formatLabels(getNodeLabels(authorizer.labels?.get(leaf), name)),
          rules: [...new Set(rules.map((rule) => rule.name))].sort(),
          maxDurationMs: BigInt(Math.max(...rules.map(({ requestable }) => requestable.maxDurationMs))),
          isOffline: index >= leaves.length,
          ...(isDatabase && { databaseProtocol }),
          privileges: [...new Set(byPort.flatMap(({ privileges }) => privileges))].sort(),
          isReachable,
        };
      });
    }),
  );
}

function listRequestableApps(
  { leaves, absent }: access.ListNodesResponse,
  user: string,
  authorizer: Authorizer,
): readonly access.RequestableApp[] {
  if (!authorizer.overview.mayRequestAny(user)) return [];
  const sites = new Set([...leaves, ...absent].map(({ leaf }) => leaf));
  return [...authorizer.served.apps].flatMap(([host, app]) => {
    const rule = sites.has(app.leaf) && authorizer.overview.findRequestableAppRule({ ...app, user, app: host });
    return rule ? { host, rule: rule.name, maxDurationMs: BigInt(rule.requestable.maxDurationMs) } : [];
  });
}
