import type { access } from '@xylem/wire/access';

/** Returns each database, as `node.site`, whose server has not confirmed a revocation, with an agent that reports it. */
export function listUnconfirmedRevocations(
  proxies: readonly access.ProxyStatus[],
): readonly { readonly database: string; readonly agent: string }[] {
  const agents = new Map<string, string>();
  for (const { leaf, agent, nodes } of proxies.flatMap(({ tunnels }) => tunnels))
    for (const { name, hasUnconfirmedRevocation } of nodes)
      if (hasUnconfirmedRevocation === true) agents.set(`${name}.${leaf}`, agent);
  return Array.from(agents, ([database, agent]) => ({ database, agent }));
}
