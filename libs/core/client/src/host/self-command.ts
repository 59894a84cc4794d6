/** The command lines with which other programs start `xylem`. */
import { accessSync, constants as fileModes } from 'node:fs';
import { join } from 'node:path';
import { isSea } from 'node:sea';
import { searchPath } from '../terminal/config.ts';

/** The internal command that a Windows boot task runs: `xylem supervise-service <log file> <service> <flags>`. */
export const SUPERVISE_COMMAND = 'supervise-service';

/** The internal command for the second process of `xylem server`: `xylem server-registry <directory> [socket]`. */
export const SERVER_REGISTRY_COMMAND = 'server-registry';

/** The internal command that waits for an agent which `xylem join` runs in the foreground. */
export const REPORT_READINESS_COMMAND = 'report-readiness';

/** Returns the command that runs this program: the single executable, or Node and the script. */
export function selfCommand(): readonly string[] {
  const [, script = ''] = process.argv;
  return isSea() ? [process.execPath] : [process.execPath, script];
}

/**
 * Returns the command with which ssh or kubectl starts `xylem`. The copy on PATH is preferred because its path survives upgrades.
 */
export function installedCommand(): readonly string[] {
  const found = searchPath()
    .map((directory) => join(directory, process.platform === 'win32' ? 'xylem.exe' : 'xylem'))
    .find(isExecutable);
  if (found !== undefined) return [found];
  return selfCommand();
}

function isExecutable(file: string): boolean {
  try {
    accessSync(file, fileModes.X_OK);
    return true;
  } catch {
    return false;
  }
}
