/** Options and output shared by the commands for service accounts, API keys and workload rules. */
import { escapeUnprintable, parseDuration } from '@xylem/base';
import type { workload } from '@xylem/wire/admin';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';

/** Parses a duration into seconds. Throws a CommandError if it is invalid. */
export function readSeconds(flag: string, text: string, minSeconds = 1): number {
  const seconds = Math.ceil((parseDuration(text) ?? -1_000) / 1_000);
  // Cap the value to fit the request's 32-bit field. The registry enforces its own, lower limits.
  if (seconds >= minSeconds) return Math.min(seconds, 2 ** 31);
  throw new CommandError(
    STATUS.usage,
    `invalid ${flag} ${JSON.stringify(text)}; use a duration such as 90d, 12h or 30m`,
  );
}

/** Returns the flags with which a workload reaches and verifies the root cluster. */
export function formatRootFlags(root: workload.RootCluster | undefined): string {
  return escapeUnprintable(`--root ${root?.address || 'HOST:7200'} --pin ${root?.pin}`);
}
