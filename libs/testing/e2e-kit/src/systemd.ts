import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { childEnvironment, xylemCommand, REPOSITORY } from '@xylem/harness';
import { findDownload } from '@xylem/testkit';

const SYSTEMD = '/lib/systemd/systemd';
const UNSHARE = ['--net', '--mount', '--pid', '--uts', '--ipc', '--fork', '--kill-child'];

/** Creates a cgroup for systemd, which needs its own hierarchy. */
const PREPARE = `
set -eu
mount -t tmpfs tmpfs /mnt
mkdir /mnt/groups /mnt/changes /mnt/work /mnt/root
mount -t cgroup2 none /mnt/groups
mkdir "/mnt/groups/$GROUP"
echo $$ > "/mnt/groups/$GROUP/cgroup.procs"
exec unshare --cgroup bash -c "$BOOT"
`;

/** Removes the cgroups, which outlive their processes. */
const CLEAN_UP = 'mount -t cgroup2 none /mnt && find "/mnt/$GROUP" -type d -delete';

/** These units would modify the kernel or /dev, which the container shares with the host. */
const MASKED = ['systemd-sysctl', 'systemd-modules-load', 'systemd-tmpfiles-setup-dev', 'systemd-udevd'];

const BOOT = `
set -eu
mount -t overlay overlay -o lowerdir=$TREE,upperdir=/mnt/changes,workdir=/mnt/work /mnt/root
cd /mnt/root
mount -t proc proc proc
mount -t sysfs sysfs sys
mount -t cgroup2 none sys/fs/cgroup
mount --rbind /dev dev
mount -t tmpfs tmpfs run
# Otherwise systemd would delete the overlay's view of the host's /tmp, file by file, at every boot.
mount -t tmpfs tmpfs tmp
mkdir -p run/systemd/system out opt/xylem var/before
if [ "$TREE" != / ]; then
  # systemd 257 uses an ID-mapped mount for a state directory, which an overlay does not support.
  mount -t tmpfs -o mode=755 tmpfs var/lib
  cp -a "$TREE/var/lib/." var/lib
fi
for unit in ${MASKED.join(' ')}; do ln -s /dev/null "run/systemd/system/$unit.service"; done
cp "$OUT/script.service" run/systemd/system/
mount --bind "$OUT" out
mount --bind "$REPOSITORY" opt/xylem
touch usr/local/bin/xylem-program usr/local/bin/test-node
mount --bind "$NODE" usr/local/bin/test-node
mount --bind "$PROGRAM" usr/local/bin/xylem-program
printf '#!/bin/sh\\nexec /usr/local/bin/xylem-program %s "$@"\\n' "$ARGUMENTS" > usr/local/bin/xylem
chmod 755 usr/local/bin/xylem
ip link set lo up
pivot_root . var/before
umount --lazy /var/before
exec env -i container=test PATH="$PATH" ${SYSTEMD} --system --unit=script.service --log-target=null
`;

const SCRIPT_UNIT = `
[Unit]
DefaultDependencies=no
SuccessAction=exit
FailureAction=exit
[Service]
Type=oneshot
Environment=HOME=/root PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
ExecStart=bash -eux /out/script
StandardOutput=file:/out/log
StandardError=file:/out/log
`;

/** Returns the reason why systemd cannot be booted on this machine, or false if it can. */
export function systemdSkipReason(): string | false {
  if (!existsSync(SYSTEMD)) return 'systemd is not installed';
  try {
    execFileSync('unshare', [...UNSHARE, 'mount', '-t', 'cgroup2', 'none', '/mnt'], { stdio: 'ignore' });
    return false;
  } catch {
    return 'cannot create namespaces or cgroups';
  }
}

/** Returns a Debian 13 tree for `runUnderSystemd`. It has systemd 257, OpenSSH and PostgreSQL. */
export function findSystemd257(): Promise<string> {
  return findDownload('debian13:systemd dbus curl libatomic1 procps openssh-server openssh-client postgresql');
}

/**
 * Boots an overlay of this machine, or of `tree`, with its own systemd and network, and runs a script in it with
 * `xylem` installed system-wide. The host is not modified. Resolves with the script's output and a trace of its commands.
 */
export async function runUnderSystemd(directory: string, script: string, tree = '/'): Promise<string> {
  writeFileSync(join(directory, 'script'), script);
  writeFileSync(join(directory, 'script.service'), SCRIPT_UNIT);
  const group = `xylem-test-${process.pid}`;
  const [program, ...args] = xylemCommand();
  const ARGUMENTS = args.join(' ').replace(REPOSITORY, '/opt/xylem/');
  const env = {
    ...childEnvironment(),
    BOOT,
    TREE: tree,
    OUT: directory,
    REPOSITORY,
    PROGRAM: program,
    ARGUMENTS,
    GROUP: group,
    NODE: process.execPath,
  };
  const child = spawn('unshare', [...UNSHARE, 'bash', '-c', PREPARE], { stdio: ['ignore', 'inherit', 'inherit'], env });
  await once(child, 'close');
  execFileSync('unshare', ['--mount', 'sh', '-c', CLEAN_UP], { env });
  return readFileSync(join(directory, 'log'), 'utf8');
}
