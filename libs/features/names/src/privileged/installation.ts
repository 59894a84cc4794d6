/** Inspects this machine's name helper. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { SYSTEM_STATE } from '@xylem/client/profiles/config';
import { connectToHelper, helperDirectory } from '../protocol/control-connection.ts';
import type { HelperState } from '../protocol/messages.ts';
import { GUARD_UNIT, unitFile } from './units.ts';

export const HELPER_STATE = process.platform === 'linux' ? '/var/lib/xylem-names' : join(SYSTEM_STATE, 'names.helper');

/** Reports whether `xylem names install` or `xylem names serve` has changed this machine. */
export function hasNameHelper(): boolean {
  return [HELPER_STATE, helperDirectory(), unitFile(GUARD_UNIT)].some((path) => existsSync(path));
}

/** Resolves with the helper's state for this account. `describeHelperError` explains a rejection. */
export async function readHelperState(): Promise<HelperState> {
  const { socket, welcome } = await connectToHelper(helperDirectory());
  socket.destroy();
  return welcome.state;
}

export async function isHelperRunning(): Promise<boolean> {
  return (await readHelperState().catch(() => undefined)) !== undefined;
}
