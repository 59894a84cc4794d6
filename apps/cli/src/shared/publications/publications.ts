/** Creates and removes publications and their keys, for `xylem publish` and `xylem apps`. */
import { escapeUnprintable } from '@xylem/base';
import { SHARE_LINK_PATH } from '@xylem/api';
import type { PublishResponse, NewPublicationKey } from '@xylem/api';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readTarget } from '@xylem/client/terminal/parse-target';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { fetchNodes } from '@xylem/client/cluster/requestable-nodes';
import { readSeconds } from '../admin/workload-options.ts';
import { prepareCertificateFile } from './certificate-file.ts';
import { findTlsTermination } from './public-tls.ts';
import { addressAt } from '../output/public-address.ts';
import { describeSources, explainPrivateSources } from './options.ts';
import { requestPublication } from './request.ts';

type ListedKey = NonNullable<PublishResponse['published'][number]['keys']>[number];

export interface PublishFlags extends JsonFlag {
  readonly key?: string;
  /** The lifetime of the key if there is one, and otherwise that of the publication. */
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
  const ttlSeconds = flags.for === undefined ? undefined : readSeconds('--for', flags.for);
  if (flags.certificate !== undefined) await assertPassesCertificates(config);
  const file = flags.certificate === undefined ? undefined : await prepareCertificateFile(flags.certificate);
  const response = await requestPublication(config, {
    ...place,
    passthrough: flags.passthrough,
    ...(key === undefined
      ? { sources: flags.source, ttlSeconds }
      : { key: { ...key, publicKeyHash: file?.publicKeyHash } }),
  });
  const password = await file?.write(
    `${flags.key} at ${response.at}`,
    new Date(findNewKey(response, flags)?.expiresAt ?? Date.now()),
  );
  const to = place.to || (response.published.find(({ at }) => at === response.at)?.to ?? '');
  terminal.out(describePublished(config, response, to, flags, password));
  terminal.note(explainPrivateSources(flags.source));
  terminal.note(describeCertificateWaits(response.published.filter(({ at }) => at === response.at)));
  // Ignore a failed lookup, because the publication has already succeeded.
  const restriction = await findRestriction(config, to).catch(() => undefined);
  if (restriction !== undefined)
    terminal.note(
      `warning: ${escapeUnprintable(`${to} is ${restriction}`)} at its site, so it refuses visitors; ask its owner to ${restriction === 'locked' ? 'unlock' : 'open'} it\n`,
    );
}

export function describeCertificateWaits(published: PublishResponse['published']): string {
  return published
    .flatMap(({ at, certificateProblem }) =>
      certificateProblem === undefined
        ? []
        : `warning: ${escapeUnprintable(`${at} has no trusted certificate yet: ${certificateProblem}`)}\n`,
    )
    .join('');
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

function findNewKey({ at, published }: PublishResponse, flags: PublishFlags): ListedKey | undefined {
  return published
    .flatMap((each) => (each.at === at ? (each.keys ?? []) : []))
    .find(({ name, expiresAt }) => name === flags.key && Date.parse(expiresAt) > Date.now());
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
  const { sources, expiresAt, certificateProblem } = own[0] ?? {};
  const key = secret === undefined ? undefined : { ...listed, secret, link: `${address}${SHARE_LINK_PATH}#${secret}` };
  const certificate = password === undefined ? undefined : { ...listed, file: flags.certificate, password };
  if (flags.json === true)
    return formatJsonOutput({
      at: address,
      to,
      key: key ?? certificate,
      passthrough: flags.passthrough,
      sources,
      expiresAt,
      certificateProblem,
    });
  const done = `${escapeUnprintable(to)} is ${own[0]?.isApp === true ? 'shared' : 'published'} at ${address}${flags.path ?? ''}${expiresAt === undefined ? '' : ` until ${expiresAt}`}${sources === undefined ? '' : `, only${describeSources(sources)}`}`;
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
  if (pathPrefix !== undefined) throw new CommandError(STATUS.usage, '--path applies only to a key; add --key <name>');
  return undefined;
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
