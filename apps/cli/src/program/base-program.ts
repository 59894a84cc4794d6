/** The setup that every command tree needs, whichever commands it contains. */
import { VERSION } from '@xylem/service/version';
import { Command, CommanderError, Help } from 'commander';
import type { HelpConfiguration, Option } from 'commander';
import * as z from 'zod';
import { checkAddressOptions } from '@xylem/client/terminal/address-paths';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { normalizeInput } from '@xylem/client/terminal/normalize-input';
import { withConnectionOptions, CONNECTION_GROUP } from '@xylem/client/options/common';
import type { Terminal } from '@xylem/client/terminal/terminal';
import type { CliFeature } from '@xylem/client/feature';
import { setNameWatchers } from '@xylem/client/cluster/name-cache';
import { addPartialOption } from './partial-option.ts';
import { addTransportOption } from './transport-option.ts';

export type AddCommand = (program: Command, terminal: Terminal, features: readonly CliFeature[]) => void;

/** A list of commands has each name and the first clause of its description. A command's own help has the rest. */
export const HELP: HelpConfiguration = {
  visibleOptions: listOwnOptions,
  subcommandTerm: (command) => command.name(),
  subcommandDescription: (command) => command.description().replace(/; .*/s, ''),
};

/** Builds a partial command tree. `add` registers one core command, or by default the features' commands. */
export function createPartialProgram(
  terminal: Terminal,
  features: readonly CliFeature[],
  add: AddCommand = addFeatures,
): Command {
  // Disable zod's JIT: these commands parse too few values to repay the cost of compiling a parser.
  z.config({ jitless: true });
  const program = createBaseProgram(terminal);
  add(program, terminal, features);
  setNameWatchers(features);
  return finishProgram(program);
}

export function createBaseProgram(terminal: Terminal): Command {
  return withConnectionOptions(new Command('xylem'))
    .description('Secure access to servers behind firewalls and NAT.')
    .version(VERSION, '--version', 'print the version')
    .helpOption('-h, --help', 'show help')
    .helpCommand(false)
    .showSuggestionAfterError()
    .configureOutput({
      writeOut: (text) => terminal.out(text),
      writeErr: (text) => terminal.note(text),
      outputError: (text, write) =>
        write(
          text
            .replace(/^error: /, 'xylem: ')
            .replace("option '--version'", '$&; for the version, run: xylem --version'),
        ),
    })
    .configureHelp(HELP)
    .addHelpText('afterAll', ({ command }) => pointToConnectionHelp(command))
    .enablePositionalOptions()
    .exitOverride();
}

/** Returns the options that a command's help describes. */
function listOwnOptions(command: Command): Option[] {
  return new Help().visibleOptions(command).filter(({ helpGroupHeading }) => helpGroupHeading !== CONNECTION_GROUP);
}

/** Returns the line that stands for a command's connection options in its help, or '' if it has none. */
function pointToConnectionHelp({ options, parent }: Command): string {
  const flags = options
    .filter((each) => !each.hidden && each.helpGroupHeading === CONNECTION_GROUP)
    .map(({ long }) => long);
  if (parent === null || flags.length === 0) return '';
  const examples = flags.filter((flag, index) => index === 0 || flag === '--admin-dir').join(' and ');
  return `\nConnection options, such as ${examples}: xylem help connection`;
}

/** Adds the features' commands, and registers the features to be notified when node names are cached. */
export function addFeatures(program: Command, terminal: Terminal, features: readonly CliFeature[]): void {
  for (const { addCommands } of features) addCommands?.(program, terminal);
  setNameWatchers(features);
}

/** Adds the options and hooks that apply to all commands. Call it once, after all commands have been added. */
export function finishProgram(program: Command): Command {
  completeConnectionOptions(program);
  checkAddressOptions(program);
  addTransportOption(program);
  addPartialOption(program);
  normalizeInput(program);
  addNounOptions(program);
  pointToHelp(program, 'xylem');
  return program;
}

/** Lets every command that uses a login take all connection options after its name, as well as before it. */
function completeConnectionOptions(command: Command): void {
  if (hasOption(command, '--profile') && hasOption(command, '--identity-dir')) {
    for (const option of withConnectionOptions(new Command()).options)
      if (!hasOption(command, option.long)) command.addOption(option.hideHelp());
  }
  for (const subcommand of command.commands) completeConnectionOptions(subcommand);
}

/** Lets a noun whose verbs use a login take the program's connection options before the verb. */
function addNounOptions(program: Command): void {
  for (const noun of program.commands) {
    if (!noun.commands.some((verb) => hasOption(verb, '--identity-dir'))) continue;
    for (const { flags, long, parseArg, helpGroupHeading } of program.options) {
      if (helpGroupHeading !== CONNECTION_GROUP || hasOption(noun, long)) continue;
      const option = noun.createOption(flags).hideHelp();
      noun.addOption(parseArg === undefined ? option : option.argParser(parseArg));
    }
  }
}

function hasOption({ options }: Command, flag: string | undefined): boolean {
  return options.some(({ long }) => long === flag);
}

/** Makes usage errors suggest the help of the command at `path`, such as "xylem tokens add". */
function pointToHelp(command: Command, path: string): void {
  command.showHelpAfterError(`Try: ${path} --help`);
  for (const each of command.commands) pointToHelp(each, `${path} ${each.name()}`);
}

/**
 * Maps a command's error to an exit status and a message for standard error. The message is empty if the error has
 * already been printed.
 */
export function describeFailure(error: unknown): { readonly status: number; readonly text: string } {
  if (error instanceof CommanderError) return { status: error.exitCode === 0 ? STATUS.ok : STATUS.usage, text: '' };
  if (error instanceof CommandError) {
    return { status: error.status, text: error.message === '' ? '' : `xylem: ${error.message}\n` };
  }
  const isBug = !(error instanceof Error) || error instanceof TypeError || error instanceof ReferenceError;
  const text = error instanceof Error ? (isBug ? (error.stack ?? error.message) : error.message) : String(error);
  return { status: isBug ? STATUS.internal : STATUS.failed, text: `xylem: ${text}\n` };
}
