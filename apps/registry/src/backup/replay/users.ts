/** Replays the events of users: removals, logouts, and users whom the backup does not have. */
import { isUserName, userKey } from '@xylem/pki';
import type { Policy } from '@xylem/policy';
import { factorKey } from '../../accounts/mfa/factor-record.ts';
import { sshKeyLoginKey } from '../../accounts/users/last-login.ts';
import { decodeUser } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { createRemovedState, decodeUserState, userStateKey } from '../../store/records/user-state-record.ts';
import {
  API_KEYS_PREFIX,
  WORKLOAD_RULES_PREFIX,
  decodeApiKey,
  decodeWorkloadRule,
} from '../../store/records/workload-records.ts';
import { coverLogins, revokeLogin } from './ended-logins.ts';
import type { ReplayEvent } from './events.ts';
import { describeLostUser } from './lost-users.ts';
import { RestoredStore, xylem } from './restored-store.ts';
import { UserReplay } from './user-replay.ts';
import type { UserChange } from './user-replay.ts';

type UserEvent = ReplayEvent<'users'>;

/** The events that show whether a user exists and is enabled. A single sign-on user is added by a login. */
const PRESENCE_KINDS: readonly UserEvent['kind'][] = [
  'user.put',
  'user.invited',
  'user.login',
  'user.removed',
  'user.deactivated',
  'user.reactivated',
];

export function replayUsers(store: RestoredStore, events: readonly UserEvent[], policy: Policy): void {
  const own = events.filter(({ kind, subject }) => kind !== 'identity.revoked' || subject.startsWith('user/'));
  for (const [identity, ofUser] of Map.groupBy(own, ({ subject }) => subject)) {
    const name = identity.slice('user/'.length);
    if (identity.startsWith('user/') && isUserName(name)) replayUser(store, name, ofUser, policy);
    else for (const event of ofUser) store.cannotReplay(event, 'does not name a user');
  }
}

function replayUser(store: RestoredStore, name: string, events: readonly UserEvent[], policy: Policy): void {
  const saved = store.get(userKey(name), decodeUser);
  if (saved === undefined) revokeUnknownUser(store, name, events);
  else if (events.some((event) => event.kind === 'user.removed' && !store.includes(event, saved.changedAtMs)))
    removeUser(store, name, events);
  else return replayChanges(store, saved, events, policy);
  if (keepRestrictions(store, name, events, policy)) return;
  const lost = describeLostUser(name, events, policy);
  if (lost !== undefined) store.lost.push(lost);
  else if (saved === undefined) keepDeparture(store, name, events);
}

/**
 * Recreates a passwordless user who was added after the backup, with only their restrictions. Single sign-on would
 * otherwise add the user again, enabled and without their restricting groups. Returns whether a record was stored.
 */
function keepRestrictions(store: RestoredStore, name: string, all: readonly UserEvent[], policy: Policy): boolean {
  const events = all.slice(all.findLastIndex(({ kind }) => kind === 'user.removed') + 1);
  const hasPassword = ({ kind, values }: UserEvent): boolean =>
    kind === 'user.invited' || kind === 'user.reset' || values.password === 'set' || values.serviceAccount === true;
  const changes = events.filter((event) => !store.includes(event));
  // The next sign-on restores the provider's groups, so only changes by an administrator or SCIM need to be kept.
  const isChanged = changes.some(({ kind }) => kind === 'user.put' || kind === 'user.deactivated');
  if (!isChanged || events.some(hasPassword)) return false;
  const lists = { groups: [], sshKeys: [], passkeys: [], published: [] };
  const times = { createdAtMs: store.nowMs, changedAtMs: store.nowMs };
  const blank = { name, ...lists, ...times, disabled: false, changedBy: 'restore' };
  const trial = new RestoredStore({ records: [], createdAtMs: store.backupAtMs }, store.nowMs);
  replayChanges(trial, blank, changes, policy);
  const { disabled, groups } = trial.get(userKey(name), decodeUser) ?? blank;
  if (!disabled && groups.length === 0 && trial.undecided.length + trial.standIns.length === 0) return false;
  replayChanges(store, blank, changes, policy);
  const text = `user/${name} was added after the backup, and is restored with only the groups that restrict their access`;
  if (!disabled) store.lost.push({ text, command: xylem('users', 'set', name, '--add-group', 'GROUP') });
  return true;
}

/**
 * Stores a removal record for a user who was added and then removed or disabled after the backup, so that machines
 * still lock the user's Unix accounts.
 */
function keepDeparture(store: RestoredStore, name: string, events: readonly UserEvent[]): void {
  const last = events.findLast(({ kind }) => PRESENCE_KINDS.includes(kind));
  const hasLeft = last?.kind === 'user.removed' || last?.kind === 'user.deactivated' || last?.values.disabled === true;
  if (hasLeft && store.get(userStateKey(name), decodeUserState) === undefined)
    store.put(userStateKey(name), JSON.stringify(createRemovedState(name, store.nowMs)));
}

function replayChanges(store: RestoredStore, saved: UserRecord, events: readonly UserEvent[], policy: Policy): void {
  const replay = new UserReplay(store, policy, saved);
  for (const event of events) {
    if (isChange(event)) replay.apply(event);
    // If the event does not say which login ended, end all of the user's logins up to that time.
    else if (event.kind === 'user.logout' && !endLogin(store, event) && !store.includes(event))
      replay.endLogins(event.atMs);
  }
  replay.finish();
}

function isChange(event: UserEvent): event is UserChange {
  return event.kind !== 'user.logout' && event.kind !== 'user.removed';
}

/** Returns false if the event does not identify the login. */
function endLogin(store: RestoredStore, event: UserEvent): boolean {
  const isNew = revokeLogin(store, event, 'logged out');
  if (isNew === true) store.withdrawn.add(`${event.subject}: reapplied logouts`);
  return isNew !== undefined;
}

function removeUser(store: RestoredStore, name: string, events: readonly UserEvent[]): void {
  for (const key of [userKey(name), factorKey(name), sshKeyLoginKey(name)]) store.delete(key);
  const owned = [
    ...store.list(API_KEYS_PREFIX, decodeApiKey),
    ...store.list(WORKLOAD_RULES_PREFIX, decodeWorkloadRule),
  ];
  for (const [key, { account }] of owned) if (account === name) store.delete(key);
  store.revoke({
    identity: `user/${name}`,
    beforeMs: coverLogins(store, store.nowMs, events),
    reason: 'the user was removed',
  });
  store.withdrawn.add(`user/${name}: removed`);
}

/**
 * Revokes the certificates of a user who is not in the backup. Root proxies and agents would otherwise still accept
 * them.
 */
function revokeUnknownUser(store: RestoredStore, name: string, events: readonly UserEvent[]): void {
  const identity = `user/${name}`;
  // Local administrators and the users of an external CA never have a record.
  const hadRecord = events.some(({ kind }) => kind !== 'identity.revoked' && kind !== 'user.logout');
  const beforeMs = coverLogins(store, hadRecord ? store.nowMs : (events.at(-1)?.atMs ?? 0), events);
  const isRevoked = store.revoke({ identity, beforeMs, reason: 'the restored backup does not have this user' });
  if (isRevoked && events.some((event) => !store.includes(event)))
    store.withdrawn.add(`${identity}: not in the backup; ended the logins`);
}
