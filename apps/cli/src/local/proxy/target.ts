import { parseTarget, printable } from '@xylem/base';
import type { Target } from '@xylem/base';
import { CommandError, STATUS } from '../../terminal/exit.ts';
import type { Leaves } from './site-cache.ts';

/** The node that `host:port` names. Rejects with a CommandError for everything else: this proxy leads to nodes only. */
export async function nodeAt(authority: string, leaves: Leaves): Promise<Target> {
  const parsed = parseTarget(authority, 'required');
  if (parsed.ok && (await leaves.has(parsed.target.leaf))) return parsed.target;
  const known = [...(await leaves.all())].map((leaf) => `*.${leaf}`).join(', ') || 'none now';
  throw new CommandError(
    STATUS.noHost,
    `${printable(authority)} is no node, and this proxy leads to nodes only (${known}); its /proxy.pac keeps other names away from it`,
  );
}
