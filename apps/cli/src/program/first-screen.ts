/** The short help that `xylem --help` prints, and the full list that `xylem help --all` prints. */
import type { Command } from 'commander';
import { HELP } from './base-program.ts';
import { formatConnectionHelp } from './connection-help.ts';

/** The commands that most users need, with summaries that fit on one line. */
export const COMMON_COMMANDS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  'Connect:': {
    login: 'log in to a root cluster',
    ls: 'list the nodes that you can reach',
    ssh: 'open a shell on a node: xylem ssh web.berlin; see also scp',
    forward: 'forward a local port to a node: xylem forward db.berlin:5432',
    db: 'connect to a database as yourself: xylem db connect orders.berlin',
    access: 'request and approve temporary access',
    up: 'stay connected in the background, and reach nodes by name',
    doctor: 'find out why something does not work',
  },
  'Set up and administer:': {
    server: 'run a root cluster on this machine',
    tokens: 'create a token with which a machine joins',
    join: 'join this machine to a root cluster',
    nodes: 'choose which hosts and services this machine offers',
    apps: 'give a web app a host name, with sign-in or a share link',
    machines: 'list, approve, label, upgrade and remove machines',
    users: 'invite and manage users',
    policy: 'decide who may reach which nodes',
    apply: 'apply the policy, users and labels from files in git',
    audit: 'find out who did what',
  },
};

const FULL_HELP_FOOTER = `
A site (also called a leaf cluster) is a private network. A machine there runs an agent, which offers nodes: the hosts and
services that users connect to.

Exit status:
  0 success, 1 failure, 2 invalid arguments or configuration, 68 unknown node or user, 69 unavailable,
  70 internal error, 75 temporary failure or unknown outcome, 76 protocol error, 77 permission denied

An incomplete answer, or a removal of access that a root proxy has not confirmed, is printed and then fails. To accept
it, add --allow-partial or set XYLEM_ALLOW_PARTIAL=1.`;

function formatFirstScreen(program: Command): string {
  const formatRow = ([name, summary]: readonly [string, string]): string | readonly [] =>
    program.commands.some((command) => command.name() === name) ? `  ${name.padEnd(10)}${summary}` : [];
  const groups = Object.entries(COMMON_COMMANDS).map(([heading, commands]) =>
    [heading, ...Object.entries(commands).flatMap(formatRow)].join('\n'),
  );
  const more = 'All commands and options: xylem help --all. One command: xylem help COMMAND';
  const head = [`Usage: xylem ${program.usage()}`, program.description(), more].join('\n');
  return `${[head, ...groups].join('\n')}\n`;
}

/** Shortens the program's help. Call it last, because a command inherits the help settings of its parent. */
export function useFirstScreen(program: Command): Command {
  return program.configureHelp({ formatHelp: formatFirstScreen });
}

/** Makes the program's help list every command and option. */
export function useFullHelp(program: Command): Command {
  return program
    .configureHelp(HELP)
    .addHelpText('after', () => `\n${formatConnectionHelp(program)}\n${FULL_HELP_FOOTER}`);
}
