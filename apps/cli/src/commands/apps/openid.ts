import { escapeUnprintable } from '@xylem/base';
import type { Registry } from '@xylem/client/admin/admin-client';
import { addCommandGroup, append } from '@xylem/client/options/common';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { formatApproximateDuration } from '@xylem/status';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { warnIfManaged } from '../../shared/admin/preview.ts';
import { checkIssuer } from './checks.ts';
import { createCommandAdder } from './subcommand.ts';
import { readHost } from './host-argument.ts';
import { warningLines } from '../../shared/output/warnings.ts';

interface ClientFlags extends JsonFlag {
  readonly redirect?: string[];
  readonly newSecret?: boolean;
  readonly secret: boolean;
}

const REDIRECT = '--redirect <path|url>';
const NO_SECRET = [
  '--no-secret',
  'require PKCE instead of a secret, for an app that runs in the browser or on a phone',
] as const;
const EXAMPLE = `
Example:
  xylem apps openid add git.example.com --redirect /user/oauth2/xylem/callback`;

export function addOpenIdCommand(apps: Command, terminal: Terminal): void {
  const group = addCommandGroup(
    apps,
    'openid',
    "let an app sign its users in with Xylem's OpenID provider",
  ).addHelpText('after', EXAMPLE);
  const add = createCommandAdder(group, terminal);
  const put = (registry: Registry, self: Command): Promise<string> => putClient(registry, self, terminal);
  add('add <host>', 'create a client for an app, and print its issuer, ID and secret', put)
    .requiredOption(REDIRECT, "the app's exact callback address, or its path at the app's own URL (repeatable)", append)
    .option(...NO_SECRET);
  add('set <host>', "change an app's client", put)
    .option(REDIRECT, 'replace all callback addresses (repeatable)', append)
    .option('--new-secret', 'replace the secret; the old one stops working at once')
    .option(...NO_SECRET);
  add('rm <host>', "remove an app's client, and revoke its tokens", async (registry, self) => {
    const { channel, deadlineMs } = registry;
    const host = readHost(self);
    await warnIfManaged(registry, { kind: 'OpenIdClient', name: host }, terminal);
    const { removed } = await channel.unary(AdminService.removeOpenIdClient, { host }, deadlineMs);
    if (!removed) throw new CommandError(STATUS.noHost, `${host} has no OpenID client; see: xylem apps show ${host}`);
    return self.opts<JsonFlag>().json === true
      ? formatJsonOutput({ host, removed })
      : `removed the OpenID client of ${host}\n`;
  });
}

async function putClient(registry: Registry, self: Command, terminal: Terminal): Promise<string> {
  const { redirect: redirectUris = [], newSecret: replacesSecret = false, json } = self.opts<ClientFlags>();
  const hasNoSecret = !self.opts<ClientFlags>().secret;
  if (redirectUris.length === 0 && !replacesSecret && !hasNoSecret)
    throw new CommandError(STATUS.usage, 'nothing to change; give --redirect, --new-secret or --no-secret');
  if (replacesSecret && hasNoSecret) throw new CommandError(STATUS.usage, 'give either --new-secret or --no-secret');
  const request = { host: readHost(self), redirectUris, replacesSecret, hasNoSecret, isUpdate: self.name() === 'set' };
  if (request.isUpdate && (redirectUris.length > 0 || hasNoSecret))
    await warnIfManaged(registry, { kind: 'OpenIdClient', name: request.host }, terminal);
  const { client, secret } = await registry.channel.unary(AdminService.putOpenIdClient, request, registry.deadlineMs);
  if (client === undefined) throw new CommandError(STATUS.protocol, 'the registry did not describe the client');
  if (hasNoSecret && client.hasNoSecret !== true)
    throw new CommandError(
      STATUS.protocol,
      `--no-secret was ignored, so the client needs a secret; upgrade the registries to 0.9 or later, and then run: xylem apps openid set ${request.host} --no-secret`,
    );
  const { issuer, clientId } = client;
  const check = await checkIssuer(issuer).catch(() => undefined);
  const warnings = [...client.warnings, ...(check?.state === 'warn' ? [check.text] : [])];
  terminal.note(warningLines(warnings));
  if (json === true) return formatJsonOutput({ ...client, warnings, ...(secret !== '' && { clientSecret: secret }) });
  if (secret !== '') terminal.note('the secret is not shown again\n');
  const lines = [
    `issuer:         ${issuer}`,
    `client ID:      ${clientId}`,
    ...(secret === '' ? [] : [`client secret:  ${secret}`]),
    ...(client.hasNoSecret === true ? ['client secret:  none; the app must use PKCE'] : []),
    ...client.redirectUris.map((uri) => `redirect:       ${uri}`),
  ];
  return `${lines.map(escapeUnprintable).join('\n')}\n`;
}

/** Returns the lines for `apps show`. */
export function describeOpenIdClient(client: admin.OpenIdClient | undefined): readonly string[] {
  const { redirectUris = [], hasNoSecret, latestFailure } = client ?? {};
  const lines = redirectUris.map((uri) => `OpenID redirect: ${uri}`);
  if (hasNoSecret === true) lines.push('OpenID secret: none; the app must use PKCE');
  if (latestFailure === undefined) return lines;
  const age = formatApproximateDuration(Math.max(0, Date.now() - Date.parse(latestFailure.failedAt)));
  return [...lines, `latest OpenID failure, ${age} ago: ${latestFailure.detail}`];
}
