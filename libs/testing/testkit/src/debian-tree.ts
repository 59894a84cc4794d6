import { execFile } from 'node:child_process';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { APT_SCRIPT } from './apt-script.ts';
import { cacheDirectory, installDebianPackages } from './external-programs.ts';

const INSTALL_OPTIONS = { timeout: 15 * 60_000, maxBuffer: 2 ** 26 } as const;
const run = promisify(execFile);

/** Installs Debian 13 with these packages in a directory, unless it is cached as `name`, and returns it. Needs root. */
export async function installDebian13Tree(name: string, packages: readonly string[]): Promise<string> {
  const tree = cacheDirectory(name);
  const marker = join(tree, '.complete');
  if (existsSync(marker)) return tree;
  await installDebianPackages('debootstrap');
  rmSync(tree, { recursive: true, force: true });
  // The mount namespace keeps an interrupted debootstrap from leaving /proc mounted in the tree.
  const bootstrap = ['/usr/sbin/debootstrap', '--variant=minbase', 'trixie', tree, 'http://deb.debian.org/debian'];
  await run('unshare', ['--mount', ...bootstrap], INSTALL_OPTIONS);
  // Java's packages cannot be configured without /proc.
  const enter = ['--pid', '--fork', '--mount-proc', `--root=${tree}`];
  await run('unshare', [...enter, 'sh', '-c', APT_SCRIPT, 'sh', ...packages], INSTALL_OPTIONS);
  writeFileSync(marker, '');
  return tree;
}
