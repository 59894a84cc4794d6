import { createHash } from 'node:crypto';
import { hostname } from 'node:os';
import { readSystemMachineId } from '@xylem/platform';

/** Returns an ID shared by all agents on this machine. It is a hash, because machine-id(5) must be kept private. */
export function machineFingerprint(read: () => string = readSystemMachineId, name = hostname()): string {
  return createHash('sha256').update(`xylem ${read()} ${name}`).digest('base64url').slice(0, 16);
}
