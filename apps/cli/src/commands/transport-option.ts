/** The `--transport` option, which all commands that connect to a root proxy share. */
import { setClientTransport, TRANSPORT_MODES, TransportSelector } from '@xylem/net';
import { Option } from 'commander';
import type { Command } from 'commander';
import { loadTransportSettings } from '@xylem/client/profiles/config';
import { connectionFlags } from '@xylem/client/options/common';

const HELP = 'connect with direct TLS, or inside a WebSocket (default: auto, which falls back to a WebSocket)';

/** Adds the option, and applies it before each action. Call it once, after all commands have been added. */
export function addTransportOption(program: Command): void {
  addToConnectingCommands(program);
  program.hook('preAction', (_, command) => {
    // The services of `xylem server` connect only to each other.
    if (command.name() === 'server') return setClientTransport(undefined);
    setClientTransport(() => new TransportSelector(loadTransportSettings(connectionFlags(command))));
  });
}

function addToConnectingCommands(command: Command): void {
  if (command.options.some(({ long }) => long === '--identity-dir' || long === '--root'))
    command.addOption(new Option('--transport <mode>', HELP).choices(TRANSPORT_MODES));
  for (const subcommand of command.commands) addToConnectingCommands(subcommand);
}
