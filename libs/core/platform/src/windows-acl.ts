/**
 * Keeps files private on Windows, which ignores file modes. Node.js has no API for access control lists (ACLs), so this
 * module runs icacls. ACLs are read in the Security Descriptor Definition Language (SDDL), which is never localized.
 */
import { constants, existsSync, mkdtempDisposableSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, win32 } from 'node:path';
import { ownWindowsSid } from './accounts.ts';
import { THIS_SYSTEM, requireProgramSuccess, windowsProgram } from './config.ts';
import type { OperatingSystem } from './config.ts';
import { systemStateDirectory } from './directories.ts';

/** The account that runs the boot task. */
export const LOCAL_SERVICE_SID = 'S-1-5-19';
export const SYSTEM_SID = 'S-1-5-18';
const ADMINISTRATORS_SID = 'S-1-5-32-544';
const SDDL_ALIASES: Readonly<Record<string, string>> = {
  SY: SYSTEM_SID,
  BA: ADMINISTRATORS_SID,
  LS: LOCAL_SERVICE_SID,
  NS: 'S-1-5-20',
};
const GROUP_NAMES: Readonly<Record<string, string>> = {
  WD: 'Everyone',
  BU: 'Users',
  AU: 'Authenticated Users',
  IU: 'Interactive',
};
/**
 * Trustees whose entries do not give other users access: the built-in Administrator, the file's creator and owner, and
 * app containers. An app container's entry applies only to a user who already has access.
 */
const HARMLESS = /^(?:LA|CO|OW|AC|S-1-15-[\d-]+)$/;
/** An entry that allows access. Its fields are the type, flags, rights, two object types and the trustee. */
const ALLOW_ENTRY = /\((?:A|OA|XA|ZA);(?:[^;]*;){4}([^;)]+)/g;
/** libuv's UV_FS_O_EXLOCK, which opens a file without sharing it. Node.js passes it on but does not export it. */
const EXCLUSIVE = 0x1000_0000;

/** Flags that create a file with exclusive access, so that its ACL can be set before another process can open it. */
export const WINDOWS_CREATE_UNSHARED = constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL | EXCLUSIVE;

const warned = new WeakSet<OperatingSystem>();

/**
 * Returns the other accounts and groups that can access a file or directory. Administrators and SYSTEM do not count,
 * just as root does not on Unix. Throws if icacls fails.
 */
export function listOtherTrustees(path: string, system = THIS_SYSTEM): readonly string[] {
  const acl = readAcl(path, system);
  if (acl === undefined) {
    warnUnprotected(path, system);
    return [];
  }
  if (acl.includes('NO_ACCESS_CONTROL')) return ['Everyone'];
  const allowed = allowedSids(path, system);
  const others = [...acl.matchAll(ALLOW_ENTRY)]
    .map(([, trustee = '']) => SDDL_ALIASES[trustee] ?? trustee)
    .filter((trustee) => !allowed.includes(trustee) && !HARMLESS.test(trustee));
  return [...new Set(others.map((trustee) => GROUP_NAMES[trustee] ?? trustee))];
}

/**
 * Restricts access to a file or directory to its user, administrators and SYSTEM, unless it is already private. New
 * files in a directory inherit the restriction. Throws if the ACL cannot be set.
 */
export function restrictAcl(path: string, kind: 'file' | 'directory', system = THIS_SYSTEM): void {
  if (listOtherTrustees(path, system).length === 0) return;
  const rights = kind === 'directory' ? '(OI)(CI)F' : 'F';
  const owners = isServiceState(path, system) ? [LOCAL_SERVICE_SID] : [ownWindowsSid(system)];
  const grants = [...new Set([...owners, SYSTEM_SID, ADMINISTRATORS_SID])].map((sid) => `*${sid}:${rights}`);
  // The first command removes the explicit entries, and the second removes the inherited ones.
  icacls([path, '/reset'], system);
  icacls([path, '/inheritance:r', '/grant:r', ...grants], system);
  const left = listOtherTrustees(path, system);
  if (left.length > 0) throw new Error(`${left.join(', ')} can still access it; use a directory on an NTFS volume`);
}

/** Returns the command with which a user makes a file private. It works in PowerShell and in cmd.exe. */
export function formatRestrictAclCommand(path: string, system = THIS_SYSTEM): string {
  return `icacls "${path}" /reset, then icacls "${path}" /inheritance:r /grant:r "*${ownWindowsSid(system)}:F"`;
}

function allowedSids(path: string, system: OperatingSystem): readonly string[] {
  const service = isServiceState(path, system) ? [LOCAL_SERVICE_SID] : [];
  return [ownWindowsSid(system), SYSTEM_SID, ADMINISTRATORS_SID, ...service];
}

/**
 * Whether the path is in the system's state directory. An administrator writes the files there, but the boot task's
 * account must be able to use them.
 */
function isServiceState(path: string, system: OperatingSystem): boolean {
  return win32
    .resolve(path)
    .toLowerCase()
    .startsWith(`${systemStateDirectory(system).toLowerCase()}\\`);
}

/** Returns the ACL in SDDL, or undefined if icacls succeeds without saving one, as it does under Wine. */
function readAcl(path: string, system: OperatingSystem): string | undefined {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'xylem-acl-'));
  const saved = join(directory.path, 'acl');
  icacls([path, '/save', saved], system);
  if (!existsSync(saved)) return undefined;
  // The file has the name on its first line and the ACL on the second. No file name contains a colon.
  const acl = /^D:.*/m.exec(readFileSync(saved, 'utf16le'))?.[0];
  return acl ?? 'D:NO_ACCESS_CONTROL';
}

function icacls(args: readonly string[], system: OperatingSystem): void {
  requireProgramSuccess('icacls', system.runSync(windowsProgram('icacls', system), [...args, '/q']));
}

function warnUnprotected(path: string, system: OperatingSystem): void {
  if (warned.has(system)) return;
  warned.add(system);
  const cause = `icacls reports no access control list for ${path}`;
  process.stderr.write(`xylem: warning: cannot check that keys are private: ${cause}\n`);
}
