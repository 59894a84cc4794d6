/** Replays the withdrawals that may be in effect although the log says otherwise: failed ones, and ones that were undone. */
import { userKey } from '@xylem/pki';
import type { TrustRecord } from '@xylem/pki';
import type { Policy } from '@xylem/policy';
import { selectEvents } from './events.ts';
import { replayFleet } from './fleet.ts';
import { replayLabels } from './labels.ts';
import type { LoggedChange } from './logged-change.ts';
import { replayMachines } from './machines.ts';
import { replayOpenIdClients } from './openid-clients.ts';
import { findUnprovenReversals } from './order.ts';
import { replayGrants } from './publications-and-requests.ts';
import { xylem } from './restored-store.ts';
import type { RestoredStore } from './restored-store.ts';
import { replayScim } from './scim.ts';
import { replayUsers } from './users.ts';
import { replayWorkloads } from './workloads.ts';

const WITHDRAWALS: ReadonlySet<string> = new Set([
  'access.revoked',
  'api-key.revoked',
  'identity.revoked',
  'openid-client.removed',
  'scim-token.removed',
  'token.removed',
  'user.deactivated',
  'user.groups-withdrawn',
  'user.mfa-reset',
  'user.removed',
  'user.reset',
  'workload-rule.removed',
]);
/** These may also grant access. They are replayed if they have the whole state that they would have left. */
const EDITS: ReadonlySet<string> = new Set(['user.put', 'labels.changed']);

/**
 * Replays the failed changes, and returns those that it cannot replay. Call this after the other events have been
 * replayed: a second pass can only take more away, so a failed grant cannot undo a withdrawal.
 */
export function replayFailedChanges(
  store: RestoredStore,
  failed: readonly LoggedChange[],
  trust: TrustRecord,
  policy: Policy,
): readonly LoggedChange[] {
  const { events = [], others = [] } = Object.groupBy(failed, ({ kind, actor, change, isCut }) => {
    const isKnown = WITHDRAWALS.has(kind) || (EDITS.has(kind) && change !== undefined);
    // A registry gives up its own change, such as the removal of an ephemeral device, when the reason has gone.
    return isKnown && !isCut && !actor.startsWith('registry/') ? 'events' : 'others';
  });
  if (events.length === 0) return others;
  const history = { events };
  const exists = ({ subject }: LoggedChange): boolean =>
    subject.startsWith('user/') && store.get(userKey(subject.slice('user/'.length)), String) !== undefined;
  replayGrants(store, selectEvents(history, 'grants'));
  replayWorkloads(store, selectEvents(history, 'workloads'));
  const ofUsers = selectEvents(history, 'users').filter((event) => event.kind !== 'user.put' || exists(event));
  replayUsers(store, ofUsers, policy);
  replayScim(store, selectEvents(history, 'scim'));
  replayFleet(store, selectEvents(history, 'fleet'));
  replayMachines(store, selectEvents(history, 'machines'), trust, new Set());
  replayOpenIdClients(store, selectEvents(history, 'openid'), new Set());
  replayLabels(store, selectEvents(history, 'labels'), policy);
  return others;
}

/** Lets a withdrawal win over another registry's change, unless the logs prove that the change came later. */
export function replayUnprovenReversals(
  store: RestoredStore,
  events: readonly LoggedChange[],
  trust: TrustRecord,
  policy: Policy,
): void {
  const [known, lost] = [new Set(store.withdrawn), store.lost.length];
  const reversed = findUnprovenReversals(events).filter((event) => !store.includes(event));
  replayFailedChanges(store, reversed, trust, policy);
  // The grants in these events have been reported, or were withdrawn again.
  store.lost.length = lost;
  const command = xylem('audit', '--since', new Date(store.backupAtMs).toISOString());
  for (const line of store.withdrawn.difference(known))
    store.lost.push({ text: `the logs do not prove whether another registry undid this: ${line}`, command });
}
