import { ProxyState } from '@xylem/wire';
import type { tunnel } from '@xylem/wire';
import type { access } from '@xylem/wire/access';

/** Merges the tunnels of all root proxies into one entry per agent, followed by the agents that are offline. */
export function summarizeMachines({
  proxies,
  absent,
}: Pick<access.GetStatusResponse, 'proxies' | 'absent'>): access.ListMachinesResponse {
  const online = new Map<string, access.Machine>();
  for (const [index, { tunnels }] of proxies.entries()) {
    for (const { leaf, agent, state, nodes, networks, openConnections, tunnelLimit, software } of tunnels) {
      const key = `${leaf}/${agent}`;
      const machine: access.Machine = online.get(key) ?? {
        leaf,
        agent,
        nodes: [],
        claims: [],
        openConnections: 0,
        offline: undefined,
      };
      online.set(key, machine);
      // An agent offers the same nodes on every tunnel, but a root proxy omits them if its response is too large.
      if (machine.nodes.length === 0) machine.nodes = withoutMachineIds(nodes);
      if (tunnelLimit !== undefined) machine.tunnelLimit = tunnelLimit;
      // A draining tunnel may belong to a process that an upgrade has replaced.
      if (software !== undefined && (state !== 'draining' || machine.version === undefined)) machine.version = software;
      if (networks !== undefined) machine.networks = networks;
      if (state === 'claimed' || state === 'provisional') machine.claims.push(index);
      machine.openConnections += openConnections;
    }
  }
  const offline = absent.map(({ leaf, agent, nodes, absentMs, lastProxy, detail, version }) => ({
    leaf,
    agent,
    nodes: withoutMachineIds(nodes),
    claims: [],
    openConnections: 0,
    offline: { absentMs, lastProxy, detail },
    ...(version !== undefined && { version }),
  }));
  return {
    machines: [...online.values(), ...offline],
    proxies: proxies.map(({ proxy, answered, version }) => ({
      name: proxy?.id ?? '',
      answered,
      draining: proxy?.state === ProxyState.PROXY_STATE_DRAINING,
      ...(version !== undefined && { version }),
    })),
    leftOut: 0,
  };
}

function withoutMachineIds(nodes: readonly tunnel.Node[]): tunnel.Node[] {
  return nodes.map(({ name, ports, sshPorts, reportedLabels, extendedLabels, databaseProtocol, restriction }) => ({
    name,
    ports,
    machine: '',
    ...(sshPorts && { sshPorts }),
    ...(databaseProtocol !== undefined && { databaseProtocol }),
    ...(restriction !== undefined && { restriction }),
    ...(reportedLabels && { reportedLabels }),
    ...(extendedLabels && { extendedLabels }),
  }));
}
