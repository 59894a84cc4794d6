/** Reads the state of an agent on this machine from its files and its `ops.listen` endpoints. */
import type { AgentConfig } from '@xylem/agent/config';
import { RootAddresses, TransportSelector } from '@xylem/net';
import type { TransportChoice } from '@xylem/net';
import { readServiceFiles, readServiceProcess } from './service-status.ts';
import type { LocalServiceStatus, ServiceProcessStatus } from './service-status.ts';

interface AgentProcessStatus extends ServiceProcessStatus {
  readonly tunnels: { readonly claimed: number; readonly standby: number; readonly missing: number };
  readonly connection: TransportChoice;
}

export interface LocalAgentStatus extends LocalServiceStatus {
  readonly directory: string;
  readonly site: string;
  readonly name: string;
  readonly root: string;
  readonly process: AgentProcessStatus | null;
}

export async function readAgentStatus(directory: string, config: AgentConfig): Promise<LocalAgentStatus> {
  const { leaf: site, agent: name, ops } = config;
  const root = config.learnAddresses ? new RootAddresses(config.identity.dir, config.root).inUse : config.root;
  const process = await readServiceProcess(ops.listen, `${site}/${name}`, (metric) => {
    const pool = (state: string): number => metric(`xylem_pool_entries{state="${state}"}`);
    return {
      tunnels: { claimed: pool('claimed'), standby: pool('standby'), missing: pool('seeking') + pool('backoff') },
      connection: describeConnection({ ...config, root }, metric('xylem_transport_websocket') === 1),
    };
  });
  return { directory, site, name, root, process, ...readServiceFiles(config) };
}

/**
 * Returns the transport that the running agent reports. The reason for that transport is derived from the agent's
 * configuration and directory.
 */
function describeConnection({ transport: mode, identity, root }: AgentConfig, isWebSocket: boolean): TransportChoice {
  const transport = isWebSocket ? 'websocket' : 'direct';
  const expected = new TransportSelector({ mode, directory: identity.dir }).choice(root);
  if (expected.transport === transport) return expected;
  return { transport, reason: 'reported by the running agent; its log has the cause as transport.changed' };
}
