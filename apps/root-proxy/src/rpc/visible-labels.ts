/** Adds trusted labels to listings. A user sees only the labels of the leaf clusters and nodes that are listed. */
import { status as Status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import { encodeSiteLabels } from '@xylem/policy/labels';
import type { SiteLabelMap, SiteLabels } from '@xylem/policy/labels';
import { MAX_ANSWER_BYTES } from '@xylem/wire';
import { access } from '@xylem/wire/access';

type Listed = Pick<access.LeafNodes, 'leaf' | 'nodes'>;

/** Returns the labels of a leaf cluster and of the given nodes, or undefined if `all` lacks that leaf cluster. */
export function findListedLabels(all: SiteLabelMap | undefined, listed: Listed): access.SiteLabels | undefined {
  const site = selectListed(all, listed);
  return site && encodeSiteLabels(site);
}

function selectListed(all: SiteLabelMap | undefined, { leaf, nodes }: Listed): SiteLabels | undefined {
  const site = all?.get(leaf);
  if (site === undefined) return undefined;
  const listed = nodes.flatMap(({ name }) => {
    const labels = site.nodes.get(name);
    return labels === undefined ? [] : [[name, labels] as const];
  });
  return { ...site, nodes: new Map(listed) };
}

/** @throws StatusError RESOURCE_EXHAUSTED if the list and its labels do not fit in one response. */
export function withListedLabels(
  list: access.ListNodesResponse,
  all: SiteLabelMap | undefined,
): access.ListNodesResponse {
  if (all === undefined) return list;
  const byLeaf = Map.groupBy<string, Listed>([...list.leaves, ...list.absent], ({ leaf }) => leaf);
  const sites = [...byLeaf].flatMap(
    ([leaf, entries]) => selectListed(all, { leaf, nodes: entries.flatMap(({ nodes }) => nodes) }) ?? [],
  );
  const response = { ...list, labels: { sites: sites.map(encodeSiteLabels) } };
  if (sites.length === 0 || access.ListNodesResponse.encode(response).finish().length <= MAX_ANSWER_BYTES)
    return response;
  throw new StatusError(
    Status.RESOURCE_EXHAUSTED,
    'the node list and its labels are too large for one response; request a single site',
  );
}
