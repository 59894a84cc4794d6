import { execFile } from 'node:child_process';
import { chmodSync, existsSync, statSync, writeFileSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { isSea } from 'node:sea';
import { promisify } from 'node:util';
import { SYSTEM_STATE } from '../client/config.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { systemdCommand } from '../terminal/quoting.ts';

/** A service of this machine that systemd starts. */
export interface Unit {
  /** What `xylem` is called with. */
  readonly args: readonly string[];
  readonly description: string;
  /** Below /var/lib/xylem; its last part names the unit. */
  readonly folder: string;
  /** It listens on a port below 1024. */
  readonly needsLowPort?: boolean;
}

const UNITS = '/etc/systemd/system';
const OTHERS_MAY_ENTER = 0o001;
const OTHERS_MAY_READ = 0o004;
const FIRST_FREE_PORT = 1_024;
/** Starting waits until the service runs; stopping, until it has drained. */
const SYSTEMCTL_TIMEOUT_MS = 60_000;
const run = promisify(execFile);

/** Why systemd cannot run this program here, for a person; undefined when it can. */
export function whyNoUnit(folder: string): string | undefined {
  if (!existsSync('/run/systemd/system')) return 'this machine does not run systemd';
  if (process.getuid?.() !== 0) return 'only root may install a service (sudo)';
  if (dirname(folder) !== SYSTEM_STATE) return `services keep their folder in ${SYSTEM_STATE}`;
  // The directory's name is also the name of the unit and, after "xylem-", of its user, which has at most 31 characters.
  if (!/^[\w-]{1,25}$/.test(basename(folder)))
    return `${JSON.stringify(basename(folder))} cannot name a systemd service; use up to 25 of A-Z a-z 0-9 _ - in --dir`;
  const hidden = program().find((path) => !isOpenToAll(path));
  return hidden === undefined ? undefined : `other users cannot read ${hidden}; install xylem to /usr/local/bin`;
}

export function unitName(folder: string): string {
  return `xylem-${basename(folder)}.service`;
}

/** Whether an earlier `startUnit` installed it. */
export function hasUnit(folder: string): boolean {
  return dirname(folder) === SYSTEM_STATE && existsSync(fileOf(folder));
}

function fileOf(folder: string): string {
  return `${UNITS}/${unitName(folder)}`;
}

/** For messages about a unit that does not do its work. */
export function logCommand(folder: string): string {
  return `journalctl -u ${unitName(folder)}`;
}

/**
 * Writes the unit and starts it. Rejects with a CommandError.
 * @param isChanged A service that runs starts again.
 */
export async function startUnit(unit: Unit, isChanged = true): Promise<void> {
  const name = unitName(unit.folder);
  try {
    // Its user passes through on the way to its own folder.
    chmodSync(SYSTEM_STATE, 0o755);
    writeFileSync(fileOf(unit.folder), unitText(unit, program()), { mode: 0o644 });
    await run('systemctl', ['daemon-reload'], { timeout: SYSTEMCTL_TIMEOUT_MS });
    await run('systemctl', ['enable', '--quiet', name], { timeout: SYSTEMCTL_TIMEOUT_MS });
    await run('systemctl', [isChanged ? 'restart' : 'start', name], { timeout: SYSTEMCTL_TIMEOUT_MS });
  } catch (error) {
    const reason = error instanceof Error ? (error.message.split('\n').at(-1) ?? '') : String(error);
    throw new CommandError(STATUS.failed, `${name} cannot be started: ${reason}; see: ${logCommand(unit.folder)}`, {
      cause: error,
    });
  }
}

export function isLowPort(port: number): boolean {
  return port < FIRST_FREE_PORT;
}

/** The unit's user exists only while it runs, and systemd hands the folder over to it. */
export function unitText(
  { args, description, folder, needsLowPort = false }: Unit,
  command: readonly string[],
): string {
  const capabilities = needsLowPort ? 'CAP_NET_BIND_SERVICE' : '';
  return `[Unit]
Description=${description}
Wants=network-online.target
After=network-online.target

[Service]
Type=exec
ExecStart=${systemdCommand([...command, ...args])}
DynamicUser=yes
User=xylem-${basename(folder)}
StateDirectory=xylem/${basename(folder)}
StateDirectoryMode=0700
WorkingDirectory=${folder}
UMask=0077
Environment=NODE_ENV=production HOME=${folder}
Restart=always
RestartSec=2
# 2 is a mistake in the configuration, or in a file that it names: starting again does not mend it.
RestartPreventExitStatus=2
TimeoutStopSec=45
LimitNOFILE=65536
LimitCORE=0

# It needs the network and its own folder, and nothing else.
CapabilityBoundingSet=${capabilities}
AmbientCapabilities=${capabilities}
ProtectHome=yes
PrivateDevices=yes
PrivateUsers=${needsLowPort ? 'no' : 'yes'}
ProtectClock=yes
ProtectControlGroups=yes
ProtectHostname=yes
ProtectKernelLogs=yes
ProtectKernelModules=yes
ProtectKernelTunables=yes
ProtectProc=invisible
RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK
RestrictNamespaces=yes
RestrictRealtime=yes
LockPersonality=yes
SystemCallArchitectures=native
SystemCallFilter=@system-service
SystemCallFilter=~@privileged
SystemCallErrorNumber=EPERM

[Install]
WantedBy=multi-user.target
`;
}

/** This program itself: one executable file, or Node and a script. */
export function program(): readonly string[] {
  const [, script = ''] = process.argv;
  return isSea() ? [process.execPath] : [process.execPath, script];
}

function isOpenToAll(path: string): boolean {
  if (!existsSync(path) || (statSync(path).mode & OTHERS_MAY_READ) === 0) return false;
  for (let folder = dirname(path); ; folder = dirname(folder)) {
    if ((statSync(folder).mode & OTHERS_MAY_ENTER) === 0 || folder === '/home') return false;
    if (folder === dirname(folder)) return true;
  }
}
