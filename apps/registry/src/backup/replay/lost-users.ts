/** Builds the command that recreates a user who was added after the backup. */
import type { Policy } from '@xylem/policy';
import { userChange } from '../../accounts/users/user-change.ts';
import type { ReplayEvent } from './events.ts';
import { isUnambiguous } from './legacy-lists.ts';
import type { TextList } from './logged-change.ts';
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
  const latest = (key: 'groups' | 'logins'): TextList | undefined =>
    changes.flatMap(({ textLists }) => textLists[key] ?? []).at(-1);
  const flags = (flag: string, names: readonly string[]): string[] => names.flatMap((each) => [flag, each]);
  const groups = flags('--group', state?.groups ?? splitList(latest('groups'), listNamedGroups(policy)));
  const command =
    created.values.serviceAccount === true
      ? xylem('service-accounts', 'add', name, ...groups)
      : xylem(
          'users',
          'invite',
          name,
          ...groups,
          ...flags('--login', state?.logins ?? splitList(latest('logins'), [])),
        );
  if (state !== undefined) return { text: `user/${name} was added`, command };
  const cut = (['groups', 'logins'] as const).filter((key) => latest(key)?.mayBeCut);
  const note = cut.length === 0 ? '' : `; the log does not list all of their ${cut.join(' and ')}, so add the others`;
  const doubt = isUnambiguous(last, 'groups') ? '' : '; check the groups, because a group name may contain commas';
  return { text: `user/${name} was added${note}${doubt}`, command };
}

/** Splits a logged list at its commas, except those inside a `known` name. A name that may be cut short is left out. */
function splitList(list: TextList | undefined, known: readonly string[]): readonly string[] {
  const names: string[] = [];
  const longestFirst = known.toSorted((a, b) => b.length - a.length);
  for (let rest = (list?.items ?? []).map((item) => `${item},`).join(''); rest.includes(',');) {
    const name = longestFirst.find((each) => rest.startsWith(`${each},`)) ?? rest.slice(0, rest.indexOf(','));
    names.push(name);
    rest = rest.slice(name.length + 1);
  }
  return names;
}
