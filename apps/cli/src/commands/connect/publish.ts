import { isIPv6 } from 'node:net';
import { formatTarget, foldCase, isUdp, parsePort, formatPort, escapeUnprintable } from '@xylem/base';
import { formatColumns } from '@xylem/status';
import { sendPublishRequest } from '@xylem/api';
import type { PublishResponse, PublishRequest } from '@xylem/api';
import type { Command, CommandOptions } from 'commander';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { loadClientConfig } from '@xylem/client/profiles/config';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { connectionFlags, withConnectionOptions } from '@xylem/client/options/common';
import { readTarget } from '@xylem/client/terminal/parse-target';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { toRegistryRequestError } from '@xylem/client/cluster/registry-error';

/** Parses `[port|host name:]<node>.<site>:<port>`. Throws a CommandError if it is invalid. */
function readPublication(text: string): { readonly at: string; readonly to: string } {
  const [, at = '', to = text] = /^([^:]+):([^:]*\.[^:]+:.+)$/.exec(text) ?? [];
  const target = readTarget(to);
  if (target.port === 0) throw new CommandError(STATUS.usage, `missing port in ${to}; use for example ${to}:80`);
  // As in Docker, a single /udp suffix applies to both ports.
  const port = parsePort(isUdp(target.port) && /^\d+$/.test(at) ? `${at}/udp` : at);
  return { at: port === undefined ? foldCase(at) : String(formatPort(port)), to: formatTarget(target) };
}

/** Publishes a node's port and returns a message with the public address. */
async function publish(config: ClientConfig, text: string, json: boolean): Promise<string> {
  const { at: wanted, to } = readPublication(text);
  const { at, root } = await requestPublication(config, { at: wanted, to });
  if (json) return formatJsonOutput({ at: addressAt(config, root, at), to });
  return `${escapeUnprintable(to)} is published at ${addressAt(config, root, at)}\n`;
}

/** Returns the output of `xylem publish ls`. */
async function listPublished(config: ClientConfig, json: boolean): Promise<string> {
  const { published, root } = await requestPublication(config, {});
  const rows = published.map(({ at, to, user }) => ({ at: addressAt(config, root, at), to, user }));
  if (json) return formatJsonOutput({ published: rows });
  if (rows.length === 0) return 'nothing is published\n';
  return `${formatColumns([['AT', 'NODE', 'BY'], ...rows.map(({ at, to, user }) => [at, to, user].map(escapeUnprintable))]).join('\n')}\n`;
}

/** Removes a publication. `at` is the address that `xylem publish ls` shows, or only the port. */
async function unpublish(config: ClientConfig, at: string): Promise<string> {
  const place = /^https:\/\/([^:/]+)/.exec(at)?.[1] ?? /:([^:]+)$/.exec(at)?.[1] ?? at;
  await requestPublication(config, { remove: place });
  return `stopped publishing ${escapeUnprintable(place)}\n`;
}

/** Formats the public address of a publication. */
function addressAt({ root: [known = ''] }: ClientConfig, host: string, at: string): string {
  const [, knownHost = '', port = ''] = /^(.*):(\d+)$/.exec(known) ?? [];
  const shownHost = host || knownHost;
  if (parsePort(at) !== undefined)
    return escapeUnprintable(`${isIPv6(shownHost) ? `[${shownHost}]` : shownHost}:${at}`);
  return escapeUnprintable(`https://${at}${port === '443' ? '' : `:${port}`}`);
}

async function requestPublication(config: ClientConfig, publication: PublishRequest): Promise<PublishResponse> {
  try {
    return await sendPublishRequest(config.identityDir, publication, proxyTo);
  } catch (error) {
    throw toRegistryRequestError(error);
  }
}

const PUBLISH_EXAMPLES = `
Examples:
  xylem publish game.berlin:25565                  publish on a free port of the root cluster and print it
  xylem publish 20053:dns.berlin:53/udp            publish on UDP port 20053
  xylem publish demo.apps.example:web.berlin:80    publish a website that needs no sign-in
  xylem publish rm 20053                           stop publishing port 20053`;

/** Registers `xylem publish`. */
export function addPublishCommand(program: Command, terminal: Terminal): void {
  const group = program
    .command('publish')
    .description('expose a node publicly, to people without the xylem client')
    .helpCommand(false)
    .addHelpText('after', PUBLISH_EXAMPLES);
  const command = (name: string, description: string, options?: CommandOptions): Command => {
    return withConnectionOptions(group.command(name, options)).description(description);
  };
  command('add <[port|host:]node.site:port>', 'publish a port of a node until you remove it (default subcommand)', {
    isDefault: true,
  })
    .option(...JSON_OPTION)
    .action(async (what: string, { json }: JsonFlag, self: Command) => {
      terminal.out(await publish(loadClientConfig(connectionFlags(self)), what, json === true));
    });
  command('ls', 'list your published ports and hosts; administrators see those of all users')
    .option('--json', 'print as JSON')
    .action(async (options: { json?: boolean }, self: Command) => {
      terminal.out(await listPublished(loadClientConfig(connectionFlags(self)), options.json === true));
    });
  command('rm <port|host>', 'stop publishing a port or host and close its connections').action(
    async (at: string, _: unknown, self: Command) => {
      terminal.out(await unpublish(loadClientConfig(connectionFlags(self)), at));
    },
  );
}
