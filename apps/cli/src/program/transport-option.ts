/** The `--transport` option, which all commands that connect to a root proxy share. */
import { formatHostPort, readHostPort, setClientTransport, TRANSPORT_MODES, TransportSelector } from '@xylem/net';
import type { DialRedirect } from '@xylem/net';
import { Option } from 'commander';
import type { Command } from 'commander';
import { loadTransportSettings } from '@xylem/client/profiles/config';
import { connectionFlags, CONNECTION_GROUP } from '@xylem/client/options/common';
import { warnOnce } from '@xylem/client/terminal/warn-once';
import { changesDeployment } from './deployment-notice.ts';

const HELP = 'connect with direct TLS, or inside a WebSocket (default: auto, which falls back to a WebSocket)';

/** Adds the option, and applies it before each action. Call it once, after all commands have been added. */
export function addTransportOption(program: Command): void {
  addToConnectingCommands(program);
  program.hook('preAction', (_, command) => {
    // The services of `xylem server` connect only to each other.
    const isOffline = command.name() === 'restore' && command.getOptionValue('online') !== true;
    if (command.name() === 'server' || isOffline) return setClientTransport(undefined);
    setClientTransport(() => {
      const settings = loadTransportSettings(connectionFlags(command));
      const redirect = (given: readonly string[]): DialRedirect =>
        reportFallback(given, settings.redirect(given), changesDeployment(command));
      return new TransportSelector({ ...settings, redirect });
    });
  });
}

/** Names the address that answered in place of the first, if it is a learned one or the command makes a change. */
function reportFallback(given: readonly string[], learned: DialRedirect | undefined, isChange: boolean): DialRedirect {
  const address = learned?.address ?? given;
  const normalize = (text: string): string => formatHostPort(readHostPort(text));
  return {
    address,
    onSettled(answered) {
      learned?.onSettled(answered);
      const [first] = address.map(normalize);
      if (answered === undefined || answered === first) return;
      const hasSwitched = learned !== undefined && (first !== given[0] || !given.includes(answered));
      if (isChange || hasSwitched) warnOnce(`using ${answered}, because ${first} did not answer first`);
    },
  };
}

function addToConnectingCommands(command: Command): void {
  if (command.options.some(({ long }) => long === '--identity-dir' || long === '--root'))
    command.addOption(new Option('--transport <mode>', HELP).choices(TRANSPORT_MODES).helpGroup(CONNECTION_GROUP));
  for (const subcommand of command.commands) addToConnectingCommands(subcommand);
}
