import { escapeUnprintable } from '@xylem/base';
import type { Registry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import type { access } from '@xylem/wire/access';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { Argument } from 'commander';
import type { Command } from 'commander';
import { createCommandAdder } from './subcommand.ts';
import { readHost } from './host-argument.ts';

export function addHttp2Command(apps: Command, terminal: Terminal): void {
  const add = createCommandAdder(apps, terminal);
  add('http2', 'show or set whether browsers get HTTP/2 for apps and published hosts', showOrSet)
    .addArgument(new Argument('[state]', "default removes a host's own setting").choices(['on', 'off', 'default']))
    .argument('[host]', 'an app or published host (default: all that have no setting of their own)');
}

async function showOrSet({ channel, deadlineMs }: Registry, self: Command): Promise<string> {
  const [[state], host] = [self.args, readHost(self, 1)];
  if (host === '' && (state === 'default' || self.args.length > 1))
    throw new CommandError(STATUS.usage, `the host is missing; run: xylem apps http2 ${state} HOST`);
  const call =
    state === undefined
      ? channel.unary(AdminService.getHttp2, {}, deadlineMs)
      : channel.unary(AdminService.setHttp2, { state, host }, deadlineMs);
  const { setting } = await call;
  const { isEnabled = false, hosts = [] } = setting ?? {};
  if (self.opts<JsonFlag>().json === true) return formatJsonOutput({ isEnabled, hosts });
  const own = hosts.map((each) => `  ${escapeUnprintable(each.host)}: ${each.isEnabled ? 'on' : 'off'}\n`);
  return `HTTP/2 to browsers: ${isEnabled ? 'on' : 'off'}\n${own.sort().join('')}`;
}

/** Returns the line of `xylem apps show` for an app whose browsers get HTTP/1.1. */
export function suggestHttp2(
  { host, options }: Pick<admin.App, 'host' | 'options'>,
  setting: access.Http2Setting | undefined,
): readonly string[] {
  if (setting === undefined) return [];
  const own = setting.hosts.find((each) => each.host === host);
  if (own !== undefined)
    return own.isEnabled ? [] : [`HTTP/2 to browsers: off for this app; to undo: xylem apps http2 default ${host}`];
  if (setting.isEnabled || options.some(({ name, values }) => name === 'protocol' && values[0] === 'http2')) return [];
  return ['HTTP/2 to browsers: off; to load the pages of all apps faster: xylem apps http2 on'];
}
