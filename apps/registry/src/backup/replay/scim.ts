/**
 * Replays the changes to SCIM tokens, users and groups. Users and groups that the backup lacks are recreated with their
 * original IDs. An identity provider addresses them by ID, so a later deactivation would otherwise find nothing.
 */
import * as z from 'zod';
import {
  MAX_MEMBERS,
  SCIM_GROUPS_PREFIX,
  SCIM_ID,
  SCIM_TOKENS_PREFIX,
  SCIM_USERS_PREFIX,
  decodeScimGroup,
  decodeScimToken,
  decodeScimUser,
  deletedUserKey,
  listCandidateNames,
  listFormerNames,
  scimNameKey,
} from '../../accounts/scim/records.ts';
import type { ScimGroupRecord, ScimUserRecord } from '../../accounts/scim/records.ts';
import { decodeUserState, userStateKey } from '../../store/records/user-state-record.ts';
import type { ReplayEvent } from './events.ts';
import { xylem } from './restored-store.ts';
import type { RestoredStore } from './restored-store.ts';

type ScimEvent = ReplayEvent<'scim'>;

const memberIds = z.array(z.string().regex(SCIM_ID));
const memberChange = z.object({ added: memberIds, removed: memberIds });

export function replayScim(store: RestoredStore, events: readonly ScimEvent[]): void {
  const addedTokens = new Set<string>();
  const changedGroups = new Set<string>();
  for (const event of events) {
    const id = event.values.id ?? '';
    if (event.kind === 'scim-token.added') addedTokens.add(event.subject);
    else if (event.kind === 'scim-token.removed') {
      addedTokens.delete(event.subject);
      removeToken(store, event);
    } else if (!SCIM_ID.test(id)) store.cannotReplay(event, 'has no ID');
    else if (event.kind === 'scim.user') replayUser(store, id, event);
    else if (replayGroup(store, id, event)) changedGroups.add(id);
    if (event.values.action === 'deleted') changedGroups.delete(id);
  }
  for (const name of addedTokens)
    if (store.get(`${SCIM_TOKENS_PREFIX}${name}`, String) === undefined)
      store.lost.push({ text: `SCIM token ${name} was added`, command: xylem('users', 'scim', 'add', name) });
  if (changedGroups.size === 0) return;
  store.undecided.push({
    text: `SCIM groups changed since the backup (${changedGroups.size} in all) and may lack members, so a later removal may be missed; push the groups again at the identity provider`,
    command: xylem('audit', '--search', 'scim.group'),
  });
}

function removeToken(store: RestoredStore, event: ScimEvent): void {
  const key = `${SCIM_TOKENS_PREFIX}${event.subject}`;
  // Keep a token that was created with the same name after this removal.
  if (!event.isAfterBackup && event.atMs < (store.get(key, decodeScimToken)?.createdAtMs ?? 0)) return;
  if (store.delete(key)) store.withdrawn.add(`SCIM token ${event.subject}: removed`);
}

function replayUser(store: RestoredStore, id: string, event: ScimEvent): void {
  const key = `${SCIM_USERS_PREFIX}${id}`;
  const saved = store.get(key, decodeScimUser);
  if (store.includes(event, saved?.changedAtMs ?? 0)) return;
  const { email } = event.values;
  const attributes = {
    ...saved?.attributes,
    userName: event.subject,
    externalId: event.values.externalId || undefined,
    active: event.values.active === true,
    emails: email ? [{ value: email, type: 'work', primary: true }] : undefined,
  };
  const current = listCandidateNames({ attributes });
  const renamed = (saved === undefined ? [] : listCandidateNames(saved)).flatMap((name) => {
    const state = current.includes(name) ? undefined : store.get(userStateKey(name), decodeUserState);
    return state === undefined ? [] : [{ name, id: state.id }];
  });
  const formerUsers = [...renamed, ...(saved?.formerUsers ?? [])];
  const record = {
    id,
    createdAtMs: saved?.createdAtMs ?? event.atMs,
    changedAtMs: event.atMs,
    attributes,
    formerUsers,
  };
  write(store, 'User', key, saved?.attributes.userName, event, record);
  if (event.values.action !== 'deleted') return;
  const names = new Set([...current, ...formerUsers.map(({ name }) => name)]);
  store.put(deletedUserKey(event.subject), JSON.stringify({ names: [...names] }));
}

/** Returns whether the group may lack members, because the event has only their number. */
function replayGroup(store: RestoredStore, id: string, event: ScimEvent): boolean {
  const key = `${SCIM_GROUPS_PREFIX}${id}`;
  const saved = store.get(key, decodeScimGroup);
  if (store.includes(event, saved?.changedAtMs ?? 0)) return false;
  const externalId = event.values.externalId || undefined;
  const change = memberChange.safeParse(event.change).data;
  const ids = new Set([...(change?.added ?? []), ...(saved?.attributes.members ?? []).map(({ value }) => value)]);
  for (const removed of change?.removed ?? []) ids.delete(removed);
  const members = [...ids].slice(0, MAX_MEMBERS).map((value) => ({ value }));
  const attributes = { displayName: event.subject, externalId, members };
  const times = { createdAtMs: saved?.createdAtMs ?? event.atMs, changedAtMs: event.atMs };
  const record = { id, ...times, attributes, formerNames: listFormerNames(saved, attributes) };
  write(store, 'Group', key, saved?.attributes.displayName, event, record);
  return change === undefined && event.values.members !== 0;
}

/** Stores or deletes a resource together with the record of its name. */
function write(
  store: RestoredStore,
  type: 'User' | 'Group',
  key: string,
  savedName: string | undefined,
  event: ScimEvent,
  record: ScimUserRecord | ScimGroupRecord,
): void {
  if (savedName !== undefined) {
    const savedKey = scimNameKey(type, savedName);
    if (store.get(savedKey, String) === record.id) store.delete(savedKey);
    store.delete(`${savedKey}/${record.id}`);
  }
  if (event.values.action === 'deleted') return void store.delete(key);
  store.put(key, JSON.stringify(record));
  const nameKey = scimNameKey(type, event.subject);
  const isShared = type === 'Group' && store.get(nameKey, String) !== undefined;
  store.put(isShared ? `${nameKey}/${record.id}` : nameKey, record.id);
}
