import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { hostname } from 'node:os';

/** Returns an ID shared by all agents on this machine. It is a hash, because machine-id(5) must be kept private. */
export function machineFingerprint(read = readMachineId, name = hostname()): string {
  return createHash('sha256').update(`xylem ${read()} ${name}`).digest('base64url').slice(0, 16);
}

function readMachineId(): string {
  try {
    return readFileSync('/etc/machine-id', 'utf8').trim();
  } catch {
    return '';
  }
}
