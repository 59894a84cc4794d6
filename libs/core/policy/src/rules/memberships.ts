/** Compares group memberships. Lists that are the same object cost nothing, so the time follows the size of a change. */

type GroupsByUser = ReadonlyMap<string, readonly string[] | undefined>;

export function isSameList(one: readonly string[] | undefined, other: readonly string[] | undefined): boolean {
  if (one === other) return true;
  return one?.length === other?.length && one?.every((item, index) => item === other?.[index]) === true;
}

/** Returns the keys whose lists differ, or that only one map has. */
export function listChangedKeys(before: GroupsByUser, after: GroupsByUser): readonly string[] {
  if (before === after) return [];
  const changed = [...after.keys()].filter((key) => !isSameList(before.get(key), after.get(key)));
  return [...changed, ...[...before.keys()].filter((key) => !after.has(key))];
}

/** As in registry.proto. */
interface GroupUpdate {
  readonly users: { user: string; groups: string[] }[];
}

/** A root proxy decodes this many memberships in a few milliseconds, and serves traffic between two messages. */
const MAX_MEMBERSHIPS = 10_000;

/** Returns the messages that turn `before` into `after`. A list counts as changed if it is another object. */
export function buildGroupUpdates(before: GroupsByUser, after: GroupsByUser): readonly GroupUpdate[] {
  if (before === after) return [];
  const updates: GroupUpdate[] = [];
  let room = 0;
  for (const user of new Set([...before.keys(), ...after.keys()])) {
    if (before.get(user) === after.get(user)) continue;
    if (room <= 0) {
      updates.push({ users: [] });
      room = MAX_MEMBERSHIPS;
    }
    const groups = [...(after.get(user) ?? [])];
    updates.at(-1)?.users.push({ user, groups });
    room -= 1 + groups.length;
  }
  return updates;
}
