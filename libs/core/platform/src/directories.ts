/** The default locations of configuration and state. */
import { existsSync } from 'node:fs';
import { THIS_SYSTEM, joinSystemPath } from './config.ts';
import type { OperatingSystem } from './config.ts';

const LINUX_STATE = '/var/lib/xylem';

/** Returns the default directory of the user's login and client.yaml. */
export function userConfigDirectory(system = THIS_SYSTEM, exists: (path: string) => boolean = existsSync): string {
  const unix = joinSystemPath(system, system.home(), '.config', 'xylem');
  // The npm package of earlier releases read its settings from the Unix location on Windows too.
  const isInUse = (): boolean => ['client.yaml', 'profiles'].some((name) => exists(joinSystemPath(system, unix, name)));
  return system.platform !== 'win32' || isInUse() ? unix : localAppData(system);
}

/** Returns the default parent directory of the services that an unprivileged user runs. */
export function userStateDirectory(system = THIS_SYSTEM): string {
  return system.platform === 'win32'
    ? joinSystemPath(system, localAppData(system), 'state')
    : joinSystemPath(system, system.home(), '.local', 'state', 'xylem');
}

/** Returns the parent directory of the services that start at boot. */
export function systemStateDirectory(system = THIS_SYSTEM, exists: (path: string) => boolean = existsSync): string {
  // ProgramData is not used, because any user can create a directory there first and plant a configuration in it.
  if (system.platform === 'win32') return joinSystemPath(system, programFilesDirectory(system), 'Xylem', 'state');
  // The npm package of earlier releases used the Linux location on macOS too.
  return system.platform === 'darwin' && !exists(LINUX_STATE) ? '/Library/Application Support/xylem' : LINUX_STATE;
}

/** Returns the Windows directory for programs, which all users can read and only administrators can change. */
export function programFilesDirectory(system = THIS_SYSTEM): string {
  return system.variable('ProgramFiles') ?? 'C:\\Program Files';
}

/** Keys go in the local profile, because Windows copies the roaming profile to a server and to other machines. */
function localAppData(system: OperatingSystem): string {
  return joinSystemPath(
    system,
    system.variable('LOCALAPPDATA') ?? joinSystemPath(system, system.home(), 'AppData', 'Local'),
    'xylem',
  );
}
