import { escapeUnprintable, exampleNetworkHost } from '@xylem/base';
import { formatColumns } from '@xylem/status';
import type { access } from '@xylem/wire/access';

/** Returns the table of networks in the output of `xylem ls`, or an empty string if there are none. */
export function formatNetworkTable(leaves: readonly access.LeafNodes[]): string {
  const rows = leaves.flatMap(({ leaf, networks }) =>
    (networks?.entries ?? []).map(({ pattern, ports }) =>
      [pattern, leaf, ports.join(' '), `${exampleNetworkHost(pattern)}.${leaf}`].map(escapeUnprintable),
    ),
  );
  return rows.length === 0 ? '' : `${formatColumns([['NETWORK', 'SITE', 'PORTS', 'EXAMPLE'], ...rows]).join('\n')}\n`;
}
