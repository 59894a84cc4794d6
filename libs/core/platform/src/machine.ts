/** The identity and name resolution of this machine. */
import { existsSync, readFileSync } from 'node:fs';
import { THIS_SYSTEM, windowsProgram } from './config.ts';

const UUID = /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/i;

/** Returns the operating system's unique ID for this machine, or an empty string if it has none. */
export function readSystemMachineId(system = THIS_SYSTEM): string {
  if (system.platform === 'win32') {
    const query = ['query', 'HKLM\\SOFTWARE\\Microsoft\\Cryptography', '/v', 'MachineGuid'];
    return UUID.exec(system.runSync(windowsProgram('reg', system), query).stdout)?.[0] ?? '';
  }
  if (system.platform === 'darwin') {
    const { stdout } = system.runSync('/usr/sbin/ioreg', ['-rd1', '-c', 'IOPlatformExpertDevice']);
    return /"IOPlatformUUID" = "([^"]+)"/.exec(stdout)?.[1] ?? '';
  }
  try {
    return readFileSync('/etc/machine-id', 'utf8').trim();
  } catch {
    return '';
  }
}

/**
 * Reports whether /etc/hosts and /etc/resolv.conf describe how names are resolved. On macOS and Windows, search domains
 * and per-domain name servers, such as those of a VPN, are available only through getaddrinfo.
 */
export function hasResolverFiles(system = THIS_SYSTEM): boolean {
  return system.platform !== 'win32' && system.platform !== 'darwin';
}

/** Whether this process runs in a container of Docker or Podman, according to their marker files. */
export function runsInContainer(): boolean {
  return existsSync('/.dockerenv') || existsSync('/run/.containerenv');
}
