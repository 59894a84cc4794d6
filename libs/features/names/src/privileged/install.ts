/** Installs and removes the name helper service. Both operations need administrator rights and are idempotent. */
import { existsSync, mkdirSync, realpathSync, rmSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { findBootServiceManager, routeDnsSuffixes } from '@xylem/platform/services';
import type { BootServiceManager } from '@xylem/platform/services';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { selfCommand, SUPERVISE_COMMAND } from '@xylem/client/host/self-command';
import { writeFileDurably } from '@xylem/platform';
import { helperDirectory } from '../protocol/control-connection.ts';
import { DNS_ADDRESS } from './dns-server.ts';
import { writeHostsBlock } from './hosts-file.ts';
import { HELPER_STATE, isHelperRunning, readHelperState } from './installation.ts';
import { removeLink } from './link.ts';
import { TABLE } from './ruleset.ts';
import { findSystemProgram, runSystemProgram } from './system-program.ts';
import { GUARD_UNIT, HELPER_DESCRIPTION, HELPER_UNIT, renderGuardUnit, renderHelperUnit, unitFile } from './units.ts';

const START_TIMEOUT_MS = 30_000;
const STOP_TIMEOUT_MS = 3_000;
const POLL_MS = 100;

/** Resolves with the mechanism through which names resolve, once the helper runs. */
export async function installNameHelper(): Promise<string> {
  const program = selfCommand().map((file) => realpathSync(file));
  const manager = findBootServiceManager();
  await (manager === undefined ? installUnits(program) : installBootService(manager, program));
  const log = manager?.logFile(HELPER_STATE) ?? `journalctl -u ${HELPER_UNIT}`;
  if (!(await waitForHelper(true, START_TIMEOUT_MS)))
    throw new CommandError(STATUS.failed, `the name helper did not start; see: ${log}`);
  const { resolver, failure } = await readHelperState();
  if (failure === undefined) return resolver;
  throw new CommandError(
    STATUS.failed,
    `the name helper started, but reported an error: ${failure}; to remove the helper: xylem names uninstall`,
  );
}

async function waitForHelper(isRunning: boolean, timeoutMs: number): Promise<boolean> {
  for (const deadline = performance.now() + timeoutMs; performance.now() < deadline; await delay(POLL_MS))
    if ((await isHelperRunning()) === isRunning) return true;
  return false;
}

async function installUnits(program: readonly string[]): Promise<void> {
  if (!existsSync('/run/systemd/system')) {
    const remedy = 'configure its init system to run this command as root: xylem names serve';
    throw new CommandError(STATUS.unavailable, `this machine does not run systemd; ${remedy}`);
  }
  program.forEach(assertOnlyRootCanReplace);
  findSystemProgram('nft');
  writeFileDurably(unitFile(GUARD_UNIT), renderGuardUnit(findSystemProgram('ip')), 0o644);
  writeFileDurably(unitFile(HELPER_UNIT), renderHelperUnit([...program, 'names', 'serve']), 0o644);
  await runSystemProgram('systemctl', 'enable', '--quiet', GUARD_UNIT, HELPER_UNIT);
  await runSystemProgram('systemctl', 'restart', GUARD_UNIT, HELPER_UNIT);
}

async function installBootService(manager: BootServiceManager, program: readonly string[]): Promise<void> {
  const obstacle = manager.findProgramObstacle(program);
  if (obstacle !== undefined) throw new CommandError(STATUS.usage, obstacle);
  if (process.platform !== 'win32') program.forEach(assertOnlyRootCanReplace);
  const supervisor = process.platform === 'win32' ? [SUPERVISE_COMMAND, manager.logFile(HELPER_STATE)] : [];
  const command = [...program, ...supervisor, 'names', 'serve'];
  mkdirSync(HELPER_STATE, { recursive: true, mode: 0o700 });
  await manager.install({ command, description: HELPER_DESCRIPTION, directory: HELPER_STATE, isPrivileged: true });
  await manager.restart(HELPER_STATE);
}

function assertOnlyRootCanReplace(file: string): void {
  for (let path = file; path !== dirname(path); path = dirname(path)) {
    const { uid, gid, mode } = statSync(path);
    if (uid === 0 && (mode & (gid === 0 ? 0o002 : 0o022)) === 0) continue;
    const remedy = 'copy the xylem executable to a directory that only root can change, and run that copy';
    throw new CommandError(
      STATUS.usage,
      `the name helper runs as root, but another account can change ${path}; ${remedy}`,
    );
  }
}

/** Removes the service and its system changes, including changes left by a manual `xylem names serve`. */
export async function removeNameHelper(): Promise<void> {
  const manager = findBootServiceManager();
  await (manager?.remove(HELPER_STATE) ?? removeUnit(HELPER_UNIT)).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error;
  });
  if (!(await waitForHelper(false, STOP_TIMEOUT_MS)))
    throw new CommandError(STATUS.failed, 'xylem names serve is still running; stop it, and run this command again');
  if (manager === undefined) {
    writeHostsBlock(new Map());
    await removeUnit(GUARD_UNIT);
    await removeLink();
    const tables = await runSystemProgram('nft', 'list tables').catch(() => '');
    if (tables.includes(`table ${TABLE}\n`)) await runSystemProgram('nft', `delete table ${TABLE}`);
  } else await routeDnsSuffixes([], DNS_ADDRESS);
  for (const directory of [helperDirectory(), HELPER_STATE]) rmSync(directory, { recursive: true, force: true });
}

async function removeUnit(name: string): Promise<void> {
  if (!existsSync(unitFile(name))) return;
  await runSystemProgram('systemctl', 'disable', '--quiet', '--now', name);
  rmSync(unitFile(name));
  await runSystemProgram('systemctl', 'daemon-reload');
}
