/** Keeps `xylem ca distrust --force` from stranding running services that are seconds away from their renewal. */
import { setTimeout as sleep } from 'node:timers/promises';
import { escapeUnprintable, listFirst } from '@xylem/base';
import type { Note } from '@xylem/client/terminal/terminal';
import type { admin } from '@xylem/wire/admin';

type Authority = Pick<admin.GetAuthorityResponse, 'roots' | 'lagging'>;

const WAIT_SECONDS = 30;
/** An agent that was seen this recently counts as running. */
const RECENT_MS = 10_000;
const MAX_NAMED = 5;

/** Lists the services that seem to be running, and still have a certificate from the old root of a rotation. */
export function listRenewing({ roots, lagging }: Authority, fingerprint: string, nowMs: number): readonly string[] {
  const prefix = fingerprint.toLowerCase().replace(/^sha256:/, '');
  if (!roots.some((root) => root.state === 'previous' && root.fingerprint.startsWith(prefix))) return [];
  // For a root proxy, `lastSeenMs` is only the time of its last renewal.
  return lagging
    .filter(({ identity, lastSeenMs }) => identity.startsWith('proxy/') || nowMs - Number(lastSeenMs) < RECENT_MS)
    .map(({ identity }) => identity);
}

/** Resolves when the running services have renewed, or after 30 s. */
export async function awaitRenewals(read: () => Promise<Authority>, fingerprint: string, note: Note): Promise<void> {
  for (let second = 0; second < WAIT_SECONDS; second += 1) {
    const renewing = listRenewing(await read(), fingerprint, Date.now());
    if (renewing.length === 0) return;
    if (second === 0)
      note(
        `waiting up to ${WAIT_SECONDS} s for ${escapeUnprintable(listFirst(renewing, MAX_NAMED))} to renew; any that do not will be stranded until they join again (Ctrl-C cancels)\n`,
      );
    await sleep(1_000);
  }
}
