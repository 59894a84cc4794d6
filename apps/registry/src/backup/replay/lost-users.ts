/** Builds the command that recreates a user who was added after the backup. */
import type { Policy } from '@xylem/policy';
import { userChange } from '../../accounts/users/user-change.ts';
import type { ReplayEvent } from './events.ts';
import { guessMemberships } from './migration/text-memberships.ts';
import { listNamedGroups } from './policy-effect.ts';
import { xylem } from './restored-store.ts';
import type { RestoreItem } from './restored-store.ts';

/**
 * Returns undefined if the last user with this name was removed or disabled, because the restore takes no access from
 * such a user.
 */
export function describeLostUser(
  name: string,
  events: readonly ReplayEvent<'users'>[],
  policy: Policy,
): RestoreItem | undefined {
  const changes = events
    .slice(events.findLastIndex(({ kind }) => kind === 'user.removed') + 1)
    .filter(({ kind }) => kind === 'user.put' || kind === 'user.invited');
  const [created, last] = [changes[0], changes.at(-1)];
  if (created === undefined || last === undefined || last.values.disabled === true) return undefined;
  const state = userChange.safeParse(last.change).data;
  const texts = changes.flatMap(({ memberships }) => memberships ?? []);
  const lists = state === undefined ? guessMemberships(texts, listNamedGroups(policy)) : { ...state, caveats: '' };
  const flags = (flag: string, names: readonly string[]): string[] => names.flatMap((each) => [flag, each]);
  const groups = flags('--group', lists.groups);
  const command =
    created.values.serviceAccount === true
      ? xylem('service-accounts', 'add', name, ...groups)
      : xylem('users', 'invite', name, ...groups, ...flags('--login', lists.logins));
  return { text: `user/${name} was added${lists.caveats}`, command };
}
