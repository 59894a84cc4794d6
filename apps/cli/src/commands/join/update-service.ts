/** `xylem join --update-service`, which installs this release's systemd units for an agent that has already joined. */
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Command } from 'commander';
import { readAgentConfig } from '@xylem/client/host/installations';
import {
  findSystemdObstacle,
  findUnitDirectories,
  isAgentUnit,
  startUnit,
  systemctl,
  unitName,
} from '@xylem/client/host/systemd';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';

export const AGENT_DESCRIPTION = 'Xylem leaf agent';

/** Throws a CommandError if `--update-service` comes with an option that it would ignore. */
export function assertUpdateServiceAlone(command: Command): void {
  const given = command.options.filter((option) => command.getOptionValueSource(option.attributeName()) === 'cli');
  const names = given.map(({ long }) => long).filter((name) => name !== '--dir' && name !== '--yes');
  const other = names.find((name) => name !== '--update-service');
  if (names.includes('--update-service') && other !== undefined)
    throw new CommandError(STATUS.usage, `--update-service changes no settings; remove ${other}, or join again`);
}

/** Checks the configuration before a restart, because the file may have become invalid since the agent started. */
async function assertConfigValid(directory: string): Promise<void> {
  const environment = await systemctl('show', '--property=Environment,EnvironmentFiles', unitName(directory));
  // Skip the check if the unit's environment may supply required keys, or an upgraded build may accept more keys.
  if (/XYLEM_|EnvironmentFiles=./.test(environment) || existsSync(join(directory, 'upgrade', 'state.json'))) return;
  await readAgentConfig(directory);
}

/** Rewrites and restarts the unit of the agent in `dir`, or of every agent. Drop-ins are kept. Rejects with a CommandError. */
export async function updateAgentServices(dir: string | undefined, note: (text: string) => void): Promise<void> {
  const directories = findUnitDirectories()
    .filter((directory) => dir === undefined || directory === resolve(dir))
    .filter(isAgentUnit);
  if (directories.length === 0) {
    const problem = `cannot find a systemd unit that xylem join created for an agent${dir === undefined ? '' : ` in ${dir}`}`;
    throw new CommandError(
      STATUS.usage,
      `${problem}; if you installed the agent from a package, upgrade the package instead`,
    );
  }
  for (const directory of directories) {
    const obstacle = findSystemdObstacle(directory);
    if (obstacle !== undefined)
      throw new CommandError(STATUS.usage, `cannot update ${unitName(directory)}: ${obstacle}`);
    const args = ['leaf-agent', '--config', join(directory, 'leaf-agent.yaml')];
    await assertConfigValid(directory);
    await startUnit({ args, description: AGENT_DESCRIPTION, directory, isAgent: true });
    note(`${unitName(directory)} was updated and restarted\n`);
  }
}
