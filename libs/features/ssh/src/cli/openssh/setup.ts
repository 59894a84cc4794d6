/** The command line with which ssh starts `xylem`. */
import { dirname, resolve } from 'node:path';
import type { Command } from 'commander';
import { flagArguments, loadClientConfig } from '@xylem/client/profiles/config';
import { configDirectory } from '@xylem/client/profiles/profiles';
import { variable } from '@xylem/client/terminal/config';
import { connectionFlags } from '@xylem/client/options/common';
import { installedCommand } from '@xylem/client/host/self-command';
import type { SshSetup } from './options.ts';

export function loadSshSetup(self: Command): SshSetup {
  const flags = connectionFlags(self);
  const xylem = [...installedCommand(), ...flagArguments(flags)];
  return { config: loadClientConfig(flags), xylem };
}

/** Makes a command find the same profiles when an editor or cron starts it without XDG_CONFIG_HOME. */
export function withConfigHome(command: readonly string[]): readonly string[] {
  if (process.platform === 'win32' || variable('XDG_CONFIG_HOME') === undefined) return command;
  return ['env', `XDG_CONFIG_HOME=${dirname(resolve(configDirectory()))}`, ...command];
}
