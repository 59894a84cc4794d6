import type { registry as wire } from '@xylem/wire/registry';

/**
 * Collects the group updates of one registry session. They take effect only with the security update that follows
 * them, so no decision sees a part of a change.
 */
export class GroupUpdateAssembler {
  readonly #users = new Map<string, wire.UserGroups>();

  /** Returns the message to apply, if any. A security update gets the memberships of all users. */
  receive(message: wire.SessionResponse): wire.SessionResponse | undefined {
    const { kind } = message;
    if (kind?.$case === 'security' && kind.value.usesGroupUpdates === true)
      return { kind: { ...kind, value: { ...kind.value, groups: [...this.#users.values()] } } };
    if (kind?.$case !== 'groups') return message;
    for (const entry of kind.value.users) {
      if (entry.groups.length === 0) this.#users.delete(entry.user);
      else this.#users.set(entry.user, entry);
    }
    return undefined;
  }
}
