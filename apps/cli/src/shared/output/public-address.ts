import { isIPv6 } from 'node:net';
import { parsePort, escapeUnprintable } from '@xylem/base';
import type { ClientConfig } from '@xylem/client/profiles/config';

/** Formats the public address of a publication. */
export function addressAt({ root: [known = ''] }: Pick<ClientConfig, 'root'>, host: string, at: string): string {
  const [, knownHost = '', port = ''] = /^(.*):(\d+)$/.exec(known) ?? [];
  const shownHost = host || knownHost;
  if (parsePort(at) !== undefined)
    return escapeUnprintable(`${isIPv6(shownHost) ? `[${shownHost}]` : shownHost}:${at}`);
  return escapeUnprintable(`https://${at}${port === '443' ? '' : `:${port}`}`);
}
