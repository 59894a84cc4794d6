import type { Command } from 'commander';
import { loadClientConfig } from '../../client/config.ts';
import { addClientCommand, connectionFlags } from '../options.ts';
import { readTarget } from '../../terminal/parse-target.ts';
import { StdioDuplex } from '../../terminal/stdio.ts';
import type { Terminal } from '../../terminal/terminal.ts';
import type { CliFeature } from '../../client/feature.ts';
import { connectTo } from '../../client/single-connection.ts';
import { applyFullNames } from './full-names.ts';

/** Registers `xylem connect`. */
export function addConnectCommand(program: Command, terminal: Terminal, features: readonly CliFeature[]): void {
  const command = addClientCommand(
    program,
    'connect <node.site[:port]>',
    'connect standard input and output to a node, for example as an SSH ProxyCommand',
  );
  const modes = features.flatMap(({ connectMode }) => connectMode ?? []);
  for (const { addOptions } of modes) addOptions(command);
  command.action(async (address: string) => {
    const mode = modes.find(({ name }) => command.getOptionValue(name) === true);
    if (mode !== undefined) return mode.run(address, command, terminal, features);
    const [name = address] = applyFullNames(command, [address]);
    const [target, config] = [readTarget(name), loadClientConfig(connectionFlags(command))];
    await connectTo(config, target, new StdioDuplex(), (text) => terminal.note(text), { hooks: features });
  });
}
