import { askToPublish } from '@xylem/trust/tokens';
import type { PublishAnswer, PublishWish } from '@xylem/trust/tokens';
import { table } from '@xylem/status';
import { addressOf, foldCase, isUdp, parsePort, portName, printable } from '@xylem/base';
import { proxyTo } from '../client.ts';
import type { ClientConfig } from '../config.ts';
import { CommandError, STATUS } from '../exit.ts';
import { readTarget } from './connect.ts';
import { explained } from './ssh.ts';

/** Reads `[port|host name:]<node>.<leaf>:<port>`. Throws a CommandError. */
function readPublication(text: string): { readonly at: string; readonly to: string } {
  const [, at = '', to = text] = /^([^:]+):([^:]*\.[^:]+:.+)$/.exec(text) ?? [];
  const target = readTarget(to);
  if (target.port === 0) throw new CommandError(STATUS.usage, `${to}: name the port, as in ${to}:80`);
  // As for Docker, one /udp stands for both ends.
  const port = parsePort(isUdp(target.port) && /^\d+$/.test(at) ? `${at}/udp` : at);
  return { at: port === undefined ? foldCase(at) : String(portName(port)), to: addressOf(target) };
}

/** The text of `xylem publish`: where people come to. */
export async function publish(config: ClientConfig, text: string): Promise<string> {
  const { at: wanted, to } = readPublication(text);
  const { at, root } = await ask(config, { at: wanted, to });
  return `${printable(to)} is published at ${addressAt(config, root, at)}\n`;
}

/** The text of `xylem publish ls`. */
export async function listPublished(config: ClientConfig, json: boolean): Promise<string> {
  const { published, root } = await ask(config, {});
  const shown = published.map(({ at, to, user }) => ({ at: addressAt(config, root, at), to, user }));
  if (json) return `${JSON.stringify({ published: shown }, null, 2)}\n`;
  if (shown.length === 0) return 'nothing is published\n';
  return `${table([['AT', 'NODE', 'BY'], ...shown.map(({ at, to, user }) => [at, to, user].map(printable))]).join('\n')}\n`;
}

/** @param at As `xylem publish ls` shows it, or the port alone. */
export async function unpublish(config: ClientConfig, at: string): Promise<string> {
  const place = /^https:\/\/([^:/]+)/.exec(at)?.[1] ?? /:([^:]+)$/.exec(at)?.[1] ?? at;
  await ask(config, { remove: place });
  return `${printable(place)} is not published any more\n`;
}

/** Where people without a client go. */
function addressAt({ root: [known = ''] }: ClientConfig, host: string, at: string): string {
  const [, knownHost = '', port = ''] = /^(.*):(\d+)$/.exec(known) ?? [];
  if (parsePort(at) !== undefined) return printable(`${host || knownHost}:${at}`);
  return printable(`https://${at}${port === '443' ? '' : `:${port}`}`);
}

async function ask(config: ClientConfig, wish: PublishWish): Promise<PublishAnswer> {
  try {
    return await askToPublish(config.identityDir, wish, proxyTo);
  } catch (error) {
    throw explained(error);
  }
}
