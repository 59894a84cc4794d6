/** Services that start at boot on macOS and Windows. This is a separate entry point, which running agents never load. */
import type { BootServiceManager } from './boot-service.ts';
import { WindowsBootTasks } from './boot-task.ts';
import { THIS_SYSTEM } from './config.ts';
import { LaunchdDaemons } from './launchd.ts';

export type { BootServiceManager } from './boot-service.ts';
export { flushDnsCache, routeDnsSuffixes, setLoopbackAlias } from './split-dns.ts';
export { superviseProgram } from './supervisor.ts';

/** Returns the service manager of macOS or Windows, or undefined on other systems, which use systemd. */
export function findBootServiceManager(system = THIS_SYSTEM): BootServiceManager | undefined {
  if (system.platform === 'win32') return new WindowsBootTasks(system);
  return system.platform === 'darwin' ? new LaunchdDaemons(system) : undefined;
}
