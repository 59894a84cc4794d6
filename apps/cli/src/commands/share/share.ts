import { escapeUnprintable, foldCase, isName, isUdp, parsePort } from '@xylem/base';
import type { user } from '@xylem/wire/admin';
import type { Command } from 'commander';
import type { Registry } from '@xylem/client/admin/admin-client';
import {
  addCommandGroup,
  append,
  connectionFlags,
  printFromRegistry,
  withAdminOptions,
  withConnectionOptions,
} from '@xylem/client/options/common';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput, JSON_OPTION } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { formatTable } from '../../shared/output/table.ts';
import { describeVisitors } from './output.ts';
import type { ShareFlags } from './run.ts';

const SHARE_EXAMPLES = `
Examples:
  xylem share 3000                     an address for localhost:3000 that only you can open
  xylem share 3000 --to group:dev      also admit colleagues, after their sign-in
  xylem share 8080 --name hooks --key  also admit a guest or a webhook sender that has the key
  xylem share ls                       list the running shares`;

function readSharedPort(text: string): number {
  const port = parsePort(text);
  if (port !== undefined && port > 0 && !isUdp(port)) return port;
  const remedy = 'give the TCP port of a web server on this machine, such as: xylem share 3000';
  throw new CommandError(STATUS.usage, `invalid port "${escapeUnprintable(text)}"; ${remedy}`);
}

function readShareName(text: string): string {
  if (isName(text)) return text;
  const remedy = 'use letters, digits and hyphens, starting and ending with a letter or digit';
  throw new CommandError(STATUS.usage, `invalid --name "${escapeUnprintable(text)}"; ${remedy}`);
}

function readShareHost(text: string): string {
  const host = foldCase(text).replace(/^https:\/\/|[:/].*/g, '');
  if (host.includes('.')) return host;
  const remedy = 'to list the addresses, run: xylem share ls';
  throw new CommandError(STATUS.usage, `"${escapeUnprintable(text)}" is not the address of a share; ${remedy}`);
}

async function listShares({ channel, deadlineMs }: Registry, { json }: JsonFlag): Promise<string> {
  const { UserService } = await import('@xylem/wire/admin');
  const { shares } = await channel.unary(UserService.listShares, { pageSize: 0, pageToken: '' }, deadlineMs);
  if (json === true) return formatJsonOutput({ shares });
  if (shares.length === 0) return 'no share is running\n';
  const toRow = (share: user.Share): readonly string[] => {
    const since = new Date(share.startedAtMs).toISOString().replace(/\.\d+/, '');
    return [share.url, share.user, String(share.port), describeVisitors(share, share.user), since];
  };
  return formatTable([['ADDRESS', 'BY', 'PORT', 'FOR', 'SINCE'], ...shares.map(toRow)]);
}

async function endShare({ channel, deadlineMs }: Registry, host: string): Promise<string> {
  const { UserService } = await import('@xylem/wire/admin');
  await channel.unary(UserService.endShare, { host, runId: '' }, deadlineMs);
  return `ended the share ${escapeUnprintable(host)}\n`;
}

export function addShareCommand(program: Command, terminal: Terminal): void {
  const group = addCommandGroup(program, 'share', 'give a web server on this machine an HTTPS address');
  group.addHelpText('after', SHARE_EXAMPLES);
  withConnectionOptions(group.command('start <port>', { isDefault: true }))
    .description('share a local port until you press Ctrl-C (default subcommand)')
    .option('--name <name>', 'first part of the host name (default: the port)', readShareName)
    .option('--under <domain>', 'domain of the host name, if the policy gives you several', foldCase)
    .option('--to <subject>', 'also admit user:NAME, group:NAME or everyone, after a sign-in (repeatable)', append)
    .option('--key', 'also admit clients that have the printed key, which stays the same from run to run')
    .option('--new-key', 'like --key, but replace the key')
    .option('--public', 'admit anyone, without a sign-in or a key')
    .option('--json', 'print the address and each request as one line of JSON')
    .action(async (text: string, flags: ShareFlags, self: Command) => {
      const port = readSharedPort(text);
      const { runShare } = await import('./run.ts');
      await runShare(port, flags, connectionFlags(self), terminal);
    });
  withAdminOptions(group.command('ls'))
    .description('list your running shares; administrators and auditors see those of all users')
    .option(...JSON_OPTION)
    .action((flags: JsonFlag, self: Command) => printFromRegistry(terminal, self, (each) => listShares(each, flags)));
  withAdminOptions(group.command('rm <host>'))
    .description('end a share and close its connections; administrators may end those of all users')
    .action((text: string, _: unknown, self: Command) => {
      const host = readShareHost(text);
      return printFromRegistry(terminal, self, (registry) => endShare(registry, host));
    });
}
