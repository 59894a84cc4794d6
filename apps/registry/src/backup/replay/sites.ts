/** Replays the ends of sites and the returns of their machines, so that each site keeps the SSH keys that it had. */
import { IDENTITIES_PREFIX, decodeIdentity } from '@xylem/pki';
import * as z from 'zod';
import {
  AWAITED_SITES_PREFIX,
  decodeReversibleRemoval,
  findReversibleRemoval,
  removedSiteKey,
  renamedMachineKey,
  reversibleRemovalKey,
  wasActiveSince,
} from '../../certificates/identities/site-removals.ts';
import type { ReplayEvent } from './events.ts';
import { parseAgent } from './machines.ts';
import type { RestoredStore } from './restored-store.ts';

const siteChange = z
  .object({
    siteRemovedAtMs: z.int(),
    isAwaited: z.boolean(),
    isReversible: z.boolean(),
    undoesRemoval: z.boolean(),
    renamedFrom: z.string(),
  })
  .partial();

/** Must run before `replayMachines` changes the backup's identities. */
export function replaySiteRemovals(store: RestoredStore, events: readonly ReplayEvent<'machines'>[]): void {
  const machines = store.list(IDENTITIES_PREFIX, decodeIdentity).values();
  const bySite = Map.groupBy(machines, ({ identity }) => parseAgent(identity)?.leaf);
  for (const { kind, subject, change, atMs, values } of events) {
    const leaf = parseAgent(subject)?.leaf;
    if (leaf === undefined) continue;
    const {
      siteRemovedAtMs,
      isAwaited,
      isReversible,
      undoesRemoval,
      renamedFrom = '',
    } = siteChange.safeParse(change).data ?? {};
    const [removedKey, reversibleKey] = [removedSiteKey(leaf), reversibleRemovalKey(leaf)];
    const before = store.get(removedKey, String);
    if (kind === 'identity.joined' && values.awayMs === undefined) store.delete(renamedMachineKey(subject));
    if (parseAgent(renamedFrom) !== undefined) store.put(renamedMachineKey(renamedFrom), subject);
    if (isAwaited === true) store.put(AWAITED_SITES_PREFIX + leaf, subject);
    else if (kind === 'identity.joined' || siteRemovedAtMs !== undefined) store.delete(AWAITED_SITES_PREFIX + leaf);
    if (siteRemovedAtMs !== undefined) {
      const removal = String(siteRemovedAtMs);
      // The backup has this removal, or the join that undid it.
      const isSettled =
        Number(before) >= siteRemovedAtMs || bySite.get(leaf)?.some((each) => wasActiveSince(each, removal));
      if (atMs < store.backupAtMs && isSettled === true) continue;
      store.put(removedKey, removal);
      if (isReversible !== true) store.delete(reversibleKey);
      else if (before !== removal) store.put(reversibleKey, JSON.stringify({ removal, before }));
    } else if (kind === 'identity.joined' && atMs >= Number(before)) {
      const reversible = findReversibleRemoval(before, store.get(reversibleKey, decodeReversibleRemoval));
      store.delete(reversibleKey);
      // The earlier value comes from the store, so that the log cannot name the keys of another site.
      if (undoesRemoval !== true || reversible === undefined) continue;
      if (reversible.before === undefined) store.delete(removedKey);
      else store.put(removedKey, reversible.before);
    }
  }
}
