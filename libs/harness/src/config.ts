import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { REPOSITORY } from './layout.ts';

/** Programs of the machine that the demo uses where they are there. */
export interface HostTools {
  readonly sshd: string | undefined;
  readonly ssh: string | undefined;
  readonly sshKeygen: string | undefined;
}

/** sbin is not in every user's PATH, but that is where sshd lives. */
const EXTRA_FOLDERS = ['/usr/sbin', '/usr/local/sbin', '/sbin'];

export function findTools(): HostTools {
  const folders = [...(process.env['PATH'] ?? '').split(':'), ...EXTRA_FOLDERS];
  const find = (name: string): string | undefined => {
    // sshd insists on being started by its absolute path.
    return folders
      .filter((folder) => folder.startsWith('/'))
      .map((folder) => `${folder}/${name}`)
      .find(existsSync);
  };
  return { sshd: find('sshd'), ssh: find('ssh'), sshKeygen: find('ssh-keygen') };
}

export type Command = readonly [program: string, ...args: string[]];

/** How `xylem` is started, whose subcommands are the services: the executable that a whole test run makes, or what the checkout holds. */
export function xylemCommand(): Command {
  const executable = process.env['SHIPPED_XYLEM'];
  return executable === undefined
    ? [process.execPath, join(REPOSITORY, 'apps', 'cli', 'bin', 'xylem.js')]
    : [executable];
}

/** A service that ends with the process that starts it. */
export function serviceCommand(service: string, configFile: string, xylem = xylemCommand()): Command {
  return [...xylem, service, '--config', configFile, '--exit-on-stdin-end'];
}

/** The environment for children: this one's without anything that configures Xylem itself. */
export function childEnvironment(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('XYLEM_')));
}
