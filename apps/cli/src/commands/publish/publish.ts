import { isIPv6 } from 'node:net';
import { formatTarget, foldCase, isUdp, parsePort, formatPort, escapeUnprintable } from '@xylem/base';
import { formatHostPort, isPrivateAddress } from '@xylem/net';
import { formatColumns } from '@xylem/status';
import { PUBLIC_KEY_NAME, parseSourceList, sendPublishRequest, SHARE_LINK_PATH } from '@xylem/api';
import type { PublishResponse, PublishRequest, NewPublicationKey } from '@xylem/api';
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
import { isKeyFieldUnknown, isUnknownToRelease05, isUnknownToRelease06 } from '@xylem/client/compat/publish-request';
import { fetchNodes } from '@xylem/client/cluster/requestable-nodes';
import { readSeconds } from '../../shared/admin/workload-options.ts';
import { selectSharingClient } from '../../shared/admin/local-admin.ts';
import { findTlsTermination } from '../apps/checks.ts';
import { prepareCertificateFile } from './certificate-file.ts';

type ListedKey = NonNullable<PublishResponse['published'][number]['keys']>[number];

export const CERTIFICATE_OPTION = [
  '--certificate <file.p12>',
  'make the key a client certificate, and write it to this new file',
] as const;

export const ADMIN_DIR_OPTION = [
  '--admin-dir <directory>',
  "use the local administrator's credentials in this directory instead of your login",
] as const;

/** Collects the values of `--source`. Throws a CommandError, before the command has changed anything. */
export function appendSource(text: string, earlier: readonly string[] = []): string[] {
  const parsed = parseSourceList([...earlier, text]);
  if ('problem' in parsed) throw new CommandError(STATUS.usage, escapeUnprintable(parsed.problem));
  return [...earlier, text];
}

/** Parses `[port|host name:]<node>.<site>:<port>`. Throws a CommandError if it is invalid. */
function readPublication(text: string): { readonly at: string; readonly to: string } {
  const [, at = '', to = text] = /^([^:]+):([^:]*\.[^:]+:.+)$/.exec(text) ?? [];
  const target = readTarget(to);
  if (target.port === 0) throw new CommandError(STATUS.usage, `missing port in ${to}; use for example ${to}:80`);
  // As in Docker, a single /udp suffix applies to both ports.
  const port = parsePort(isUdp(target.port) && /^\d+$/.test(at) ? `${at}/udp` : at);
  return { at: port === undefined ? foldCase(at) : String(formatPort(port)), to: formatTarget(target) };
}

export interface PublishFlags extends JsonFlag {
  readonly key?: string;
  readonly for?: string;
  readonly path?: string;
  readonly passthrough?: boolean;
  /** Limits the key if there is one, and otherwise the publication. */
  readonly source?: string[];
  readonly certificate?: string;
}

/** Publishes a node's port or, if `to` is empty, creates a key for an app. Prints the address and any new key. */
export async function publish(
  config: ClientConfig,
  place: { readonly at: string; readonly to: string },
  flags: PublishFlags,
  terminal: Terminal,
): Promise<void> {
  const key = readKey(flags);
  if (flags.certificate !== undefined) await assertPassesCertificates(config);
  const file = flags.certificate === undefined ? undefined : await prepareCertificateFile(flags.certificate);
  const response = await requestPublication(config, {
    ...place,
    passthrough: flags.passthrough,
    ...(key === undefined ? { sources: flags.source } : { key: { ...key, publicKeyHash: file?.publicKeyHash } }),
  });
  const password = await file?.write(
    `${flags.key} at ${response.at}`,
    new Date(findNewKey(response, flags)?.expiresAt ?? Date.now()),
  );
  const to = place.to || (response.published.find(({ at }) => at === response.at)?.to ?? '');
  terminal.out(describePublished(config, response, to, flags, password));
  terminal.note(explainPrivateSources(flags.source));
  // Ignore a failed lookup, because the publication has already succeeded.
  const restriction = await findRestriction(config, to).catch(() => undefined);
  if (restriction !== undefined)
    terminal.note(
      `warning: ${escapeUnprintable(`${to} is ${restriction}`)} at its site, so it refuses visitors; ask its owner to ${restriction === 'locked' ? 'unlock' : 'open'} it\n`,
    );
}

async function assertPassesCertificates(config: ClientConfig): Promise<void> {
  const address = await findTlsTermination(config);
  if (address !== undefined)
    throw new CommandError(
      STATUS.failed,
      `no key was created: another program, such as Caddy, nginx or a CDN, terminates TLS at ${address}, so no client certificate would reach Xylem; omit --certificate, or, if devices can reach the server's own TLS port, log in at that port and repeat the command`,
    );
}

async function findRestriction(config: ClientConfig, to: string): Promise<string | undefined> {
  const { leaf, node } = readTarget(to);
  const { leaves } = await fetchNodes(config, leaf);
  return leaves.flatMap(({ nodes }) => nodes).find(({ name }) => name === node)?.restriction;
}

/** Makes an app public. Without `sources`, an app that is public already keeps its limit. */
export async function makePublic(config: ClientConfig, host: string, sources: string[] | undefined): Promise<void> {
  const key = { name: PUBLIC_KEY_NAME, ttlSeconds: 0, isPublic: true, sources };
  await requestPublication(config, { at: host, to: '', key });
}

/** Does nothing if the app is not public. */
export async function makePrivate(config: ClientConfig, host: string): Promise<void> {
  const { published } = await requestPublication(config, {});
  const entries = published
    .flatMap(({ at, keys = [] }) => (at === host ? keys : []))
    .filter(({ isPublic }) => isPublic);
  for (const key of new Set(entries.map(({ name }) => name))) await requestPublication(config, { remove: host, key });
}

function findNewKey({ at, published }: PublishResponse, flags: PublishFlags): ListedKey | undefined {
  return published
    .flatMap((each) => (each.at === at ? (each.keys ?? []) : []))
    .find(({ name, expiresAt }) => name === flags.key && Date.parse(expiresAt) > Date.now());
}

/** Returns text to append, or an empty string if there is no limit. */
export function describeSources(sources: readonly string[] = []): string {
  return sources.length === 0 ? '' : ` from ${sources.join(', ')}`;
}

/** Returns a note if a limit names a private network, whose clients a server on the Internet never sees. */
export function explainPrivateSources(sources: readonly string[] = []): string {
  const found = sources.find((source) => {
    const [host = ''] = source.split('/');
    return !/^(?:127\.|::1$)/.test(host) && isPrivateAddress(formatHostPort({ host, port: 0 }));
  });
  if (found === undefined) return '';
  return `note: ${escapeUnprintable(found)} is a private network, so it matches only if the server is on that network or a connected one; otherwise, name the network's public address\n`;
}

/** @param password That of the certificate's file, if the key is a certificate. */
function describePublished(
  config: ClientConfig,
  response: PublishResponse,
  to: string,
  flags: PublishFlags,
  password: string | undefined,
): string {
  const { at, root, secret, published } = response;
  const address = addressAt(config, root, at);
  const own = published.filter((each) => each.at === at);
  const listed = findNewKey(response, flags);
  const sources = own[0]?.sources;
  const key = secret === undefined ? undefined : { ...listed, secret, link: `${address}${SHARE_LINK_PATH}#${secret}` };
  const certificate = password === undefined ? undefined : { ...listed, file: flags.certificate, password };
  if (flags.json === true)
    return formatJsonOutput({ at: address, to, key: key ?? certificate, passthrough: flags.passthrough, sources });
  const done = `${escapeUnprintable(to)} is ${own[0]?.isApp === true ? 'shared' : 'published'} at ${address}${flags.path ?? ''}${sources === undefined ? '' : `, only${describeSources(sources)}`}`;
  if (flags.passthrough === true) return `${done}; TLS ends at the node, which needs a certificate for that name\n`;
  const works = `${flags.key} works${describeSources(listed?.sources)} until ${listed?.expiresAt ?? 'it expires'}`;
  if (certificate !== undefined)
    return `${done}, for clients with a certificate

The certificate ${works}. Import ${flags.certificate} on the device with this password, which cannot be shown again:
  ${password}
The device must reach the server directly: a CDN or proxy that terminates TLS does not pass the certificate on.
`;
  if (key === undefined) return `${done}${own[0]?.keys === undefined ? '' : ', for clients with a key'}\n`;
  return `${done}, for clients with a key

The key ${works}, and cannot be shown again:
  ${key.secret}
Send it in the Xylem-Key header, as a bearer token, or as the password with any user name. For a browser:
  ${key.link}
`;
}

function readKey(flags: PublishFlags): NewPublicationKey | undefined {
  const { key: name, for: duration, path: pathPrefix, source: sources } = flags;
  if (name !== undefined)
    return { name, ttlSeconds: duration === undefined ? 0 : readSeconds('--for', duration), pathPrefix, sources };
  if (flags.certificate !== undefined)
    throw new CommandError(STATUS.usage, '--certificate creates a key; add --key <name>');
  if (duration !== undefined) throw new CommandError(STATUS.usage, '--for is the lifetime of a key; add --key <name>');
  if (pathPrefix !== undefined) throw new CommandError(STATUS.usage, '--path applies only to a key; add --key <name>');
  return undefined;
}

async function listPublished(config: ClientConfig, json: boolean): Promise<string> {
  const { published, root } = await requestPublication(config, {});
  const all = published.map((each) => ({ ...each, at: addressAt(config, root, each.at) }));
  if (json) return formatJsonOutput({ published: all });
  if (all.length === 0) return 'nothing is published\n';
  const rows = all.flatMap(({ at, to, user, keys, passthrough, sources, isSuspended }) =>
    (passthrough === true ? ['anyone, with TLS passthrough'] : describeClients(keys)).map((clients) =>
      [
        isSuspended === true ? `${at} (suspended)` : at,
        to,
        user,
        sources === undefined ? clients : `${clients}, only${describeSources(sources)}`,
      ].map(escapeUnprintable),
    ),
  );
  const width = all.some(({ keys, passthrough, sources }) => (keys ?? passthrough ?? sources) !== undefined) ? 4 : 3;
  return `${formatColumns([['AT', 'NODE', 'BY', 'FOR'], ...rows].map((row) => row.slice(0, width))).join('\n')}\n`;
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

export function describeKey({ name, pathPrefix = '', sources, isCertificate }: ListedKey): string {
  return `${isCertificate === true ? 'certificate' : 'key'} ${name}${pathPrefix && ` for ${pathPrefix}`}${describeSources(sources)}`;
}

/** Removes a publication or one of its keys. `at` is the address that `xylem publish ls` shows, or only the port. */
export async function unpublish(config: ClientConfig, at: string, key: string | undefined): Promise<string> {
  const place = /^https:\/\/([^:/]+)/.exec(at)?.[1] ?? /:([^:]+)$/.exec(at)?.[1] ?? at;
  await requestPublication(config, { remove: place, key });
  return `${key === undefined ? 'stopped publishing' : `revoked the key ${key} of`} ${escapeUnprintable(place)}\n`;
}

/** Formats the public address of a publication. */
export function addressAt({ root: [known = ''] }: ClientConfig, host: string, at: string): string {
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
    if (isUnknownToRelease06(publication, error))
      throw new CommandError(
        STATUS.protocol,
        'the registry is too old for --source, --certificate and --public; upgrade it',
      );
    if (isUnknownToRelease05(publication, error))
      throw new CommandError(
        STATUS.protocol,
        'the registry is too old for app keys, --path and --passthrough; upgrade it',
      );
    if ('key' in publication && publication.key !== undefined && isKeyFieldUnknown(error))
      throw new CommandError(STATUS.protocol, 'the registry is too old for keys; upgrade it');
    throw toRegistryRequestError(error, Object.keys(publication).length === 0 ? undefined : 'publish ls');
  }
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
    .option('--for <duration>', 'lifetime of the key, at most 366d (default: 90d)')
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
      terminal.out(await listPublished(selectSharingClient(connectionFlags(self)), options.json === true));
    });
  command('rm <port|host>', 'stop publishing a port or host and close its connections')
    .option('--key <name>', 'revoke only this key', once)
    .action(async (at: string, { key }: PublishFlags, self: Command) => {
      terminal.out(await unpublish(loadClientConfig(connectionFlags(self)), at, key));
    });
}
