import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';

const HOME_PREFIX = process.platform === 'win32' ? /^~(?:[/\\]|$)/ : /^~(?:\/|$)/;

/**
 * Expands a leading `~`, which shells do not expand in configuration files, in quotes or in `--flag=~/path`. If the
 * literal path exists, it is returned unchanged, because earlier releases created a directory named `~` that may hold
 * the CA.
 */
export function expandHome(path: string): string {
  return HOME_PREFIX.test(path) && !existsSync(path) ? join(homedir(), path.slice(1)) : path;
}
