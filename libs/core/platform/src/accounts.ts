/** The accounts of this machine, on systems without /proc. */
import { THIS_SYSTEM, requireProgramSuccess, windowsProgram } from './config.ts';
import type { OperatingSystem } from './config.ts';

/** The mandatory labels of an elevated process and of a system process. */
const ELEVATED = /\bS-1-16-(?:12288|16384)\b/;

const ownSids = new WeakMap<OperatingSystem, string>();
const elevations = new WeakMap<OperatingSystem, boolean>();

/** Returns the security identifier (SID) of this process's Windows account. Throws if it cannot be determined. */
export function ownWindowsSid(system: OperatingSystem): string {
  const known = ownSids.get(system);
  if (known !== undefined) return known;
  const output = requireProgramSuccess('whoami', system.runSync(windowsProgram('whoami', system), ['/user']));
  const sid = /\sS-1(?:-\d+)+\s*$/.exec(output)?.[0].trim();
  if (sid === undefined) throw new Error('whoami /user printed no security identifier');
  ownSids.set(system, sid);
  return sid;
}

/** Reports whether this process may install services: as root, or on Windows from an elevated terminal. */
export function isSystemAdministrator(system = THIS_SYSTEM): boolean {
  if (system.platform !== 'win32') return process.getuid?.() === 0;
  const isElevated =
    elevations.get(system) ?? ELEVATED.test(system.runSync(windowsProgram('whoami', system), ['/groups']).stdout);
  elevations.set(system, isElevated);
  return isElevated;
}
