import { escapeUnprintable, exampleNetworkHost } from '@xylem/base';
import { formatColumns } from '@xylem/status';
import type { access } from '@xylem/wire/access';
import { toSeconds } from './requestable.ts';

/** Returns the table of networks in the output of `xylem ls`, or an empty string if there are none. */
export function formatNetworkTable({ leaves, requestable }: access.ListNodesResponse): string {
  const ends = new Map(
    requestable?.expiringNetworks.map((end) => [`${end.leaf} ${end.pattern}`, [toSeconds(end.untilMs)]]),
  );
  const rows = leaves.flatMap(({ leaf, networks }) =>
    (networks?.entries ?? []).map(({ pattern, ports }) =>
      [pattern, leaf, ports.join(' '), `${exampleNetworkHost(pattern)}.${leaf}`]
        .map(escapeUnprintable)
        .concat(ends.get(`${leaf} ${pattern}`) ?? []),
    ),
  );
  const headings = ['NETWORK', 'SITE', 'PORTS', 'EXAMPLE', ...(ends.size > 0 ? ['ACCESS ENDS'] : [])];
  return rows.length === 0 ? '' : `${formatColumns([headings, ...rows]).join('\n')}\n`;
}
