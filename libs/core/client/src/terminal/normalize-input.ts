import { foldCase, isName, parseDuration } from '@xylem/base';
import { formatHostPort, parseAddress } from '@xylem/net';
import { expandHome } from '@xylem/platform/home';
import type { Command, Option } from 'commander';
import { CommandError, STATUS } from './exit.ts';

/** Returns the canonical form of a value. An invalid value is returned unchanged, for its command to report. */
type Normalizer = (text: string, command: Command) => string;

export const ROOT_PORT = 7_200;
export const REGISTRY_PORT = 7_100;

const BY_FLAG = new Map<string | undefined, Normalizer>([
  ['--root', (text) => normalizeAddress(text, ROOT_PORT)],
  ['--registry', (text) => normalizeAddress(text, REGISTRY_PORT)],
  ['--domain', (text) => foldCase(text).replace(/\.$/, '')],
  ['--leaf', normalizeName],
  ['--agent', normalizeName],
  ['--name', normalizeName],
  // The roles of `xylem delegate` are database roles and Kubernetes groups, which are case-sensitive.
  ['--role', (text, command) => (command.name() === 'delegate' ? text : normalizeName(text))],
  ['--timeout-ms', (text) => String(parseDuration(text) ?? text)],
]);
const BY_ARGUMENT = new Map<string, Normalizer>([
  ['site', normalizeName],
  ['identity', (text) => (/^(?:leaf|proxy|registry)\//i.test(text) ? foldCase(text) : text)],
]);
const PATH_PLACEHOLDER = /<(?:file|dir|directory|path)>$/;

/**
 * Makes a command and its subcommands accept the forms in docs/reference/input-formats.md, so that an option means the
 * same wherever it appears. Call it once, after all commands have been added.
 */
export function normalizeInput(command: Command): void {
  for (const option of command.options) {
    const normalize = PATH_PLACEHOLDER.test(option.flags) ? expandHome : BY_FLAG.get(option.long);
    if (normalize !== undefined && option.required) normalizeOption(option, (text) => normalize(text, command));
  }
  for (const argument of command.registeredArguments) {
    const normalize = BY_ARGUMENT.get(argument.name());
    if (normalize !== undefined && !argument.variadic && argument.parseArg === undefined)
      argument.argParser((text) => normalize(text, command));
  }
  addTimeoutAlias(command);
  addSiteAlias(command);
  for (const subcommand of command.commands) normalizeInput(subcommand);
}

function normalizeOption(option: Option, normalize: (text: string) => string): void {
  const { parseArg } = option;
  option.argParser<unknown>((text, previous) => (parseArg ? parseArg(normalize(text), previous) : normalize(text)));
}

/** Adds `--site` as the documented name of `--leaf`. Actions read the value of either as `leaf`. */
function addSiteAlias(command: Command): void {
  const leaf = command.options.find(({ long }) => long === '--leaf');
  if (leaf === undefined) return;
  command.option('--site <name>', leaf.description, (text) => {
    command.setOptionValueWithSource('leaf', normalizeName(text), 'cli');
    return text;
  });
  leaf.hideHelp();
}

function addTimeoutAlias(command: Command): void {
  const [exact, own] = ['--timeout-ms', '--timeout'].map((flag) => command.options.find(({ long }) => long === flag));
  if (exact === undefined || own !== undefined) return;
  const option = command.createOption(
    '--timeout <duration>',
    'same as --timeout-ms, but with a unit, such as 30s or 2m',
  );
  if (exact.helpGroupHeading !== undefined) option.helpGroup(exact.helpGroupHeading);
  option.argParser((text) => {
    const ms = parseDuration(text);
    if (ms === undefined) {
      const problem = `invalid --timeout ${JSON.stringify(text)}; write a number with a unit, such as 30s or 2m`;
      throw new CommandError(STATUS.usage, problem);
    }
    command.setOptionValueWithSource('timeoutMs', String(ms), 'cli');
    return text;
  });
  command.addOption(option);
}

/** Converts any form that `parseAddress` accepts to `host:port`. Other text is returned unchanged. */
export function normalizeAddress(text: string, defaultPort: number): string {
  const address = parseAddress(text, defaultPort);
  return address === undefined ? text : formatHostPort(address);
}

function normalizeName(text: string): string {
  return isName(foldCase(text)) ? foldCase(text) : text;
}
