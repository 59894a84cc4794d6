/** Ends what withdrawn credentials obtained on a rolled-back store, and reports what it cannot end. */
import { USERS_PREFIX, userKey } from '@xylem/pki';
import type { Policy } from '@xylem/policy';
import { ACCESS_REQUESTS_PREFIX, decodeAccessRequest } from '../../store/records/access-request-record.ts';
import {
  FLEET_TOKENS_PREFIX,
  decodeFleetDevice,
  decodeFleetToken,
  fleetDeviceKey,
  fleetTokenFingerprint,
} from '../../machines/fleet/records.ts';
import { ANNOUNCED_PREFIX, RECEIVERS_PREFIX } from '../../store/records/receiver-record.ts';
import { SCIM_TOKENS_PREFIX } from '../../accounts/scim/records.ts';
import { keyChange } from '../../accounts/users/publication-keys.ts';
import { decodeUser, encodeUser } from '../../store/records/user-record.ts';
import { API_KEYS_PREFIX, WORKLOAD_RULES_PREFIX } from '../../store/records/workload-records.ts';
import { readChangedLabels } from './events.ts';
import type { LoggedChange } from './logged-change.ts';
import { isAuthentication } from './misuse.ts';
import type { Misuses } from './misuse.ts';
import { xylem } from './restored-store.ts';
import type { RestoredStore } from './restored-store.ts';
import { mayBeListed } from './text-list.ts';
import { UserReplay } from './user-replay.ts';

export const MISUSE_CAUSE = 'because it may have been obtained with a withdrawn credential';
const MAX_LISTED_CHANGES = 20;

/** Call this after the replay, which deals with the policy, the certificates of machines, OpenID clients and join tokens. */
export function reverseMisuses(store: RestoredStore, misuses: Misuses, policy: Policy): void {
  const { events, users, doubtfulMachines } = misuses;
  const bySubject = Map.groupBy(events, ({ subject }) => subject);
  removePublications(store, bySubject);
  for (const identity of users) {
    const user = store.get(userKey(identity.slice('user/'.length)), decodeUser);
    if (user === undefined) continue;
    const replay = new UserReplay(store, policy, user);
    replay.reverse(bySubject.get(identity) ?? []);
    replay.finish();
  }
  const kept = events.filter((event) => !reverse(store, event));
  for (const [actor, changes] of Map.groupBy(kept, (event) => event.actor)) reportChanges(store, actor, changes);
  for (const identity of doubtfulMachines)
    store.undecided.push({
      text: `${identity} renewed after the rollback with a key that had been superseded; unless that machine's disk was rolled back too, a copy of the machine may hold the name`,
      command: xylem('identities', 'revoke', identity),
    });
}

/** Returns whether nothing is left of the event's effect, once the users and machines have been dealt with. */
function reverse(store: RestoredStore, event: LoggedChange): boolean {
  const { kind, actor, subject, values } = event;
  const remove = (key: string, name: string): true => {
    if (store.delete(key)) store.withdrawn.add(`${name}: removed, ${MISUSE_CAUSE}`);
    return true;
  };
  switch (kind) {
    case 'api-key.added':
      return remove(`${API_KEYS_PREFIX}${values.key}`, `API key ${values.key}`);
    case 'workload-rule.put':
      return remove(`${WORKLOAD_RULES_PREFIX}${subject}`, `workload rule ${subject}`);
    case 'scim-token.added':
      return remove(`${SCIM_TOKENS_PREFIX}${subject}`, `SCIM token ${subject}`);
    case 'receiver.added':
      store.delete(ANNOUNCED_PREFIX + subject);
      return remove(RECEIVERS_PREFIX + subject, `notification receiver ${subject}`);
    case 'token.added':
      for (const [key, { hash }] of store.list(FLEET_TOKENS_PREFIX, decodeFleetToken))
        if (fleetTokenFingerprint(hash) === subject) remove(key, `fleet token ${subject}`);
      return true;
    case 'device.approved': {
      const device = store.get(fleetDeviceKey(subject), decodeFleetDevice);
      if (device?.state !== 'approved') return true;
      store.put(fleetDeviceKey(subject), JSON.stringify({ ...device, state: 'pending', replacementBy: '' }));
      store.withdrawn.add(`device ${subject}: cancelled the approval, ${MISUSE_CAUSE}`);
      return true;
    }
    case 'access.requested':
    case 'access.approved': {
      const key = `${ACCESS_REQUESTS_PREFIX}${values.request}`;
      const request = store.get(key, decodeAccessRequest);
      if (request?.status !== 'approved' && request?.status !== 'pending') return true;
      store.put(key, JSON.stringify({ ...request, status: 'revoked', revokedBy: 'restore' }));
      store.withdrawn.add(`access request ${request.id} of ${request.user}: revoked, ${MISUSE_CAUSE}`);
      return true;
    }
    case 'backup.created':
      store.undecided.push({
        text: `${actor} may have used a withdrawn credential to take a backup at ${event.time}, and a backup contains the CA's key; rotate the CA, and distrust the old root`,
        command: xylem('ca', 'rotate'),
      });
      return true;
    case 'user.credentials':
      return values.action !== 'remove-totp';
    case 'policy.set':
    case 'user.invitation':
    case 'openid-client.put':
      return true;
    case 'openid.authorized':
      // The app may keep a session of its own.
      return false;
    case 'user.published':
      return keyChange.safeParse(event.change).data?.revokedKeys.length === 0;
    default:
      // A join may also have set the labels of its site.
      return isAuthentication(event) && readChangedLabels(event) === undefined;
  }
}

function removePublications(store: RestoredStore, bySubject: ReadonlyMap<string, readonly LoggedChange[]>): void {
  for (const [key, user] of store.list(USERS_PREFIX, decodeUser)) {
    const ended: string[] = [];
    const published = user.published.flatMap((one) => {
      const changes = bySubject.get(one.at)?.filter(({ kind }) => kind === 'user.published') ?? [];
      if (changes.length === 0) return [one];
      if (changes.some(({ values }) => values.keysOnly !== true)) {
        ended.push(`the publication at ${one.at}`);
        return [];
      }
      const { old = [], added = [] } = Object.groupBy(one.keys ?? [], ({ name }) =>
        changes.some(({ addedKeys }) => mayBeListed(addedKeys, name)) ? 'added' : 'old',
      );
      ended.push(...added.map(({ name }) => `the key ${name} of ${one.at}`));
      return [{ ...one, keys: one.keys && old }];
    });
    if (ended.length > 0) store.put(key, encodeUser({ ...user, published }));
    for (const what of ended) store.withdrawn.add(`user/${user.name}: removed ${what}, ${MISUSE_CAUSE}`);
  }
}

function reportChanges(store: RestoredStore, actor: string, changes: readonly LoggedChange[]): void {
  const all = [...new Set(changes.map(({ kind, subject }) => `${kind} of ${subject}`))];
  const more = all.length > MAX_LISTED_CHANGES ? `, and ${all.length - MAX_LISTED_CHANGES} more` : '';
  store.undecided.push({
    text: `${actor} may have used a withdrawn credential for these changes, which are not fully undone: ${all.slice(0, MAX_LISTED_CHANGES).join(', ')}${more}`,
    command: xylem('audit', '--since', changes[0]?.time ?? '', '--search', actor),
  });
}
