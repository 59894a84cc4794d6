import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';

const HOME_PREFIX = process.platform === 'win32' ? /^~(?:[/\\]|$)/ : /^~(?:\/|$)/;

/**
 * Expands a leading `~`, which shells leave alone in configuration files, in quotes and in `--flag=~/path`. A path that
 * exists as written is kept: earlier releases created a directory named `~`, and it may hold the CA.
 */
export function expandHome(path: string): string {
  return HOME_PREFIX.test(path) && !existsSync(path) ? join(homedir(), path.slice(1)) : path;
}
