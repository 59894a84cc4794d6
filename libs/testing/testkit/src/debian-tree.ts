import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { APT_SCRIPT } from './apt-script.ts';
import { installDebianPackages, installOnce } from './external-programs.ts';

const INSTALL_OPTIONS = { timeout: 15 * 60_000, maxBuffer: 2 ** 26 } as const;
/** Uses this machine's settings for apt, with separate state. No stable release of Debian has Node.js 24. */
const UNPACK_ARM_NODE = `
apt="$1/apt"
mkdir -p "$apt/lists/partial" "$apt/archives/partial" "$apt/none"
: > "$apt/status"
echo 'deb [arch=armhf] http://deb.debian.org/debian sid main' > "$apt/sources.list"
for command in update 'install --yes --download-only --no-install-recommends nodejs'; do
  apt-get -q -o APT::Architecture=armhf -o "Dir::State=$apt" -o "Dir::State::status=$apt/status" -o "Dir::Cache=$apt" \\
    -o "Dir::Etc::SourceList=$apt/sources.list" -o "Dir::Etc::SourceParts=$apt/none" $command
done
for package in "$apt"/archives/*.deb; do dpkg-deb --extract "$package" "$1"; done
ln -sfn usr/lib "$1/lib"
rm -r "$apt"`;
const run = promisify(execFile);

/** Unpacks Debian's Node.js for 32-bit ARM, and returns the command that runs it under qemu-user. Needs root. */
export async function installArmNode(): Promise<readonly string[]> {
  await installDebianPackages('qemu-user-static');
  const tree = await installOnce('node-armhf', (path) =>
    run('sh', ['-ec', UNPACK_ARM_NODE, 'sh', path], INSTALL_OPTIONS),
  );
  return ['qemu-arm-static', '-L', tree, join(tree, 'usr/bin/node')];
}

/** Installs Debian 13 with these packages in a directory, unless it is cached as `name`, and returns it. Needs root. */
export async function installDebian13Tree(name: string, packages: readonly string[]): Promise<string> {
  return installOnce(name, async (tree) => {
    await installDebianPackages('debootstrap');
    // The mount namespace keeps an interrupted debootstrap from leaving /proc mounted in the tree.
    const bootstrap = ['/usr/sbin/debootstrap', '--variant=minbase', 'trixie', tree, 'http://deb.debian.org/debian'];
    await run('unshare', ['--mount', ...bootstrap], INSTALL_OPTIONS);
    // Java's packages cannot be configured without /proc.
    const enter = ['--pid', '--fork', '--mount-proc', `--root=${tree}`];
    await run('unshare', [...enter, 'sh', '-c', APT_SCRIPT, 'sh', ...packages], INSTALL_OPTIONS);
  });
}
