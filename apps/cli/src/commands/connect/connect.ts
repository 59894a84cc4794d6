import type { Command } from 'commander';
import { loadClientConfig } from '@xylem/client/profiles/config';
import { addClientCommand, connectionFlags } from '@xylem/client/options/common';
import { readTarget } from '@xylem/client/terminal/parse-target';
import { StdioDuplex } from '@xylem/client/terminal/stdio';
import type { Terminal } from '@xylem/client/terminal/terminal';
import type { CliFeature } from '@xylem/client/feature';
import { connectTo } from '@xylem/client/dial/single-connection';
import { applyFullNames } from '../../shared/options/full-names.ts';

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
