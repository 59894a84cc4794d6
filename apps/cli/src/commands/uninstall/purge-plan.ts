/** Plans the deletion of services' directories for `xylem uninstall --purge`. */
import { existsSync, readdirSync, realpathSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { BOOT_SERVICES } from '@xylem/client/host/boot-services';
import type { RemovedService, UninstallStep } from '@xylem/client/host/host-hooks';
import { SYSTEM_STATE, stateDirectory } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readAgentStatus } from '../../shared/host/agent-status.ts';
import { readRootProxyStatus } from '../../shared/host/root-proxy-status.ts';

const DYNAMIC_USER_STATE = '/var/lib/private/xylem';

/**
 * Only directories in Xylem's state directory may be purged. A custom or symlinked directory may contain unrelated
 * files.
 */
export function isPurgeable(directory: string): boolean {
  const parents = [SYSTEM_STATE, DYNAMIC_USER_STATE, stateDirectory()].filter(existsSync);
  return parents.some((parent) => realpathSync(parent) === dirname(realpathSync(directory)));
}

/**
 * Plans the deletion of a service's directory. Rejects with a CommandError if the service is running but is not a boot
 * service, because `xylem uninstall` stops only boot services.
 */
export async function planPurge({ directory, config }: RemovedService): Promise<UninstallStep> {
  const real = realpathSync(directory);
  if (!BOOT_SERVICES.has(directory)) {
    const status = await (config
      ? readAgentStatus(directory, config)
      : readRootProxyStatus(join(directory, 'root-proxy.yaml')).catch(() => undefined));
    if (status?.process)
      throw new CommandError(
        STATUS.failed,
        `cannot delete ${directory}, because its service is running; stop it first`,
      );
  }
  const contents = existsSync(join(real, 'registry.yaml'))
    ? 'the CA key, all users, the policy'
    : 'its keys, its configuration';
  return {
    what: `${real}, with ${contents} and any audit logs, recordings and backups in it`,
    run() {
      // Delete the configuration last, so that a rerun after an interruption still finds the directory.
      const data = readdirSync(real).filter((name) => !name.endsWith('.yaml'));
      for (const path of [...data.map((name) => join(real, name)), real, directory])
        rmSync(path, { recursive: true, force: true });
    },
  };
}
