import { execFile } from 'node:child_process';
import { chmodSync, existsSync, statSync, writeFileSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { isSea } from 'node:sea';
import { promisify } from 'node:util';
import { SYSTEM_STATE } from '../client/config.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { systemdCommand } from '../terminal/quoting.ts';

/** A systemd service that runs `xylem`. */
export interface Unit {
  /** Arguments for `xylem`. */
  readonly args: readonly string[];
  readonly description: string;
  /** State directory under /var/lib/xylem. Its base name determines the unit name. */
  readonly directory: string;
  /** Whether the service listens on a port below 1024. */
  readonly needsLowPort?: boolean;
}

const UNITS = '/etc/systemd/system';
const OTHERS_MAY_ENTER = 0o001;
const OTHERS_MAY_READ = 0o004;
const FIRST_FREE_PORT = 1_024;
/** Long enough for systemctl to wait for a service to drain and start. */
const SYSTEMCTL_TIMEOUT_MS = 60_000;
const run = promisify(execFile);

/** Returns the reason why a systemd service cannot be installed, or undefined if it can. */
export function findSystemdObstacle(directory: string): string | undefined {
  if (!existsSync('/run/systemd/system')) return 'this machine does not run systemd';
  if (process.getuid?.() !== 0) return 'installing a service requires root (use sudo)';
  if (dirname(directory) !== SYSTEM_STATE) return `a service's directory must be in ${SYSTEM_STATE}`;
  // The directory's name is also the name of the unit and, after "xylem-", of its user, which has at most 31 characters.
  if (!/^[\w-]{1,25}$/.test(basename(directory)))
    return `${JSON.stringify(basename(directory))} cannot name a systemd service; use up to 25 of A-Z a-z 0-9 _ - in --dir`;
  const hidden = selfCommand().find((path) => !isOpenToAll(path));
  return hidden === undefined ? undefined : `other users cannot read ${hidden}; install xylem to /usr/local/bin`;
}

export function unitName(directory: string): string {
  return `xylem-${basename(directory)}.service`;
}

/** Reports whether a unit is installed for this state directory. */
export function hasUnit(directory: string): boolean {
  return dirname(directory) === SYSTEM_STATE && existsSync(unitPath(directory));
}

function unitPath(directory: string): string {
  return `${UNITS}/${unitName(directory)}`;
}

/** Returns the command that shows the unit's log. */
export function logCommand(directory: string): string {
  return `journalctl -u ${unitName(directory)}`;
}

/**
 * Writes, enables and starts the unit. Rejects with a CommandError.
 *
 * @param isChanged Whether to restart the service if it is already running.
 */
export async function startUnit(unit: Unit, isChanged = true): Promise<void> {
  const name = unitName(unit.directory);
  try {
    // The service's user must be able to traverse the parent of its state directory.
    chmodSync(SYSTEM_STATE, 0o755);
    writeFileSync(unitPath(unit.directory), renderUnitFile(unit, selfCommand()), { mode: 0o644 });
    await run('systemctl', ['daemon-reload'], { timeout: SYSTEMCTL_TIMEOUT_MS });
    await run('systemctl', ['enable', '--quiet', name], { timeout: SYSTEMCTL_TIMEOUT_MS });
    await run('systemctl', [isChanged ? 'restart' : 'start', name], { timeout: SYSTEMCTL_TIMEOUT_MS });
  } catch (error) {
    const reason = error instanceof Error ? (error.message.split('\n').at(-1) ?? '') : String(error);
    throw new CommandError(STATUS.failed, `${name} cannot be started: ${reason}; see: ${logCommand(unit.directory)}`, {
      cause: error,
    });
  }
}

export function isLowPort(port: number): boolean {
  return port < FIRST_FREE_PORT;
}

/** Renders the unit file. The service runs as a dynamic user, to which systemd assigns the state directory. */
export function renderUnitFile(
  { args, description, directory, needsLowPort = false }: Unit,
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
User=xylem-${basename(directory)}
StateDirectory=xylem/${basename(directory)}
StateDirectoryMode=0700
WorkingDirectory=${directory}
UMask=0077
Environment=NODE_ENV=production HOME=${directory}
Restart=always
RestartSec=2
# Exit status 2 means invalid configuration, which a restart does not fix.
RestartPreventExitStatus=2
TimeoutStopSec=45
LimitNOFILE=65536
LimitCORE=0

# The service needs only the network and its own directory.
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

/** Returns the command that runs this program: the single executable, or Node and the script. */
export function selfCommand(): readonly string[] {
  const [, script = ''] = process.argv;
  return isSea() ? [process.execPath] : [process.execPath, script];
}

function isOpenToAll(path: string): boolean {
  if (!existsSync(path) || (statSync(path).mode & OTHERS_MAY_READ) === 0) return false;
  for (let directory = dirname(path); ; directory = dirname(directory)) {
    if ((statSync(directory).mode & OTHERS_MAY_ENTER) === 0 || directory === '/home') return false;
    if (directory === dirname(directory)) return true;
  }
}
