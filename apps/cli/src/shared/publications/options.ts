/** The options that `xylem publish` and `xylem apps` share. */
import { escapeUnprintable } from '@xylem/base';
import { formatHostPort, isPrivateAddress } from '@xylem/net';
import { parseSourceList } from '@xylem/api';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';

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
