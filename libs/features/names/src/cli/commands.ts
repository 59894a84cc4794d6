import { errorMessage, foldHostName } from '@xylem/base';
import { isSystemAdministrator } from '@xylem/platform';
import type { Command } from 'commander';
import { listProfiles } from '@xylem/client/profiles/profiles';
import { ADMINISTRATOR_REQUIRED } from '@xylem/client/host/boot-services';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addCommandGroup } from '@xylem/client/options/common';
import { readAddedNames, writeAddedNames } from '../client/added-names.ts';
import { parseNodeName } from '../protocol/addresses.ts';

async function asAdministrator<Result>(verb: string, action: () => Promise<Result>): Promise<Result> {
  if (!isSystemAdministrator())
    throw new CommandError(STATUS.denied, `xylem names ${verb} requires ${ADMINISTRATOR_REQUIRED}`);
  return action().catch((cause: unknown) => {
    throw cause instanceof CommandError ? cause : new CommandError(STATUS.failed, errorMessage(cause), { cause });
  });
}

/** Adds a host name to, or removes it from, the list of the profile with that suffix. Returns the canonical name. */
function changeAddedName(text: string, verb: 'add' | 'rm'): string {
  const name = parseNodeName(foldHostName(text.trim()));
  if (name === undefined) {
    const remedy = 'write the full name, such as 10-1-0-5.berlin.xylem.internal';
    throw new CommandError(STATUS.usage, `invalid name ${JSON.stringify(text)}; ${remedy}`);
  }
  const profile = listProfiles().find(({ suffix }) => suffix === name.suffix);
  if (profile === undefined)
    throw new CommandError(STATUS.usage, `no profile has the suffix ${name.suffix}; see: xylem profiles ls`);
  const [short, before] = [`${name.node}.${name.leaf}`, readAddedNames(profile)];
  if (verb === 'rm' && !before.includes(short))
    throw new CommandError(STATUS.noHost, `${short}.${name.suffix} has not been added; see: xylem names ls`);
  writeAddedNames(profile, [...before.filter((each) => each !== short), ...(verb === 'add' ? [short] : [])]);
  return `${short}.${name.suffix}`;
}

/** Registers `xylem names`. The helper is imported on demand, so that other commands do not load it. */
export function addNamesCommand(program: Command, terminal: Terminal): void {
  const names = addCommandGroup(program, 'names', 'make names such as db.berlin.xylem.internal work in every program');
  const add = (usage: string, description: string): Command =>
    names
      .command(usage)
      .description(description)
      .option(...JSON_OPTION);
  const print = ({ json }: JsonFlag, value: object, text: string): void =>
    terminal.out(json === true ? formatJsonOutput(value) : text);
  add('install', 'install and start the name helper (needs root)').action(async (flags: JsonFlag) => {
    const { installNameHelper } = await import('../privileged/install.ts');
    if (process.platform !== 'linux') terminal.note('warning: names are experimental on macOS and Windows\n');
    const resolver = await asAdministrator('install', installNameHelper);
    print(flags, { resolver }, `names resolve through ${resolver}\nnext, run as your normal user: xylem up\n`);
  });
  add('uninstall', 'remove the name helper and undo its changes (needs root)').action(async (flags: JsonFlag) => {
    const { hasNameHelper } = await import('../privileged/installation.ts');
    const { removeNameHelper } = await import('../privileged/install.ts');
    const removed = hasNameHelper();
    if (removed) await asAdministrator('uninstall', removeNameHelper);
    print(flags, { removed }, removed ? 'removed the name helper\n' : 'the name helper is not installed\n');
  });
  names
    .command('serve')
    .description('run the name helper in the foreground, in a pod or without systemd (needs root)')
    .action(async () => {
      const { serveNames } = await import('../privileged/serve.ts');
      await asAdministrator('serve', () => serveNames((text) => terminal.note(`${text}\n`)));
    });
  add(
    'add <name>',
    'add the name of a host in a large subnet or under a DNS suffix; needed only if names resolve through /etc/hosts',
  ).action((text: string, flags: JsonFlag) => {
    const name = changeAddedName(text, 'add');
    print(flags, { name }, `added ${name}\n`);
  });
  add('ls', 'list the added names').action((flags: JsonFlag) => {
    const all = listProfiles().flatMap((profile) => readAddedNames(profile).map((name) => `${name}.${profile.suffix}`));
    print(flags, { names: all }, `${all.join('\n') || 'no names have been added; xylem ls lists the nodes'}\n`);
  });
  add('rm <name>', 'remove an added name').action((text: string, flags: JsonFlag) => {
    const name = changeAddedName(text, 'rm');
    print(flags, { name }, `removed ${name}\n`);
  });
}
