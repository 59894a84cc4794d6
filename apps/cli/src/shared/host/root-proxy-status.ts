/** Reads the state of a root proxy on this machine from its files and its `ops.listen` endpoints. */
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { findServiceInput } from '@xylem/client/host/container';
import { readServiceFiles, readServiceProcess } from './service-status.ts';
import type { LocalServiceStatus, ServiceProcessStatus } from './service-status.ts';

export interface LocalRootProxyStatus extends LocalServiceStatus {
  readonly file: string;
  readonly name: string;
  readonly registries: readonly string[];
  readonly isSiteProxy: boolean;
  readonly process:
    | (ServiceProcessStatus & { readonly isRegistryConnected: boolean; readonly hasAgent: boolean })
    | null;
}

/** Rejects with a CommandError that lists every problem if the configuration is invalid. */
export async function readRootProxyStatus(file: string): Promise<LocalRootProxyStatus> {
  const { listRegistries, readConfig } = await import('@xylem/root-proxy/config');
  const outcome = readConfig(findServiceInput('root-proxy', file));
  if (outcome.kind !== 'loaded') throw new CommandError(STATUS.usage, outcome.text.trimEnd());
  const { id: name, ops, siteProxy } = outcome.config;
  const process = await readServiceProcess(ops.listen, name, (metric) => ({
    isRegistryConnected: metric('xylem_registry_connected') === 1,
    hasAgent: metric('xylem_claims') > 0,
  }));
  const isSiteProxy = siteProxy !== undefined;
  return {
    file,
    name,
    registries: listRegistries(outcome.config),
    isSiteProxy,
    process,
    ...readServiceFiles(outcome.config),
  };
}
