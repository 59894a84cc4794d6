/** Replays the events that end publications and access requests. */
import { USERS_PREFIX, userKey } from '@xylem/pki';
import { parsePort } from '@xylem/base';
import {
  ACCESS_REQUESTS_PREFIX,
  decodeAccessRequest,
  getRequestStatus,
  isStoredAsOpen,
} from '../../store/records/access-request-record.ts';
import { formatRequestScope } from '../../access/requests/request-view.ts';
import {
  decodeKeyedHosts,
  encodeKeyedHosts,
  keyedHostsKey,
  listKeyedHosts,
  markLimited,
} from '../../accounts/users/keyed-hosts.ts';
import { keyChange } from '../../accounts/users/publication-keys.ts';
import { decodeUser, encodeUser, hasPublicationEnded } from '../../store/records/user-record.ts';
import type { ReplayEvent } from './events.ts';
import { EVERY_KEY } from './migration/old-events.ts';
import { xylem } from './restored-store.ts';
import type { RestoredStore } from './restored-store.ts';

type GrantEvent = ReplayEvent<'grants'>;

export function replayGrants(store: RestoredStore, events: readonly GrantEvent[]): void {
  /** The last change of each public port or host name, of each key, and of all publications of a user. */
  const changes = new Map<string, GrantEvent>();
  for (const event of events) {
    switch (event.kind) {
      case 'user.published': {
        const { revokedKeys = [], isLimited = false } = keyChange.safeParse(event.change).data ?? {};
        const user = event.actor.slice('user/'.length);
        if (event.doubt !== undefined) store.cannotReplay(event, event.doubt);
        if (event.values.keysOnly !== true) changes.set(event.subject, event);
        for (const name of revokedKeys) changes.set(`${event.subject} ${name}`, event);
        if (event.addedKeys !== undefined) rememberKeyedHosts(store, user, [event.subject]);
        if (isLimited) rememberKeyedHosts(store, user, [markLimited(event.subject)]);
        break;
      }
      case 'access.denied':
      case 'access.revoked':
        closeRequest(store, event);
    }
  }
  // Remove every publication that has changed since the backup. This includes republishing at the same address, because
  // the event does not show whether the target changed.
  for (const user of store.list(USERS_PREFIX, decodeUser).values()) {
    rememberKeyedHosts(store, user.name, listKeyedHosts(user));
    const ended: string[] = [];
    const stays = (what: string, sinceMs: number, ...subjects: string[]): boolean => {
      const hasEnded = subjects
        .flatMap((each) => changes.get(each) ?? [])
        .some((event) => !store.includes(event, sinceMs));
      if (hasEnded) ended.push(what);
      return !hasEnded;
    };
    const published = user.published
      .filter(({ at, sinceMs }) => stays(`the publication at ${at}`, sinceMs, at, `user/${user.name}`))
      .map(({ keys, ...one }) => ({
        ...one,
        keys: keys?.filter(({ name, sinceMs }) =>
          stays(`the key ${name} of ${one.at}`, sinceMs, `${one.at} ${name}`, `${one.at} ${EVERY_KEY}`),
        ),
      }));
    if (ended.length > 0) store.put(userKey(user.name), encodeUser({ ...user, published }));
    for (const what of ended) store.withdrawn.add(`user/${user.name}: removed ${what}`);
  }
}

/**
 * Records that these hosts required a key. If the restore removes their publications, `xylem apply` must not recreate
 * them without a key.
 */
function rememberKeyedHosts(store: RestoredStore, user: string, hosts: readonly string[]): void {
  const key = keyedHostsKey(user);
  if (hosts.length > 0) store.put(key, encodeKeyedHosts([...(store.get(key, decodeKeyedHosts) ?? []), ...hosts]));
}

function closeRequest(store: RestoredStore, event: GrantEvent): void {
  const id = event.values.request;
  if (id === undefined) return store.cannotReplay(event, 'does not name a request');
  const key = `${ACCESS_REQUESTS_PREFIX}${id}`;
  const request = store.get(key, decodeAccessRequest);
  if (request === undefined || !isStoredAsOpen(request)) return;
  const by = event.actor.slice('user/'.length);
  const end =
    event.kind === 'access.denied' ? { status: 'denied', decidedBy: by } : { status: 'revoked', revokedBy: by };
  store.put(key, JSON.stringify({ ...request, ...end }));
  store.withdrawn.add(`access request ${id} of ${request.user}: ${end.status}`);
}

/** Lists the active approvals, publications and their keys, because an incomplete log may omit their revocation. */
export function listUnverifiedGrants(store: RestoredStore): void {
  const users = [...store.list(USERS_PREFIX, decodeUser).values()];
  const lasting = users.flatMap(({ published }) => published.filter((one) => !hasPublicationEnded(one, store.nowMs)));
  for (const { at, keys } of lasting) {
    if (keys === undefined)
      store.undecided.push({
        text: `${at} is public, but may have been removed or given ${parsePort(at) === undefined ? 'a key' : 'a --source'}`,
        command: xylem('publish', 'rm', at),
      });
    for (const { name } of keys ?? [])
      store.undecided.push({
        text: `the key ${name} of ${at} may have been revoked`,
        command: xylem('publish', 'rm', at, '--key', name),
      });
  }
  for (const request of store.list(ACCESS_REQUESTS_PREFIX, decodeAccessRequest).values()) {
    if (getRequestStatus(request, store.nowMs) !== 'approved') continue;
    const text = `the approved access of ${request.user} to ${formatRequestScope(request)} may have been revoked`;
    store.undecided.push({ text, command: xylem('access', 'revoke', request.id) });
  }
}
