/** One interface to the services that start at boot: systemd units, launchd daemons and Windows boot tasks. */
import { existsSync, realpathSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { errorMessage } from '@xylem/base';
import { isSystemAdministrator } from '@xylem/platform';
import { findBootServiceManager } from '@xylem/platform/services';
import type { BootServiceManager } from '@xylem/platform/services';
import { SYSTEM_STATE } from '../profiles/config.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { searchPath } from '../terminal/config.ts';
import * as systemd from './systemd.ts';
import type { Unit } from './systemd.ts';
import { selfCommand, SUPERVISE_COMMAND } from './self-command.ts';

/** A service is identified by its directory. The asynchronous methods reject with a CommandError. */
export interface BootServices {
  /** What this system calls such a service, such as `systemd service`. */
  readonly kind: string;
  /** Returns the reason why a service cannot be installed, or undefined if it can. */
  findObstacle(directory: string): string | undefined;
  /** Returns the path of the copy of this program that a service would run, or undefined if it runs the original. */
  findProgramCopy(): string | undefined;
  has(directory: string): boolean;
  name(directory: string): string;
  listDirectories(): readonly string[];
  /** Installs the service without starting it. */
  install(unit: Unit): Promise<unknown>;
  /** Installs the service and starts or restarts it. */
  start(unit: Unit): Promise<void>;
  remove(directory: string): Promise<void>;
  startCommand(directory: string, action: 'start' | 'restart'): string;
  /** Returns the command that shows the log, or the path of the log file. */
  log(directory: string): string;
}

/** How a user of this system obtains the privileges to manage services. */
export const ADMINISTRATOR_REQUIRED =
  process.platform === 'win32' ? 'an administrator (open the terminal with "Run as administrator")' : 'root (use sudo)';

export const SYSTEMD_SERVICES: BootServices = {
  kind: 'systemd service',
  findObstacle: systemd.findSystemdObstacle,
  findProgramCopy: () => undefined,
  has: systemd.hasUnit,
  name: systemd.unitName,
  listDirectories: systemd.findUnitDirectories,
  install: systemd.installUnit,
  start: systemd.startUnit,
  remove: systemd.removeUnit,
  startCommand: (directory, action) => `systemctl ${action} ${systemd.unitName(directory)}`,
  log: systemd.logCommand,
};

const nativeManager = findBootServiceManager();

export const BOOT_SERVICES = nativeManager === undefined ? SYSTEMD_SERVICES : adaptManager(nativeManager);

function adaptManager(manager: BootServiceManager): BootServices {
  const attempt = (directory: string, action: string, work: Promise<void>): Promise<void> =>
    work.catch((cause: unknown) => {
      const message = `the ${manager.kind} ${manager.name(directory)} cannot be ${action}: ${errorMessage(cause)}`;
      throw new CommandError(STATUS.failed, message, { cause });
    });
  const install = ({ args, description, directory }: Unit): Promise<void> => {
    const supervisor = process.platform === 'win32' ? [SUPERVISE_COMMAND, manager.logFile(directory)] : [];
    const command = [...selfCommand().map(preferLinkInPath), ...supervisor, ...args];
    return attempt(directory, 'installed', manager.install({ command, description, directory }));
  };
  return {
    kind: manager.kind,
    findObstacle(directory) {
      if (!isSystemAdministrator()) return `installing a ${manager.kind} requires ${ADMINISTRATOR_REQUIRED}`;
      if (dirname(directory) !== SYSTEM_STATE) return `a service's directory must be in ${SYSTEM_STATE}`;
      if (!/^[\w-]+$/.test(basename(directory)))
        return `${JSON.stringify(basename(directory))} cannot name a ${manager.kind}; use a --dir name of letters, digits, underscores or hyphens`;
      return manager.findProgramObstacle(selfCommand());
    },
    findProgramCopy() {
      const program = manager.installedProgram(process.execPath);
      return program === process.execPath ? undefined : program;
    },
    has: (directory) => manager.listDirectories().includes(directory),
    name: (directory) => manager.name(directory),
    listDirectories: () => manager.listDirectories(),
    install,
    async start(unit) {
      await install(unit);
      await attempt(unit.directory, 'started', manager.restart(unit.directory));
    },
    remove: (directory) => attempt(directory, 'removed', manager.remove(directory)),
    startCommand: (directory) => manager.restartCommand(directory),
    log: (directory) => manager.logFile(directory),
  };
}

/** Returns a link in PATH to `file` if there is one. Homebrew moves the file itself with every upgrade. */
export function preferLinkInPath(file: string): string {
  if (process.platform !== 'darwin') return file;
  const links = searchPath().map((directory) => join(directory, basename(file)));
  return links.find((link) => existsSync(link) && realpathSync(link) === file) ?? file;
}
