/**
 * Looks up what agents have reported about a node: its ports, host and kind, and whether a name such as `10-1-0-5` is a
 * node or an address.
 */
import { matchesNetworkPattern, parseAddressLabel, isNetworkHost, listFirst, SUPPORT_WINDOW } from '@xylem/base';
import type { Target } from '@xylem/base';
import { identityKey, inventoryKey, decodeIdentity } from '@xylem/pki';
import {
  HostIndex,
  KUBERNETES_NODE,
  slicePolicyForLeaf,
  resolveAppKey,
  toAppHost,
  listAllUpstreams,
} from '@xylem/policy';
import type { AgentOffer, Policy, ReportedPorts, SiteFacts } from '@xylem/policy';
import * as z from 'zod';
import { addressReportSchema } from '../../machines/inventory/address-reports.ts';
import type { StoreMirror } from '../../store/mirror.ts';

type Host = Pick<Target, 'leaf' | 'node'>;

const reportedNode = z.object({
  name: z.string(),
  ports: z.array(z.int()).default([]),
  sshPorts: z.object({ ports: z.array(z.int()) }).optional(),
  isCluster: z.boolean().optional(),
  databaseProtocol: z.string().optional(),
});
const inventoryEntry = z.object({
  leaf: z.string(),
  agent: z.string().default(''),
  nodes: z.array(reportedNode),
  addresses: addressReportSchema,
  detail: z.string().default(''),
});
const lastOffers = new WeakMap<object, { readonly texts: readonly string[]; readonly offers: readonly AgentOffer[] }>();

function findReportedNodes(
  mirror: Pick<StoreMirror, 'range'>,
  { leaf, node }: Host,
): readonly (z.output<typeof reportedNode> & { readonly isOnline: boolean })[] {
  return listEntries(mirror, leaf, node).flatMap(({ nodes, detail }) =>
    nodes.filter(({ name }) => name === node).map((each) => ({ ...each, isOnline: detail === '' })),
  );
}

/** @param mentioned A name that the entry must contain. */
function listEntries(
  mirror: Pick<StoreMirror, 'range'>,
  leaf: string,
  mentioned = leaf,
): readonly z.output<typeof inventoryEntry>[] {
  return mirror
    .range(inventoryKey(`leaf/${leaf}/`))
    .filter(({ value }) => value.includes(`"${mentioned}"`))
    .flatMap(({ value }) => inventoryEntry.safeParse(JSON.parse(value)).data ?? []);
}

export function findSiteFacts(mirror: Pick<StoreMirror, 'range'>, { leaf, node }: Host): SiteFacts {
  const entries = listEntries(mirror, leaf);
  const listing = entries.filter(({ nodes }) => nodes.some(({ name }) => name === node));
  const serving = listing.length > 0 ? listing : entries.filter(({ addresses }) => addresses?.offersNetworks !== false);
  const hosts = entries.flatMap(({ addresses }) => addresses?.hosts ?? []);
  return {
    hosts: new HostIndex(entries.flatMap(({ addresses }) => addresses ?? [])),
    nodes: [
      ...new Set([...entries.flatMap(({ nodes }) => nodes.map(({ name }) => name)), ...hosts.map((host) => host.node)]),
    ],
    hasOnlyOlderAgents: serving.length > 0 && serving.every(({ addresses }) => addresses === undefined),
  };
}

/** Returns the site's entries, without those of revoked agents. */
function listJoinedEntries(mirror: StoreMirror, leaf: string): ReturnType<typeof listEntries> {
  return listEntries(mirror, leaf).filter(
    ({ agent }) => decodeIdentity(mirror.get(identityKey(`leaf/${leaf}/agent/${agent}`)) ?? '')?.revoked === undefined,
  );
}

/** Returns the agents that may serve a node or address, as `site/agent`, if all of them are below the support window. */
function listOnlyOldAgents(entries: ReturnType<typeof listEntries>, node: string): readonly string[] {
  const listing = entries.filter(({ nodes }) => nodes.some(({ name }) => name === node));
  const serving =
    listing.length > 0 || !isNetworkHost(node)
      ? listing
      : entries.filter(({ addresses }) => addresses?.offersNetworks !== false);
  return serving.some(({ addresses }) => addresses?.enforcesAppRules === true)
    ? []
    : serving.map(({ leaf, agent }) => `${leaf}/${agent}`);
}

/** Returns a warning for each app whose upstream is offered only by agents below the support window, by host name. */
export function findOldAppAgents(mirror: StoreMirror, { apps }: Policy): ReadonlyMap<string, string> {
  const warnings = new Map<string, string>();
  const sites = new Map<string, ReturnType<typeof listEntries>>();
  for (const [host, { leaf, node }] of listAllUpstreams(apps)) {
    const old = listOnlyOldAgents(
      sites.getOrInsertComputed(leaf, () => listJoinedEntries(mirror, leaf)),
      node,
    );
    if (old.length > 0)
      warnings.set(
        host,
        `the agent ${listFirst(old, 10)} is older than ${SUPPORT_WINDOW.agents}, so nobody can open ${host}; upgrade the agent`,
      );
  }
  return warnings;
}

/** Returns the nodes that are offered only by agents below the support window, in one leaf cluster or in all. */
export function listUnsupportedNodes(
  mirror: StoreMirror,
  site?: string,
): readonly Readonly<Record<'leaf' | 'name', string>>[] {
  // Decoding a whole fleet takes seconds, so first find the sites that have such an agent.
  const sites = mirror
    .range(inventoryKey(site === undefined ? 'leaf/' : `leaf/${site}/`))
    .filter(({ value }) => !value.includes('"enforcesAppRules":true'))
    .flatMap(({ value }) => inventoryEntry.safeParse(JSON.parse(value)).data?.leaf ?? []);
  return [...new Set(sites)].flatMap((leaf) => {
    const entries = listJoinedEntries(mirror, leaf);
    const names = new Set(entries.flatMap(({ nodes }) => nodes.map(({ name }) => name)));
    return [...names].flatMap((name) => (listOnlyOldAgents(entries, name).length > 0 ? { leaf, name } : []));
  });
}

/** Returns what the agents of a site have reported. Consecutive calls for an unchanged site share one result. */
export function listAgentOffers(mirror: Pick<StoreMirror, 'range'>, leaf: string): readonly AgentOffer[] {
  const texts = mirror.range(inventoryKey(`leaf/${leaf}/`)).map(({ value }) => value);
  const last = lastOffers.get(mirror);
  if (last?.texts.length === texts.length && texts.every((text, index) => text === last.texts[index]))
    return last.offers;
  const offers = listEntries(mirror, leaf);
  lastOffers.set(mirror, { texts, offers });
  return offers;
}

/** Returns the app that a user means by a name. `wiki.home` means a node if there is a site called home. */
export function findMeantApp(mirror: Pick<StoreMirror, 'range'>, { apps }: Policy, name: Target): string | undefined {
  const key = resolveAppKey(apps, toAppHost(name) ?? '');
  return key !== undefined && listEntries(mirror, name.leaf).length === 0 ? key : undefined;
}

/** Reports whether the name is an address label that an agent of the leaf cluster has reported as one of its nodes. */
export function isAddressListedAsNode(mirror: Pick<StoreMirror, 'range'>, host: Host): boolean {
  return parseAddressLabel(host.node) !== undefined && findReportedNodes(mirror, host).length > 0;
}

/** Returns a node's ports across all agents that offer it, or undefined if no agent has reported the node. */
export function findReportedPorts(mirror: Pick<StoreMirror, 'range'>, host: Host): ReportedPorts | undefined {
  const nodes = findReportedNodes(mirror, host);
  if (nodes.length === 0) return undefined;
  const sshPorts = nodes.flatMap((node) => node.sshPorts?.ports ?? []);
  return { ports: [...nodes.flatMap(({ ports }) => ports), ...sshPorts], sshPorts };
}

/** Returns whether a node is a Kubernetes API server, or undefined if no agent has reported that. */
export function findIsCluster(mirror: Pick<StoreMirror, 'range'>, host: Host): boolean | undefined {
  if (host.node !== KUBERNETES_NODE) return false;
  const reported = findReportedNodes(mirror, host).flatMap(({ isCluster }) => isCluster ?? []);
  return reported.length === 0 ? undefined : reported.includes(true);
}

/**
 * Returns the node's port if it is a database. Offline agents are considered only if no online agent offers the node.
 */
export function findDatabasePort(mirror: Pick<StoreMirror, 'range'>, host: Host): number | undefined {
  if (!mirror.range(inventoryKey(`leaf/${host.leaf}/`)).some(({ value }) => value.includes('"databaseProtocol"')))
    return undefined;
  const nodes = findReportedNodes(mirror, host);
  const online = nodes.filter(({ isOnline }) => isOnline);
  return (online.length > 0 ? online : nodes).find(({ databaseProtocol }) => databaseProtocol !== undefined)?.ports[0];
}

/**
 * Reports whether the name is an address in a subnet that the policy grants to at least one user. SSH certificates for
 * such a name must come from `networks` rules, unless the name is known to be a node.
 */
export function isAddressInGrantedSubnet(policy: Policy, { leaf, node }: Host): boolean {
  if (parseAddressLabel(node) === undefined) return false;
  const allowing = policy.rules.filter(({ effect }) => effect === 'allow');
  const rules = allowing.map((source) => {
    const { requestable: _, ...rule } = source;
    return rule;
  });
  const granting = rules.filter(({ targets }) =>
    targets.some((target) => target.node.includes('/') && matchesNetworkPattern(target.node, node)),
  );
  return slicePolicyForLeaf({ ...policy, rules: granting }, leaf).rules.length > 0;
}
