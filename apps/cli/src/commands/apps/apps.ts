import { randomBytes } from 'node:crypto';
import { escapeUnprintable, listFirst, quoteAscii, quoteShellWord } from '@xylem/base';
import { formatColumns } from '@xylem/status';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { Option } from 'commander';
import type { Command } from 'commander';
import type { Registry } from '@xylem/client/admin/admin-client';
import { selectAdminDirectory } from '@xylem/client/admin/admin-route';
import { addClientCommand, addCommandGroup, adminFlags, append, connectionFlags } from '@xylem/client/options/common';
import { loadClientConfig } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatFinding } from '@xylem/client/terminal/finding';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import { withProgress } from '@xylem/client/terminal/progress';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { outdatedServerError } from '@xylem/client/cluster/status-error';
import { selectSharingClient } from '../../shared/admin/local-admin.ts';
import { awaitCertificate } from './certificate.ts';
import { checkApp } from './checks.ts';
import { createCommandAdder } from './subcommand.ts';
import { describeTraffic, fetchTraffic } from './traffic.ts';
import { readHost } from './host-argument.ts';
import { addHttp2Command, suggestHttp2 } from './http2.ts';
import { addOpenIdCommand, describeOpenIdClient } from './openid.ts';
import {
  ADMIN_DIR_OPTION,
  CERTIFICATE_OPTION,
  appendSource,
  describeSources,
  explainPrivateSources,
} from '../../shared/publications/options.ts';
import { openPublicAccess } from './public-access.ts';
import { describeKey, publish, unpublish } from '../../shared/publications/publications.ts';
import type { PublishFlags } from '../../shared/publications/publications.ts';
import { warningLines } from '../../shared/output/warnings.ts';

const MAX_NAMED_USERS = 10;

/** Maps each key of an app's policy entry to its flag and help text. */
const APP_OPTIONS = {
  title: ['--title <text>', "name on the app's tile and on its sign-in page, which anyone can see"],
  signInTtl: ['--sign-in-ttl <duration>', 'keep browsers signed in to this app alone for this long, at most 30d'],
  formPostOrigins: [
    '--form-post-origin <origin|hidden>',
    "origin of an identity provider that may post forms to the app, for the app's own single sign-on; hidden accepts any website that hides its origin (repeatable)",
  ],
  formPostPaths: ['--form-post-path <path>', 'accept posts from --form-post-origin only at this path (repeatable)'],
  corsOrigins: ['--cors-origin <origin>', 'origin whose pages may call the app as the user (repeatable)'],
  embedOrigins: ['--embed-origin <origin>', "origin whose pages may embed the app's frames and pictures (repeatable)"],
  cookieDomain: [
    '--cookie-domain <domain>',
    'domain for which the app may set cookies, which every host in it receives',
  ],
  hostHeader: ['--host-header <host>', 'Host header to send to the app'],
  missingKeyStatus: [
    '--missing-key-status <400|401>',
    "status for programs without a valid key: 400 for Nextcloud's clients, 401 for those that imitate Safari",
  ],
  pin: ['--pin <sha256:...>', "fingerprint of an HTTPS upstream's certificate (repeatable)"],
  protocol: ['--protocol <http1|http2>', 'HTTP version of the requests that are sent to the app'],
} as const;

const EXAMPLES = `
Examples:
  xylem apps add photos.example.com photos.home:2283            add an app that requires sign-in
  xylem apps set photos.example.com --open-to group:family      let a group open it
  xylem apps add '*.preview.example.com' ingress.berlin:80      add all direct subdomains
  xylem apps set shop.example.com --route /api=api.home:8080    send one path to another node
  xylem apps share photos.example.com --for 7d                  print a link for a guest
  xylem apps share git.example.com --name ci --path /api/hooks  print a key for a webhook`;

export function addAppsCommand(program: Command, terminal: Terminal): void {
  const group = addCommandGroup(program, 'apps', 'give web apps a host name, with sign-in or a share link').addHelpText(
    'after',
    EXAMPLES,
  );
  const add = createCommandAdder(group, terminal);
  const put = (registry: Registry, self: Command): Promise<string> => putApp(registry, self, terminal);
  withAppOptions(add('add <host> <node.site:port>', 'add an app, and check its name, certificate and upstream', put));
  add('ls', 'list all apps; to see only those that you may open, run xylem ls', listApps);
  add('show <host>', 'check an app, and show its options, users, keys and recent requests', (registry, self) =>
    showApp(registry, self, false),
  );
  withAppOptions(
    add('set <host> [node.site:port]', "change an app; changing its node, port or routes revokes the app's keys", put),
  )
    .option('--no-public', 'undo --public')
    .option('--disallow <user|group:name>', 'undo an --open-to or --allow (repeatable)', append)
    .option(
      '--unset <option>',
      "remove an option or a route's path, named as in the output of xylem apps show (repeatable)",
      append,
    );
  add('rm <host>', 'remove an app, with its keys and its OpenID client', async ({ channel, deadlineMs }, self) => {
    const host = readHost(self);
    const { change } = await channel.unary(AdminService.removeApp, { host }, deadlineMs);
    reportChange(change, terminal);
    return self.opts<JsonFlag>().json === true
      ? formatJsonOutput({ host, revokedKeys: change?.revokedKeys })
      : `removed the app ${host}\n`;
  });
  addHttp2Command(group, terminal);
  addOpenIdCommand(group, terminal);
  addClientCommand(group, 'share <host>', 'print a share link and key, which open the app without a sign-in')
    .option('--for <duration>', 'lifetime of the key, at most 366d (default: 90d)')
    .option('--name <name>', 'name of the key in lists and the audit log (default: generated)')
    .option('--path <prefix>', 'limit the key to this path and those below it')
    .option('--source <cidr>', 'limit the key to this IP address or network (repeatable)', appendSource)
    .option(...CERTIFICATE_OPTION)
    .option(...ADMIN_DIR_OPTION)
    .option(...JSON_OPTION)
    .action(async (_: string, flags: PublishFlags & { readonly name?: string }, self: Command) => {
      const kind = flags.certificate === undefined ? 'link' : 'device';
      const [at, key] = [readHost(self), flags.name ?? `${kind}-${randomBytes(3).toString('hex')}`];
      await publish(selectSharingClient(connectionFlags(self)), { at, to: '' }, { ...flags, key }, terminal);
      if (flags.json !== true) terminal.out(`To revoke it: xylem apps unshare ${at} ${key}\n`);
    });
  addClientCommand(group, 'unshare <host> <key>', 'revoke a key by its name, and close its connections')
    .option(...ADMIN_DIR_OPTION)
    .action(async (_: string, key: string, _flags: unknown, self: Command) =>
      terminal.out(await unpublish(selectSharingClient(connectionFlags(self)), readHost(self), key)),
    );
}

function withAppOptions(command: Command): Command {
  command
    .option('--open-to <user|group:name>', 'let this user or group open the app, and nothing else (repeatable)', append)
    .option(
      '--allow <user|group:name>',
      "let this user or group reach the app's whole port, also with xylem forward (repeatable)",
      append,
    )
    .option(
      '--route <path=node.site:port>',
      'send this path, and those below it, to another upstream (repeatable)',
      append,
    )
    .option(
      '--exclusive',
      "close the app's port to direct connections; an app that relies on Xylem-User receives it only then",
    )
    .option(
      '--plain-identity-headers',
      'send Xylem-User although the port is open, so that anyone who reaches the port can forge it',
    )
    .option(
      '--webdav',
      'save a refused attempt in each copy or rename, on a WebDAV server that ignores X-Forwarded-Proto',
    )
    .option('--public', 'let anyone open the app without a sign-in; for an app with a login of its own')
    .option(
      '--source <cidr>',
      'with --public: only from this IP address or network, while everyone else signs in (repeatable); any removes the limit',
      appendSource,
    );
  for (const [flags, description] of Object.values(APP_OPTIONS)) command.option(flags, description, append);
  return command;
}

async function putApp(registry: Registry, self: Command, terminal: Terminal): Promise<string> {
  const {
    allow = [],
    openTo = [],
    disallow = [],
    unset = [],
    route = [],
    source,
    ...flags
  } = self.opts<Partial<Record<string, string[]>>>();
  const { public: isPublic } = self.opts<{ public?: boolean }>();
  if (source !== undefined && isPublic !== true)
    throw new CommandError(
      STATUS.usage,
      '--source limits --public; add --public, or limit a key: xylem apps share HOST --source CIDR',
    );
  const given = Object.entries(APP_OPTIONS).flatMap(([name, [usage]]) => {
    const values = flags[new Option(usage).attributeName()];
    return values === undefined ? [] : { name, values };
  });
  const options = [...unset.map((name) => ({ name, values: [] })), ...given, ...route.map(parseRoute)];
  for (const name of ['exclusive', 'plainIdentityHeaders', 'webdav'])
    if (name in flags) options.push({ name, values: ['true'] });
  const request = {
    host: readHost(self),
    upstream: self.args[1] ?? '',
    options,
    allow,
    openTo,
    disallow,
    isUpdate: self.name() === 'set',
    ...(isPublic === true && { mustBeShareable: true }),
  };
  const editsPolicy = request.upstream !== '' || options.length + allow.length + openTo.length + disallow.length > 0;
  if (!editsPolicy && isPublic === undefined)
    throw new CommandError(STATUS.usage, 'nothing to change; see: xylem apps set --help');
  const access = isPublic === undefined ? undefined : await openPublicAccess(adminFlags(self), request.host);
  // The app becomes private first and public last, so that visitors never see a mix of old and new options.
  if (isPublic === false) {
    if (editsPolicy) await checkChange(registry, request, terminal);
    await access?.makePrivate();
  }
  if (editsPolicy)
    reportChange((await registry.channel.unary(AdminService.putApp, request, registry.deadlineMs)).change, terminal);
  if (isPublic === true)
    await access?.makePublic(source).catch((error: unknown) => {
      const retry = ['xylem apps set', request.host, '--public', ...(source ?? []).map((each) => `--source ${each}`)];
      if (editsPolicy) terminal.note(`the app was saved, but --public failed; to try again, run: ${retry.join(' ')}\n`);
      throw error;
    });
  terminal.note(explainPrivateSources(source));
  return showApp(registry, self, true);
}

function parseRoute(text: string): admin.AppOption {
  const [, name, upstream] = /^(\/[^=]*)=(.+)$/.exec(text) ?? [];
  if (name !== undefined && upstream !== undefined) return { name, values: [upstream] };
  throw new CommandError(
    STATUS.usage,
    `invalid route ${quoteAscii(text)}; write a path and its upstream, as in --route /api=api.berlin:8080`,
  );
}

/** Rejects if the registry would refuse a change. */
async function checkChange(
  { channel, deadlineMs }: Registry,
  app: admin.PutAppRequest,
  terminal: Terminal,
): Promise<void> {
  const { policyVersion } = await channel.unary(AdminService.getApp, { host: app.host }, deadlineMs);
  // A registry of 0.8 reports no version, and cannot check a change without making it.
  if (policyVersion === undefined) return;
  const { managedBy, lines } = await channel.unary(AdminService.editPolicy, { app, checkOnly: true }, deadlineMs);
  reportChange({ managedBy, lines, revokedKeys: [], warnings: [] }, terminal);
}

/** Prints a change's warnings and revoked keys. Throws a CommandError if `xylem apply` manages the policy. */
function reportChange(change: admin.AppChange | undefined, terminal: Terminal): void {
  const { managedBy = '', lines = [], revokedKeys = [], warnings = [] } = change ?? {};
  if (managedBy !== '') {
    const cause = `nothing was changed, because files manage the policy (owner: ${managedBy}); make this change there, and run xylem apply:`;
    throw new CommandError(STATUS.failed, [cause, ...lines].map(escapeUnprintable).join('\n'));
  }
  terminal.note(warningLines(warnings));
  if (revokedKeys.length > 0) terminal.note(`revoked its keys: ${escapeUnprintable(revokedKeys.join(', '))}\n`);
}

async function listApps({ channel, deadlineMs }: Registry, self: Command): Promise<string> {
  const pages = await fetchAllPages((page) => channel.unary(AdminService.listApps, page, deadlineMs));
  const apps = pages.flatMap((page) => page.apps);
  if (self.opts<JsonFlag>().json === true) return formatJsonOutput({ apps });
  if (apps.length === 0) return 'there are no apps; add one: xylem apps add HOST NODE.SITE:PORT\n';
  const rows = apps.map(({ host, url, upstream, routes, keys, upstreamProblem, certificateProblem, rulesProblem }) => [
    url,
    [upstream, ...routes.map((route) => `${route.path}=${route.upstream}`)].join(' '),
    String(keys.filter(({ isValid }) => isValid).length),
    upstreamProblem + certificateProblem + rulesProblem === ''
      ? ''
      : `has a problem; see: xylem apps show ${quoteShellWord(host)}`,
  ]);
  return `${formatColumns([['URL', 'UPSTREAM', 'KEYS', ''], ...rows.map((row) => row.map(escapeUnprintable))]).join('\n')}\n`;
}

/** @param mayWait Whether to wait for a certificate that is already being ordered. */
async function showApp(registry: Registry, self: Command, mayWait: boolean): Promise<string> {
  const { app, root, users, userCount, portUsers, portUserCount, http2 } = await withProgress(
    'waiting for the certificate',
    awaitCertificate(registry, readHost(self), mayWait),
  );
  if (app === undefined) throw new CommandError(STATUS.protocol, 'the registry did not describe the app');
  if (portUserCount === undefined && 'openTo' in self.opts())
    throw outdatedServerError('--open-to was ignored, but all other changes were made');
  const login =
    selectAdminDirectory(adminFlags(self)) === undefined ? loadClientConfig(connectionFlags(self)) : undefined;
  // The checks send a request of their own, which would otherwise always be counted.
  const traffic = self.name() === 'show' ? await fetchTraffic(app.host, login) : undefined;
  const findings = await checkApp(app, root, login);
  if (self.opts<JsonFlag>().json === true)
    return formatJsonOutput({
      ...app,
      users,
      userCount,
      ...(portUserCount !== undefined && { portUsers, portUserCount }),
      findings,
      traffic,
    });
  const nobody = `nobody; to add someone: xylem apps set ${quoteShellWord(app.host)} --open-to USER`;
  const lines = [
    `${app.url} leads to ${app.upstream}`,
    ...app.routes.map(({ path, upstream }) => `${path} leads to ${upstream}`),
    `may sign in: ${userCount === 0 ? nobody : listFirst(users, MAX_NAMED_USERS, userCount)}`,
    ...(portUserCount === undefined
      ? []
      : [`may reach the port directly: ${listFirst(portUsers, MAX_NAMED_USERS, portUserCount) || 'nobody'}`]),
    ...describeIdentityHeaders(app),
    ...(traffic === undefined ? [] : [describeTraffic(traffic)]),
    ...app.options.map(({ name, values }) => `${name}: ${values.join(', ')}`),
    ...app.keys.map(describeAppKey),
    ...describeOpenIdClient(app.openidClient),
    ...suggestHttp2(app, http2),
  ];
  return `${lines.map(escapeUnprintable).join('\n')}\n\n${findings.map(formatFinding).join('')}`;
}

function describeIdentityHeaders({ host, identityHeaders = '' }: admin.App): readonly string[] {
  const close = `xylem apps set ${quoteShellWord(host)} --exclusive`;
  const texts: Partial<Record<string, string>> = {
    signed: `only the signed Xylem-Assertion; an app that relies on Xylem-User does not work until its port is closed: ${close}`,
    plain: 'Xylem-Assertion, Xylem-User and others',
    forgeable: `Xylem-Assertion, Xylem-User and others; anyone who reaches the port can forge Xylem-User, until you close it: ${close}`,
  };
  const text = texts[identityHeaders];
  return text === undefined ? [] : [`identity headers: ${text}`];
}

function describeAppKey(key: admin.AppKey): string {
  const { user, expiresAt, isValid } = key;
  const ended =
    Date.parse(expiresAt) > Date.now()
      ? `suspended, because the policy no longer lets ${user} share the app`
      : `expired ${expiresAt}`;
  if (key.isPublic === true)
    return `public${describeSources(key.sources)}, by ${user}: ${isValid ? 'no sign-in is needed' : ended}`;
  return `${describeKey(key)}, by ${user}: ${isValid ? `until ${expiresAt}` : ended}`;
}
