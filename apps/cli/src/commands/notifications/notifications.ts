import { escapeUnprintable, isName } from '@xylem/base';
import { addCommandGroup, printFromRegistry, withAdminOptions } from '@xylem/client/options/common';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import { promptSecret, readSecretInput } from '@xylem/client/terminal/prompt';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { formatColumns } from '@xylem/status';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { Option } from 'commander';
import type { Command } from 'commander';

interface AddFlags extends JsonFlag {
  readonly format?: string;
  readonly only?: string;
  readonly secretFile?: string;
  readonly allowHttp?: boolean;
}

export function addNotificationsCommand(program: Command, terminal: Terminal): void {
  const group = addCommandGroup(program, 'notifications', 'send problems and access requests to a chat or a phone');
  // Redact URLs in usage errors. Those errors quote the offending argument, and a webhook URL is a secret.
  const output = group.configureOutput();
  group.configureOutput({ writeErr: (text) => output.writeErr?.(text.replaceAll(/https?:\/\/[^\s']+/gi, '<URL>')) });
  withAdminOptions(group.command('add <name>'))
    .description('add a receiver; its webhook URL is a secret, so it is asked for or read from standard input')
    .option(
      '--format <format>',
      "slack, teams, discord, google-chat or ntfy; default: detected from the URL's host, or else slack",
    )
    .addOption(
      new Option('--only <topic>', 'send only problems, or only access requests').choices(['problems', 'requests']),
    )
    .option('--secret-file <file>', 'file with a key that signs each payload or, for ntfy, an access token')
    .option('--allow-http', 'accept an unencrypted http:// URL, for a receiver on a network that you trust')
    .option(...JSON_OPTION)
    .allowExcessArguments()
    .action((name: string, flags: AddFlags, self: Command) => addReceiver(name, flags, self, terminal));
  withAdminOptions(group.command('ls'))
    .description('list the receivers, with the cause of any failed delivery')
    .option(...JSON_OPTION)
    .action(({ json }: JsonFlag, self: Command) =>
      printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        const receivers = (await channel.unary(AdminService.listReceivers, {}, deadlineMs)).receivers.map(describe);
        if (json === true) return formatJsonOutput({ receivers });
        if (receivers.length === 0) return 'no receivers; add one: xylem notifications add NAME\n';
        const rows = receivers.map(({ name, format, topics, createdBy, failure }) =>
          [name, format, topics.join(', '), createdBy, failure ?? '-'].map(escapeUnprintable),
        );
        return `${formatColumns([['NAME', 'FORMAT', 'RECEIVES', 'ADDED BY', 'FAILURE'], ...rows]).join('\n')}\n`;
      }),
    );
  withAdminOptions(group.command('test <name>'))
    .description('send a test message')
    .option(...JSON_OPTION)
    .action((name: string, { json }: JsonFlag, self: Command) =>
      printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        const { found, failure } = await channel.unary(AdminService.testReceiver, { name }, deadlineMs);
        if (!found) throw unknownReceiver(name);
        if (failure === '')
          return json === true ? formatJsonOutput({ name, delivered: true }) : `${name} accepted the test message\n`;
        const remedy =
          'check that the webhook exists and that the server can reach it; to change its URL or format, remove it and add it again';
        throw new CommandError(STATUS.failed, `cannot notify ${name}: ${escapeUnprintable(failure)}; ${remedy}`);
      }),
    );
  withAdminOptions(group.command('rm <name>'))
    .description('remove a receiver')
    .option(...JSON_OPTION)
    .action((name: string, { json }: JsonFlag, self: Command) =>
      printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        const { removed } = await channel.unary(AdminService.removeReceiver, { name }, deadlineMs);
        if (!removed) throw unknownReceiver(name);
        return json === true ? formatJsonOutput({ name, removed }) : `removed receiver ${name}\n`;
      }),
    );
}

async function addReceiver(name: string, flags: AddFlags, command: Command, terminal: Terminal): Promise<void> {
  const { json, format = '', only = '', secretFile, allowHttp } = flags;
  if (command.args.length > 1 || name.includes('/') || secretFile?.includes('://') === true) {
    const problem = 'a webhook URL is a secret, and other users of this machine can see arguments';
    throw new CommandError(STATUS.usage, `${problem}; give only a name, and paste the URL when asked`);
  }
  const secret = secretFile === undefined ? '' : (await readSecretInput(secretFile, 'secret')).reveal();
  const input = process.stdin.isTTY
    ? promptSecret('Webhook URL', (text) => terminal.note(text))
    : readSecretInput('-', 'webhook URL');
  const request = { name, url: (await input).reveal().trim(), format, only, secret, allowHttp };
  await printFromRegistry(terminal, command, async ({ channel, deadlineMs }) => {
    const { receiver } = await channel.unary(AdminService.addReceiver, request, deadlineMs);
    if (format === '' && receiver?.format === 'slack' && URL.parse(request.url)?.hostname !== 'hooks.slack.com')
      terminal.note(
        "xylem: the URL's host is not a known service, so it gets Slack's format; for your own ntfy server, remove the receiver and add it with --format ntfy\n",
      );
    if (json === true) return formatJsonOutput({ ...(receiver && describe(receiver)) });
    return `${escapeUnprintable(`added receiver ${name} with the format ${receiver?.format}`)}; try it: xylem notifications test ${name}\n`;
  });
}

interface ReceiverJson extends Pick<admin.Receiver, 'name' | 'format' | 'createdBy'> {
  readonly topics: readonly string[];
  readonly createdAt: string;
  readonly failure: string | null;
}

function describe({ name, format, only, createdBy, createdAtMs, failure }: admin.Receiver): ReceiverJson {
  const topics = only === '' ? ['problems', 'requests'] : [only];
  return {
    name,
    format,
    topics,
    createdBy,
    createdAt: new Date(Number(createdAtMs)).toISOString(),
    failure: failure || null,
  };
}

function unknownReceiver(name: string): CommandError {
  return new CommandError(
    STATUS.noHost,
    `there is no receiver ${isName(name) ? name : 'of that name'}; see: xylem notifications ls`,
  );
}
