/** Finds the service of the container in which a command runs, as with `kubectl exec` or `docker-compose exec`. */
import { readlinkSync } from 'node:fs';
import { basename, isAbsolute, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { readTextOrEmpty } from '@xylem/platform';
import { toEnvVariable, toFlagName } from '@xylem/service';
import type { ConfigInput } from '@xylem/service';
import { serviceEnvironment } from '../terminal/config.ts';

type ServiceName = 'leaf-agent' | 'root-proxy';

interface ContainerService {
  /** The configuration file. It does not exist if the service has only flags and environment variables. */
  readonly file: string;
  readonly argv: readonly string[];
}

/** Returns the service if it is the container's main command, with or without an init program before it. */
export function findContainerService(name: ServiceName, command = readMainCommand()): ContainerService | undefined {
  const index = findSubcommand(command, name);
  if (index === -1) return undefined;
  const argv = command.slice(index + 2);
  const { config } = parseArgs({
    args: argv,
    options: { config: { type: 'string', short: 'c' } },
    strict: false,
  }).values;
  const file = String(config ?? (serviceEnvironment()['XYLEM_CONFIG'] || `/etc/xylem/${name}.yaml`));
  if (isAbsolute(file)) return { file: resolve(file), argv };
  const absolute = resolve(readlinkSync('/proc/1/cwd'), file);
  return {
    file: absolute,
    argv: argv.map((word) =>
      [file, `--config=${file}`].includes(word) ? word.slice(0, -file.length) + absolute : word,
    ),
  };
}

/**
 * Returns the arguments and environment from which a service loads its configuration. The environment is used only in
 * the service's container. On a host, variables such as XYLEM_ROOT belong to the user, not the service.
 */
export function findServiceInput(name: ServiceName, file: string, command = readMainCommand()): ConfigInput {
  const service = findContainerService(name, command);
  if (service?.file === file) return { argv: service.argv, env: serviceEnvironment() };
  const isRunByJoin = name === 'leaf-agent' && findSubcommand(command, 'join') !== -1;
  return { argv: ['--config', file], env: isRunByJoin ? serviceEnvironment() : {} };
}

/** Returns the value that a flag or a variable gives to a key, even if the rest of the configuration is invalid. */
export function readOverride({ argv, env }: ConfigInput, path: readonly string[]): string | undefined {
  const flag = toFlagName(path);
  const value = parseArgs({ args: [...argv], options: { [flag]: { type: 'string' } }, strict: false }).values[flag];
  return typeof value === 'string' ? value : env[toEnvVariable(path)] || undefined;
}

/** Whether the container's main command is a join with `--node`, which replaces the agent's nodes at each start. */
export function replacesNodesAtStart(command = readMainCommand()): boolean {
  const index = findSubcommand(command, 'join');
  return index !== -1 && command.slice(index).some((word) => /^--node(?:=|$)/.test(word));
}

function findSubcommand(command: readonly string[], name: string): number {
  return command.findIndex((word, at) => basename(word) === 'xylem' && command[at + 1] === name);
}

function readMainCommand(): readonly string[] {
  return readTextOrEmpty('/proc/1/cmdline').split('\0').slice(0, -1);
}
