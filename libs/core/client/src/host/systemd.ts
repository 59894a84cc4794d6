import { execFile } from 'node:child_process';
import { chmodSync, existsSync, readFileSync, readdirSync, rmSync, rmdirSync, statSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { errorMessage } from '@xylem/base';
import { makeDirectory, readForeignFile, writeFileDurably } from '@xylem/platform';
import { SYSTEM_STATE } from '../profiles/config.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { systemdCommand } from '../terminal/quoting.ts';
import { handoverSocketName, renderHandoverSettings, renderHandoverSocket } from './handover-unit.ts';
import { lastGoodPath, readLastGood, restoreFiles, saveLastGood } from './last-good.ts';
import { selfCommand } from './self-command.ts';
import { REGISTRY_SOCKET_FLAG, endIdMapping, renderServerProcesses } from './server-unit.ts';
import { renderAllocatorSetting } from './allocator.ts';
import { renderWritableMounts } from './writable-mounts.ts';

export interface Unit {
  /** Arguments for `xylem`. */
  readonly args: readonly string[];
  readonly description: string;
  /** State directory under /var/lib/xylem. Its base name determines the unit name. */
  readonly directory: string;
  /** Whether the service is an agent, which runs downloaded builds and hands its connections over when it restarts. */
  readonly isAgent?: boolean;
  /** Whether the service is a server whose registry and root proxy have separate accounts. */
  readonly hasTwoAccounts?: boolean;
  /** Whether the service listens on a port below 1024. */
  readonly needsLowPort?: boolean;
  /**
   * The configuration files that the service reads at startup, used to decide whether it needs a restart. If omitted, a
   * running service is always restarted.
   */
  readonly configFiles?: readonly string[];
  /** The drop-in that gives access to Unix sockets. An empty string removes it, and undefined leaves it unchanged. */
  readonly socketDropIn?: string | undefined;
  /**
   * If set, `startUnit` waits until the service is ready. If that fails, it restores the last working configuration.
   */
  readonly rollback?: Rollback;
}

export interface Rollback {
  /** The YAML files that configure the service. */
  readonly files: readonly string[];
  /**
   * Probes the service once, at its currently configured address. Resolves with the problem, or undefined if it is
   * ready.
   */
  readonly probe: () => Promise<string | undefined>;
  /** Returns the top-level keys that a rollback must not revert, such as `store` after the data has moved. */
  readonly listKeptKeys: () => readonly string[];
}

export const UNITS = '/etc/systemd/system';
const OTHERS_MAY_ENTER = 0o001;
const OTHERS_MAY_READ = 0o004;
const FIRST_FREE_PORT = 1_024;
/** Long enough for systemctl to wait for a service to drain and start. */
const SYSTEMCTL_TIMEOUT_MS = 60_000;
const START_DEADLINE_MS = 30_000;
const POLL_MS = 200;
const run = promisify(execFile);

/** Returns the reason why a systemd service cannot be installed, or undefined if it can. */
export function findSystemdObstacle(directory: string): string | undefined {
  if (!existsSync('/run/systemd/system')) return 'this machine does not run systemd';
  if (process.getuid?.() !== 0) return 'installing a service requires root (use sudo)';
  if (dirname(directory) !== SYSTEM_STATE) return `a service's directory must be in ${SYSTEM_STATE}`;
  // The directory name is used in the unit name and in the user name `xylem-<name>`, which is limited to 31 characters.
  if (!/^[\w-]{1,25}$/.test(basename(directory)))
    return `${JSON.stringify(basename(directory))} cannot name a systemd service; use a --dir name of at most 25 letters, digits, underscores or hyphens`;
  const hidden = selfCommand().find((path) => !isOpenToAll(path));
  return hidden === undefined ? undefined : `other users cannot read ${hidden}; install xylem to /usr/local/bin`;
}

export function unitName(directory: string): string {
  return `xylem-${basename(directory)}.service`;
}

export function hasUnit(directory: string): boolean {
  return dirname(directory) === SYSTEM_STATE && existsSync(unitPath(directory));
}

/** Reports whether the installed unit runs an agent. It does not read the directory, which the service can write. */
export function isAgentUnit(directory: string): boolean {
  return /^ExecStart=.* "?leaf-agent"? "?--config\b/m.test(readFileSync(unitPath(directory), 'utf8'));
}

export function hasUnitWithTwoAccounts(directory: string): boolean {
  return hasUnit(directory) && readFileSync(unitPath(directory), 'utf8').includes(REGISTRY_SOCKET_FLAG);
}

function unitPath(directory: string): string {
  return `${UNITS}/${unitName(directory)}`;
}

function handoverSocketPath(directory: string): string {
  return `${UNITS}/${handoverSocketName(directory)}`;
}

export function logCommand(directory: string): string {
  return `journalctl -u ${unitName(directory)}`;
}

/**
 * Writes, enables and starts the unit. A running service is restarted if its unit, configuration or executable has
 * changed. Rejects with a CommandError.
 */
export async function startUnit(unit: Unit): Promise<void> {
  const { directory, rollback } = unit;
  if (rollback === undefined) return applyUnit(unit);
  // Ignore SIGHUP, because the restart may end the SSH session that runs this command.
  process.on('SIGHUP', () => undefined);
  await rememberRunningConfiguration(directory, rollback);
  try {
    await applyUnit(unit);
    await awaitWorking(directory, rollback);
  } catch (cause) {
    const outcome = await rollBack(directory, rollback).catch((error: unknown) => [
      `the previous configuration cannot be restored: ${errorMessage(error)}`,
    ]);
    const status = cause instanceof CommandError ? cause.status : STATUS.failed;
    throw new CommandError(status, [errorMessage(cause), ...outcome].join('\n'), { cause });
  }
  remember(directory, rollback);
}

/**
 * Saves a running service's configuration for rollback, even if `startUnit` did not start the service. Does nothing if
 * the service is not ready or its files have changed since it started. Call it before editing the files.
 */
export async function rememberRunningConfiguration(directory: string, rollback: Rollback): Promise<void> {
  if (findSystemdObstacle(directory) !== undefined || !hasUnit(directory) || !rollback.files.every(existsSync)) return;
  const files = [...rollback.files, unitPath(directory), lastGoodPath(directory)].filter(existsSync);
  if (!(await startedAfter(unitName(directory), files))) return;
  if ((await rollback.probe().catch(errorMessage)) === undefined) remember(directory, rollback);
}

function remember(directory: string, { files }: Rollback): void {
  saveLastGood(directory, files, readFileSync(unitPath(directory), 'utf8'));
}

async function awaitWorking(directory: string, { probe }: Rollback): Promise<void> {
  for (const deadline = performance.now() + START_DEADLINE_MS; ; await sleep(POLL_MS)) {
    const hasFailed = (await readUnitProperty(directory, 'ActiveState')) === 'failed';
    const lacking = hasFailed ? 'it has exited' : await probe();
    if (lacking === undefined) return;
    if (!hasFailed && performance.now() < deadline) continue;
    const problem = `${unitName(directory)} was started but is not ready (${lacking})`;
    throw new CommandError(STATUS.unavailable, `${problem}; see: ${logCommand(directory)}`);
  }
}

/**
 * Restores and starts the last working configuration, if it differs from the current one. Returns lines for the
 * operator.
 */
async function rollBack(directory: string, rollback: Rollback): Promise<readonly string[]> {
  const [name, saved] = [unitName(directory), readLastGood(directory)];
  if (saved === undefined) return [];
  const texts = { ...saved.files, [unitPath(directory)]: saved.unit };
  if (Object.entries(texts).every(([path, text]) => (readForeignFile(path) ?? '') === text)) return [];
  // Stop the service first, because a running server could still migrate its store.
  await systemctl('stop', name);
  const rejected = restoreFiles(saved, rollback.listKeptKeys());
  writeUnitFile(unitPath(directory), saved.unit);
  await systemctl('daemon-reload');
  await resetStartLimit(directory);
  const outcome = await systemctl('restart', name)
    .then(() => awaitWorking(directory, rollback))
    .then(
      () => 'is running again',
      (error: unknown) => `was restored, but also fails: ${errorMessage(error)}`,
    );
  return [`the previous configuration ${outcome}`, ...rejected.map((file) => `your changes are kept in ${file}`)];
}

/** Resets systemd's start rate limit, which would otherwise block even a manual start after several failures. */
async function resetStartLimit(directory: string): Promise<void> {
  // Ignore a failure: the command fails if systemd has unloaded the unit, which also resets the count.
  await systemctl('reset-failed', unitName(directory)).catch(() => undefined);
}

export async function readUnitProperty(directory: string, property: string): Promise<string> {
  return (await systemctl('show', '--value', `--property=${property}`, unitName(directory))).trim();
}

async function applyUnit(unit: Unit): Promise<void> {
  const { directory, configFiles } = unit;
  const name = unitName(directory);
  const isChanged = await installUnit(unit);
  try {
    await systemctl('enable', '--quiet', name);
    const mayBeCurrent = !isChanged && configFiles !== undefined;
    const isCurrent = mayBeCurrent && (await startedAfter(name, [unitPath(directory), ...selfCommand()]));
    await resetStartLimit(directory);
    await systemctl(isCurrent ? 'start' : 'restart', name);
  } catch (error) {
    throw unitError(directory, 'started', error);
  }
}

/** Writes the unit without starting it, and resolves with whether its file changed. Rejects with a CommandError. */
export async function installUnit(unit: Unit): Promise<boolean> {
  const { directory, configFiles, socketDropIn } = unit;
  const path = unitPath(directory);
  try {
    // The service's user must be able to traverse the parent of its state directory.
    chmodSync(SYSTEM_STATE, 0o755);
    // Record the configuration file versions in the unit file, so that the unit file changes whenever a configuration
    // file does, even if the new file has an older modification time.
    const versions = configFiles ? `\n# Configuration files: ${configFiles.map(fileVersion).join(' ')}\n` : '';
    const text = `${renderUnitFile(unit, selfCommand())}${versions}`;
    const isChanged = !existsSync(path) || readFileSync(path, 'utf8') !== text;
    if (isChanged) writeUnitFile(path, text);
    if (unit.isAgent === true) writeUnitFile(handoverSocketPath(directory), renderHandoverSocket(directory));
    if (socketDropIn !== undefined) writeDropIn(socketDropInPath(directory), socketDropIn);
    if (unit.hasTwoAccounts === true) endIdMapping(directory);
    await systemctl('daemon-reload');
    return isChanged;
  } catch (error) {
    throw unitError(directory, 'installed', error);
  }
}

/** Returns the state directories of the units that `installUnit` has written. The directories may no longer exist. */
export function findUnitDirectories(): readonly string[] {
  return (existsSync(UNITS) ? readdirSync(UNITS, { withFileTypes: true }) : []).flatMap((entry) => {
    const [, name] = /^xylem-([\w-]+)\.service$/.exec(entry.name) ?? [];
    if (name === undefined || !entry.isFile()) return [];
    const directory = `${SYSTEM_STATE}/${name}`;
    return readFileSync(unitPath(directory), 'utf8').includes(`\nStateDirectory=xylem/${name}\n`) ? [directory] : [];
  });
}

/**
 * Removes the unit and stops its service. Preserves drop-ins written by an administrator. Rejects with a CommandError.
 */
export async function removeUnit(directory: string): Promise<void> {
  const name = unitName(directory);
  try {
    await systemctl('disable', '--quiet', name);
    rmSync(unitPath(directory));
    rmSync(lastGoodPath(directory), { force: true });
    rmSync(handoverSocketPath(directory), { force: true });
    rmSync(socketDropInPath(directory), { force: true });
    const dropIns = dirname(socketDropInPath(directory));
    if (existsSync(dropIns) && readdirSync(dropIns).length === 0) rmdirSync(dropIns);
    // Stopping an agent may end the SSH session that runs this command, so the files are removed first.
    await systemctl('stop', name);
    await systemctl('daemon-reload');
  } catch (error) {
    throw unitError(directory, 'removed', error);
  }
}

/** Returns the drop-in that gives the unit access to Unix sockets, or an empty string if there is none. */
export function readSocketDropIn(directory: string): string {
  const path = socketDropInPath(directory);
  return existsSync(path) ? readFileSync(path, 'utf8') : '';
}

/**
 * Replaces the drop-in for Unix socket access. The change takes effect at the service's next start. Rejects with a
 * CommandError.
 */
export async function replaceSocketDropIn(directory: string, text: string): Promise<void> {
  try {
    writeDropIn(socketDropInPath(directory), text);
    await systemctl('daemon-reload');
  } catch (error) {
    throw unitError(directory, 'updated', error);
  }
}

function socketDropInPath(directory: string): string {
  return `${unitPath(directory)}.d/sockets.conf`;
}

function unitError(directory: string, action: string, cause: unknown): CommandError {
  const reason = cause instanceof Error ? (cause.message.trim().split('\n').at(-1) ?? '') : String(cause);
  const message = `${unitName(directory)} cannot be ${action}: ${reason}; see: ${logCommand(directory)}`;
  return new CommandError(STATUS.failed, message, { cause });
}

export async function systemctl(...args: readonly string[]): Promise<string> {
  return (await run('systemctl', args, { timeout: SYSTEMCTL_TIMEOUT_MS })).stdout;
}

/** Reports whether the service last started after all the files were modified. */
async function startedAfter(name: string, files: readonly string[]): Promise<boolean> {
  const startedUs = Number(await systemctl('show', '--value', '--property=ExecMainStartTimestampMonotonic', name));
  // process.hrtime reads the same monotonic clock as systemd.
  const startedAtMs = Date.now() - (Number(process.hrtime.bigint()) / 1e6 - startedUs / 1e3);
  return files.every((file) => statSync(file).mtimeMs < startedAtMs);
}

/** Identifies the current version of a file without revealing anything about its content. */
function fileVersion(file: string): string {
  const { ino, size, mtimeMs } = statSync(file);
  return `${ino}-${size}-${mtimeMs}`;
}

/** Writes a world-readable file regardless of the umask, because other users' commands also read the units. */
function writeUnitFile(path: string, text: string): void {
  writeFileDurably(path, text, 0o644);
  chmodSync(path, 0o644);
}

function writeDropIn(path: string, text: string): void {
  if (text === '') return rmSync(path, { force: true });
  makeDirectory(dirname(path));
  writeUnitFile(path, text);
}

export function isLowPort(port: number): boolean {
  return port < FIRST_FREE_PORT;
}

/** Renders the unit file. A service with a single account runs as a dynamic user that owns the state directory. */
export function renderUnitFile(
  { args, description, directory, isAgent = false, hasTwoAccounts = false, needsLowPort = false }: Unit,
  command: readonly string[],
): string {
  const capabilities = [needsLowPort ? 'CAP_NET_BIND_SERVICE' : [], hasTwoAccounts ? 'CAP_SETUID' : []]
    .flat()
    .join(' ');
  const processes = hasTwoAccounts
    ? renderServerProcesses(directory, command, args)
    : `ExecStart=${systemdCommand([...command, ...args])}\nDynamicUser=yes\nUser=xylem-${basename(directory)}\nStateDirectoryMode=0700`;
  const handover = isAgent ? renderHandoverSettings(directory) : { unit: '', service: '' };
  const upgrades = isAgent
    ? `# Remote upgrades run from the state directory, which systemd 257 mounts noexec.\nExecPaths=${directory}\n`
    : '';
  return `[Unit]
Description=${description}
Wants=network-online.target
After=network-online.target
${handover.unit}
[Service]
Type=exec
${processes}
${renderWritableMounts(directory)}
StateDirectory=xylem/${basename(directory)}
WorkingDirectory=${directory}
UMask=0077
Environment=NODE_ENV=production HOME=${directory}
${renderAllocatorSetting()}Restart=always
RestartSec=2
# Exit status 2 means invalid configuration, which a restart does not fix.
RestartPreventExitStatus=2
TimeoutStopSec=45
LimitNOFILE=65536
LimitCORE=0
${upgrades}${handover.service}
# The service needs only the network and its own directory.
CapabilityBoundingSet=${capabilities}
AmbientCapabilities=${capabilities}
ProtectHome=yes
PrivateDevices=yes
PrivateUsers=${capabilities === '' ? 'yes' : 'no'}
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
SystemCallFilter=~@privileged${hasTwoAccounts ? '\nSystemCallFilter=setresuid capset' : ''}
SystemCallErrorNumber=EPERM

[Install]
WantedBy=multi-user.target
`;
}

function isOpenToAll(path: string): boolean {
  if (!existsSync(path) || (statSync(path).mode & OTHERS_MAY_READ) === 0) return false;
  for (let directory = dirname(path); ; directory = dirname(directory)) {
    if ((statSync(directory).mode & OTHERS_MAY_ENTER) === 0 || directory === '/home') return false;
    if (directory === dirname(directory)) return true;
  }
}
