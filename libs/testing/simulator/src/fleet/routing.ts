/** Decides how a user's dial would be routed at this instant, from the production view of the root proxy that receives it. */
import type { FleetAgent, FleetProxy } from './processes.ts';

/** Returns the running root proxies at which the agent has a claim. */
export function listHolders({ tunnels }: FleetAgent): readonly FleetProxy[] {
  return [...tunnels.values()].flatMap(({ hasClaim, proxy }) => (hasClaim && proxy.state !== 'stopped' ? proxy : []));
}

/** A root proxy has a connection only to the members of its own view. */
export function canForward(entry: FleetProxy, holder: FleetProxy): boolean {
  return holder === entry || entry.runner.link.view()?.member(holder.id) !== undefined;
}

/** A dial is `direct` if it needs only a local tunnel or the peers that the view names, and `searched` if it asks all. */
export function routeDial(entry: FleetProxy, agent: FleetAgent): 'direct' | 'searched' | 'failed' {
  const holders = listHolders(agent).filter((holder) => canForward(entry, holder));
  if (holders.length === 0) return 'failed';
  const named = entry.runner.link.view()?.holdersOf(agent.leaf, entry.id) ?? [];
  const isDirect = holders.some((holder) => holder === entry || named.some(({ proxy }) => proxy === holder.id));
  return isDirect ? 'direct' : 'searched';
}
