import { parseTarget, escapeUnprintable } from '@xylem/base';
import type { Target } from '@xylem/base';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { SiteCache } from './site-cache.ts';

/**
 * Resolves `host:port` to a node. Rejects with a CommandError for any other host, because this proxy only serves nodes.
 */
export async function resolveProxyTarget(authority: string, leaves: SiteCache): Promise<Target> {
  const parsed = parseTarget(authority, 'required');
  if (parsed.ok && (await leaves.hasHost(`${parsed.target.node}.${parsed.target.leaf}`))) return parsed.target;
  if (parsed.ok && leaves.isKnownDatabase(parsed.target)) return parsed.target;
  const known = [...(await leaves.all())].map((leaf) => `*.${leaf}`).join(', ') || 'none available';
  throw new CommandError(
    STATUS.noHost,
    `${escapeUnprintable(authority)} is not a node; this proxy only connects to nodes (${known}); use its /proxy.pac file so that other hosts bypass the proxy`,
  );
}
