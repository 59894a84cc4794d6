/** Finds the services that `xylem join` and `xylem server` have set up on this machine. */
import { accessSync, constants, existsSync, readdirSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import type { AgentConfig } from '@xylem/agent/config';
import type { Command } from 'commander';
import { SYSTEM_STATE, stateDirectory } from '../profiles/config.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { JSON_OPTION } from '../terminal/json.ts';
import { findContainerService, findServiceInput } from './container.ts';

const AGENT_CONFIG_FILE = 'leaf-agent.yaml';
const CONFIG_FILES = [AGENT_CONFIG_FILE, 'root-proxy.yaml', 'registry.yaml'];

/** Returns how a user of this system runs a command with the privileges to read a service's directory. */
export function describeElevation(platform = process.platform): string {
  return platform === 'win32' ? 'in a terminal that was opened with "Run as administrator"' : 'with sudo';
}

/** Returns the readable directories that hold a service's configuration, or only `given` if it is set. */
export function findServiceDirectories(given: string | undefined): readonly string[] {
  const candidates =
    given === undefined ? [...new Set([stateDirectory(), SYSTEM_STATE])].flatMap(listDirectory) : [resolve(given)];
  return candidates.filter((directory) => CONFIG_FILES.some((file) => existsSync(join(directory, file))));
}

function listDirectory(parent: string): readonly string[] {
  try {
    return readdirSync(parent)
      .toSorted()
      .map((name) => join(parent, name));
  } catch {
    return [];
  }
}

/** Returns the directory of the agent's configuration, if this command runs in an agent's container. */
export function findContainerAgent(): string | undefined {
  const service = findContainerService('leaf-agent');
  return service && dirname(service.file);
}

export function agentConfigFile(directory: string): string {
  const file = findContainerService('leaf-agent')?.file;
  return file !== undefined && dirname(file) === directory ? file : join(directory, AGENT_CONFIG_FILE);
}

export function isAgentDirectory(directory: string): boolean {
  return directory === findContainerAgent() || existsSync(agentConfigFile(directory));
}

/** Throws a CommandError if the agent's configuration is mounted read-only into this container. */
export function assertConfigEditable(directory: string, key: string): void {
  if (directory !== findContainerAgent()) return;
  try {
    accessSync(agentConfigFile(directory), constants.W_OK);
  } catch (cause) {
    const remedy = `to set ${key}, change the Helm values or the mounted file`;
    throw new CommandError(STATUS.failed, `cannot write ${agentConfigFile(directory)} in this container; ${remedy}`, {
      cause,
    });
  }
}

/** Returns the directory of this machine's only agent. Throws a CommandError if there is none or there are several. */
export function findAgentDirectory(given: string | undefined): string {
  const named = given ?? findContainerAgent();
  const [found, ...others] = (named === undefined ? findServiceDirectories(named) : [resolve(named)]).filter(
    isAgentDirectory,
  );
  if (found === undefined) throw missingAgentError(given);
  if (others.length === 0) return found;
  throw new CommandError(STATUS.usage, `found several agents: ${[found, ...others].join(', ')}; choose one with --dir`);
}

export function missingAgentError(given: string | undefined): CommandError {
  const problem =
    given === undefined
      ? 'found no agent on this machine that you may manage; to list the nodes that you can reach, run: xylem ls'
      : `found no agent in ${given}: it has no readable ${AGENT_CONFIG_FILE}`;
  const remedy = `to manage an agent's nodes, run this command on the agent's machine ${describeElevation()}, or set --dir`;
  return new CommandError(STATUS.usage, `${problem}; ${remedy}`);
}

/** Loads an agent's configuration as the agent would. Rejects with a CommandError that lists every problem. */
export async function readAgentConfig(directory: string): Promise<AgentConfig> {
  const { loadAgentConfig } = await import('@xylem/agent/config');
  const outcome = loadAgentConfig(findServiceInput('leaf-agent', agentConfigFile(directory)));
  if (outcome.kind === 'loaded') return outcome.config;
  throw new CommandError(STATUS.usage, outcome.text.trimEnd());
}

/** Adds a subcommand that acts on this machine's agent, with the options `--dir` and `--json`. */
export function addAgentCommand(group: Command, usage: string, description: string): Command {
  return group
    .command(usage)
    .description(description)
    .option('--dir <directory>', "the agent's directory (default: found under /var/lib/xylem or ~/.local/state/xylem)")
    .option(...JSON_OPTION);
}
