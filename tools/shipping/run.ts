import { spawnSync } from 'node:child_process';

const LIMIT_MS = 5 * 60_000;

/** Runs a program to completion. Throws with its output if it fails, or with its Debian package if it is missing. */
export function run([command = '', ...args]: readonly string[], debianPackage = command, cwd?: string): string {
  const { status, stdout, stderr, error } = spawnSync(command, args, { encoding: 'utf8', timeout: LIMIT_MS, cwd });
  if (status === 0) return stdout;
  if (error !== undefined && 'code' in error && error.code === 'ENOENT')
    throw new Error(`${command} is missing; on Debian: apt-get install ${debianPackage}`);
  throw new Error(`${command} ${args.join(' ')} failed: ${error?.message ?? stderr.trim()}`);
}
