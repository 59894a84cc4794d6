/** Lists the nodes with ports that a user can reach only through an access request, or only for a limited time. */
import { formatLabels, getNodeLabels, isExtendedLabel } from '@xylem/policy/labels';
import { MAX_ANSWER_BYTES } from '@xylem/wire';
import { access } from '@xylem/wire/access';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';

type Authorizer = Pick<
  DialAuthorizer,
  | 'listApprovedRequests'
  | 'mayRequestAny'
  | 'requestablePorts'
  | 'labels'
  | 'approvedRequests'
  | 'findExpiry'
  | 'hasExpiringRules'
>;

/** Allows for the tag and length of an entry. */
const FRAMING_BYTES = 8;

/**
 * Adds as many requestable nodes to a response as fit, and counts the rest. Also says when the user's access ends.
 *
 * @param all The nodes before they were filtered for the user.
 */
export function withRequestableNodes(
  response: access.ListNodesResponse,
  all: access.ListNodesResponse,
  user: string,
  authorizer: Authorizer,
): access.ListNodesResponse {
  const found = authorizer.mayRequestAny(user) ? listRequestableNodes(all, user, authorizer) : [];
  const approved = listLatestRequests(user, authorizer);
  const bare = {
    ...response,
    requestable: { nodes: [], reachable: [], omitted: found.length, approved, expiring: [] },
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
  const omitted = found.length - nodes.length - reachable.length;
  return { ...response, requestable: { nodes, reachable, omitted, approved, expiring } };
}

/** Of a request and its extensions, returns only the one that ends last. */
function listLatestRequests(user: string, authorizer: Authorizer): access.ApprovedRequestEnd[] {
  const findOriginal = (request: string): string =>
    authorizer.approvedRequests.find(({ id }) => id === request)?.originalId || request;
  const ends = [...authorizer.listApprovedRequests(user)].sort(([, a], [, b]) => a - b);
  const latest = new Map(ends.map(([request, ms]) => [findOriginal(request), { request, untilMs: BigInt(ms) }]));
  return [...latest.values()];
}

function listExpiringPorts(
  { leaves, absent }: access.ListNodesResponse,
  user: string,
  authorizer: Authorizer,
): readonly access.ExpiringPorts[] {
  if (!authorizer.hasExpiringRules()) return [];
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

function listRequestableNodes(
  { leaves, absent }: access.ListNodesResponse,
  user: string,
  authorizer: Authorizer,
): readonly (access.RequestableNode & { readonly isReachable: boolean })[] {
  return [...leaves, ...absent].flatMap(({ leaf, nodes }, index) =>
    nodes.flatMap((node) => {
      const { name, databaseProtocol } = node;
      const isDatabase = databaseProtocol !== undefined;
      const found = authorizer.requestablePorts({ user, leaf, node: name, isListedNode: true, isDatabase }, node);
      return [...Map.groupBy(found, ({ isReachable }) => isReachable)].map(([isReachable, byPort]) => {
        const rules = byPort.flatMap((each) => each.rules);
        const labels = formatLabels(getNodeLabels(authorizer.labels?.get(leaf), name));
        return {
          leaf,
          name,
          ports: byPort.map(({ port }) => port),
          labels: labels.filter((label) => !isExtendedLabel(label)),
          ...(labels.some(isExtendedLabel) && { extendedLabels: { pairs: labels.filter(isExtendedLabel) } }),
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
