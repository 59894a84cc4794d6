/** Predicts from the agents' reports under which other names they close the upstream of an app. */
import { formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import { listRuleApps } from './apps.ts';
import { HostIndex } from './hosts.ts';
import type { AddressReport } from './hosts.ts';
import type { Rule } from './types.ts';

/** What one agent of a site has reported. */
export interface AgentOffer {
  readonly nodes: readonly { readonly name: string; readonly ports: readonly number[] }[];
  readonly addresses?: (AddressReport & { readonly offersNetworks?: boolean | undefined }) | undefined;
}

const indexes = new WeakMap<AddressReport, HostIndex>();

/**
 * Returns a rule that closes an app's upstream, if the target is another name for that server at every agent that may
 * serve it. Agents do not report the paths of Unix sockets, so those are not compared.
 *
 * @param listAgents Returns the agents of the target's site. It is called only if a rule closes an upstream.
 * @param rules The rules that currently apply to a user at the target's site.
 */
export function findReservation(
  listAgents: () => readonly AgentOffer[],
  rules: readonly Rule[],
  { leaf, node, port }: Target,
): Rule | undefined {
  const reservations = rules.filter(({ reservedFor }) => reservedFor !== undefined);
  if (reservations.length === 0) return undefined;
  const agents = listAgents();
  const listing = agents.filter(({ nodes }) => nodes.some(({ name }) => name === node));
  const serving =
    listing.length > 0
      ? listing.filter(({ nodes }) => nodes.some(({ name, ports }) => name === node && ports.includes(port)))
      : agents.filter(({ addresses }) => addresses?.offersNetworks !== false);
  const found = serving.map(({ addresses }) => {
    if (addresses?.enforcesAppRules !== true) return undefined;
    const hosts = indexes.get(addresses) ?? new HostIndex([addresses]);
    indexes.set(addresses, hosts);
    const isSameServer = (upstream: Target): boolean =>
      listing.length > 0
        ? hosts.listPortsClosedWith(node, upstream).includes(port)
        : hosts
            .listAliases({ node }, port)
            .some((alias) => formatTarget({ ...alias, leaf }) === formatTarget(upstream));
    return reservations.find((rule) => listRuleApps(rule).slice(0, 1).some(isSameServer));
  });
  return found.includes(undefined) ? undefined : found[0];
}
