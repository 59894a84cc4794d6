import { formatTarget, foldCase, isUdp, parsePort, formatPort, escapeUnprintable } from '@xylem/base';
import { formatColumns } from '@xylem/status';
import type { PublishResponse } from '@xylem/api';
import type { Command, CommandOptions } from 'commander';
import { loadClientConfig } from '@xylem/client/profiles/config';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { connectionFlags, withConnectionOptions } from '@xylem/client/options/common';
import { readTarget } from '@xylem/client/terminal/parse-target';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { selectSharingClient } from '../../shared/admin/local-admin.ts';
import { addressAt } from '../../shared/output/public-address.ts';
import {
  CERTIFICATE_OPTION,
  ADMIN_DIR_OPTION,
  appendSource,
  describeSources,
} from '../../shared/publications/options.ts';
import { requestPublication } from '../../shared/publications/request.ts';
import { publish, describeCertificateWaits, describeKey, unpublish } from '../../shared/publications/publications.ts';
import type { PublishFlags } from '../../shared/publications/publications.ts';

/** Parses `[port|host name:]<node>.<site>:<port>`. Throws a CommandError if it is invalid. */
function readPublication(text: string): { readonly at: string; readonly to: string } {
  const [, at = '', to = text] = /^([^:]+):([^:]*\.[^:]+:.+)$/.exec(text) ?? [];
  const target = readTarget(to);
  if (target.port === 0) throw new CommandError(STATUS.usage, `missing port in ${to}; use for example ${to}:80`);
  // As in Docker, a single /udp suffix applies to both ports.
  const port = parsePort(isUdp(target.port) && /^\d+$/.test(at) ? `${at}/udp` : at);
  return { at: port === undefined ? foldCase(at) : String(formatPort(port)), to: formatTarget(target) };
}

async function listPublished(config: ClientConfig, json: boolean, terminal: Terminal): Promise<string> {
  const { published, root } = await requestPublication(config, {});
  const all = published.map((each) => ({ ...each, at: addressAt(config, root, each.at) }));
  if (json) return formatJsonOutput({ published: all });
  terminal.note(describeCertificateWaits(published));
  if (all.length === 0) return 'nothing is published\n';
  const rows = all.flatMap(({ at, to, user, keys, passthrough, sources, isSuspended, expiresAt = '-' }) =>
    (passthrough === true ? ['anyone, with TLS passthrough'] : describeClients(keys)).map((clients) =>
      [
        isSuspended === true ? `${at} (suspended)` : at,
        to,
        user,
        sources === undefined ? clients : `${clients}, only${describeSources(sources)}`,
        expiresAt,
      ].map(escapeUnprintable),
    ),
  );
  const isLimited = all.some(({ keys, passthrough, sources }) => (keys ?? passthrough ?? sources) !== undefined);
  const width = all.some(({ expiresAt }) => expiresAt !== undefined) ? 5 : isLimited ? 4 : 3;
  return `${formatColumns([['AT', 'NODE', 'BY', 'FOR', 'UNTIL'], ...rows].map((row) => row.slice(0, width))).join('\n')}\n`;
}

function describeClients(keys: PublishResponse['published'][number]['keys']): readonly string[] {
  if (keys === undefined) return ['anyone'];
  if (keys.length === 0) return ['nobody (no keys)'];
  return keys.map((key) =>
    key.isPublic === true
      ? `anyone${describeSources(key.sources)}`
      : `${describeKey(key)}, ${Date.parse(key.expiresAt) > Date.now() ? 'until' : 'expired'} ${key.expiresAt}`,
  );
}

/** Rejects a repeated `--key`. Otherwise `rm --key a --key b` would silently leave the first key valid. */
function once(name: string, earlier: string | undefined): string {
  if (earlier === undefined) return name;
  throw new CommandError(STATUS.usage, '--key was given twice; run the command once for each key');
}

const PUBLISH_EXAMPLES = `
Examples:
  xylem publish game.berlin:25565                  publish on a free port of the root cluster and print it
  xylem publish 20053:dns.berlin:53/udp            publish on UDP port 20053
  xylem publish demo.apps.example:web.berlin:80    publish a website that needs no sign-in
  xylem publish web.berlin:80 --for 2h             publish for two hours
  xylem publish ci.apps.example:ci.berlin:80 --key github
                                                   publish it only for clients with this key
  xylem publish rm 20053                           stop publishing port 20053`;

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
    .option(
      '--key <name>',
      'create and print an access key with this name; clients then need a key to reach the published host',
      once,
    )
    .option(
      '--for <duration>',
      'end the publication after this time, at most 366d; with --key, end that key instead (default: 90d)',
    )
    .option('--path <prefix>', 'limit the key to this path and those below it')
    .option(...CERTIFICATE_OPTION)
    .option(
      '--source <cidr>',
      'admit only this IP address or network (repeatable); with --key, limit that key; any removes the limit',
      appendSource,
    )
    .option(
      '--passthrough',
      "forward the host name's TLS connections without decrypting them; the node must serve its own certificate",
    )
    .option(...JSON_OPTION)
    .action(async (what: string, flags: PublishFlags, self: Command) => {
      await publish(loadClientConfig(connectionFlags(self)), readPublication(what), flags, terminal);
    });
  command('ls', 'list your published ports and hosts; administrators see those of all users')
    .option(...ADMIN_DIR_OPTION)
    .option('--json', 'print as JSON')
    .action(async (options: { json?: boolean }, self: Command) => {
      terminal.out(await listPublished(selectSharingClient(connectionFlags(self)), options.json === true, terminal));
    });
  command('rm <port|host>', 'stop publishing a port or host and close its connections')
    .option('--key <name>', 'revoke only this key', once)
    .option(...ADMIN_DIR_OPTION)
    .action(async (at: string, { key }: PublishFlags, self: Command) => {
      terminal.out(await unpublish(selectSharingClient(connectionFlags(self)), at, key));
    });
}
