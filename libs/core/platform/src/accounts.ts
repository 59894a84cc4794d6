/** The accounts of this machine, on systems without /proc. */
import { errorMessage } from '@xylem/base';
import { THIS_SYSTEM, requireProgramSuccess, windowsProgram } from './config.ts';
import type { OperatingSystem } from './config.ts';

/** The mandatory labels of an elevated process and of a system process. */
const ELEVATED = /\bS-1-16-(?:12288|16384)\b/;
/** The profile of a local, domain or Microsoft Entra account in HKEY_USERS. */
const LOADED_PROFILE = /\\(S-1-(?:5-21|12-1)(?:-\d+)+)\s*$/gm;
const FIRST_MACOS_USER = 501;
/** `nobody` is -2, which ps may print as an unsigned number. */
const MACOS_NOBODY = 2 ** 32 - 2;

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

/**
 * Describes another regular account that is in use on macOS or Windows, or returns undefined if there is none. If that
 * cannot be determined, returns the reason, so that the caller treats the machine as shared.
 */
export function findOtherSignedInAccount(system = THIS_SYSTEM, ownUid = process.getuid?.()): string | undefined {
  try {
    const other = system.platform === 'win32' ? findOtherProfile(system) : findOtherUid(system, ownUid);
    return other === undefined ? undefined : `another account (${other}) is in use on this machine`;
  } catch (error) {
    return `the accounts in use cannot be listed (${errorMessage(error)})`;
  }
}

/** Windows loads an account's registry hive while the account is signed in. Every user may list the loaded hives. */
function findOtherProfile(system: OperatingSystem): string | undefined {
  const output = requireProgramSuccess('reg', system.runSync(windowsProgram('reg', system), ['query', 'HKU']));
  const own = ownWindowsSid(system);
  return [...output.matchAll(LOADED_PROFILE)].map(([, sid]) => sid).find((sid) => sid !== own);
}

function findOtherUid(system: OperatingSystem, ownUid: number | undefined): string | undefined {
  const output = requireProgramSuccess('ps', system.runSync('/bin/ps', ['-A', '-o', 'uid=']));
  const uids = output.trim().split(/\s+/).map(Number);
  const other = uids.find((uid) => uid >= FIRST_MACOS_USER && uid !== MACOS_NOBODY && uid !== ownUid);
  return other === undefined ? undefined : `uid ${other}`;
}
