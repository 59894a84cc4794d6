/**
 * Withdraws a single sign-on group from the members that the identity provider removes. Adding a member grants nothing.
 */
import { quote } from '@xylem/base';
import { Collection } from '../../store/collection.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { ChangeEntry } from '../../store/transaction.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import type { UserStore } from '../users/users.ts';
import { ScimError } from './error.ts';
import { indexBySubject } from './matching.ts';
import {
  SCIM_GROUPS_PREFIX,
  SCIM_ID,
  decodeScimGroup,
  groupAttributes,
  listFormerNames,
  listGroupNames,
} from './records.ts';
import type { ScimGroupRecord, ScimUserRecord } from './records.ts';
import type { Effects, Resource, ResourceChange, ResourceKind } from './resource-store.ts';
import { GROUP } from './schemas.ts';
import type { ScimUsers } from './users.ts';

const MAX_GROUPS = 5_000;
/** Limit on the total size of SCIM groups in the store. Each membership takes about 50 bytes. */
const MAX_STORED_BYTES = 32 * 1_024 * 1_024;
const CONCURRENT_WITHDRAWALS = 16;

export class ScimGroups implements ResourceKind<ScimGroupRecord> {
  readonly type = GROUP;
  readonly prefix = SCIM_GROUPS_PREFIX;
  readonly decode = decodeScimGroup;
  readonly attributes = groupAttributes;
  readonly maxCount = MAX_GROUPS;
  readonly #store: RegistryStore;
  readonly #users: UserStore;
  readonly #scimUsers: ScimUsers;
  readonly #people: Collection<ScimUserRecord>;
  readonly #groups: Collection<ScimGroupRecord>;

  constructor(store: RegistryStore, users: UserStore, scimUsers: ScimUsers) {
    this.#store = store;
    this.#users = users;
    this.#scimUsers = scimUsers;
    this.#people = new Collection(store, scimUsers.prefix, scimUsers.decode);
    this.#groups = new Collection(store, this.prefix, this.decode);
  }

  /** Leaves out the members that are groups, which Entra ID sends together with the users. */
  async complete(
    next: Pick<ScimGroupRecord, keyof Resource>,
    before: ScimGroupRecord | undefined,
  ): Promise<ScimGroupRecord> {
    const nested = new Set<string>();
    for (const id of listAbsent(listMembers(next), before)) {
      if (await this.#isPerson(id)) continue;
      // `enforce` refuses an unknown member, after it has applied the removals.
      if ((await this.#groups.find(id)) === undefined) break;
      nested.add(id);
    }
    const members = next.attributes.members?.filter(({ value }) => !nested.has(value));
    const attributes = { ...next.attributes, ...(members && { members }) };
    return { ...next, attributes, formerNames: listFormerNames(before, attributes) };
  }

  /** Entra ID allows equal names, and tells the groups apart by their object IDs. */
  mayShareName({ attributes: one }: ScimGroupRecord, { attributes: other }: ScimGroupRecord): boolean {
    return Boolean(one.externalId) && Boolean(other.externalId) && one.externalId !== other.externalId;
  }

  describe(change: ResourceChange<ScimGroupRecord>): Pick<ChangeEntry, 'details' | 'change'> {
    const { externalId = '' } = (change.after ?? change.before)?.attributes ?? {};
    const [members, removed] = [listMembers(change.after), listRemoved(change)];
    const details = { externalId, members: members.size, removed: removed.length };
    return { details, change: { added: listAbsent(members, change.before), removed } };
  }

  /**
   * A large group does not fit in one transaction, so withdraw the group from removed members before updating the
   * group's record. If the request is interrupted, the provider repeats the request and the same members are removed.
   */
  async enforce(change: ResourceChange<ScimGroupRecord>): Promise<Effects> {
    const { before, after, actor } = change;
    const removed = listRemoved(change);
    const names = [...listGroupNames(before), ...listGroupNames(after)];
    const bySubject = indexBySubject(removed.length === 0 ? [] : await this.#users.list());
    const withdraw = async (id: string): Promise<void> => {
      // Skip a deleted SCIM user, whose Xylem users are already disabled and have no groups.
      const person = (await this.#people.find(id))?.record;
      for (const { record } of person === undefined ? [] : await this.#scimUsers.findUsers(person, bySubject(person)))
        await this.#withdraw(record, names, actor);
    };
    while (removed.length > 0) await Promise.all(removed.splice(0, CONCURRENT_WITHDRAWALS).map(withdraw));
    await this.#checkAdditions(listAbsent(listMembers(after), before));
    return { plans: [], entries: [] };
  }

  async #isPerson(id: string): Promise<boolean> {
    return this.#people.peek(id) !== undefined || (await this.#people.find(id)) !== undefined;
  }

  async #checkAdditions(ids: readonly string[]): Promise<void> {
    for (const id of ids)
      if (!(await this.#isPerson(id)))
        throw new ScimError(
          'invalidValue',
          `the member ${quote(id)} is not a provisioned user or group; provision it first`,
        );
    const bytes = this.#store.mirror.under(this.prefix).reduce((sum, text) => sum + text.length, 0);
    if (ids.length > 0 && bytes > MAX_STORED_BYTES)
      throw new ScimError('invalidValue', 'too many memberships; provision only the groups that the policy names');
  }

  /**
   * Marks groups as withdrawn instead of deleting them, because leaving a group that a deny rule names would grant
   * access.
   */
  async #withdraw(user: UserRecord, names: readonly string[], actor: string): Promise<void> {
    const listHeld = ({ external }: UserRecord): string[] =>
      external?.groups.filter((group) => names.includes(group) && !external.withdrawnGroups?.includes(group)) ?? [];
    if (listHeld(user).length === 0) return;
    await this.#users.change(user.name, ({ record }) => {
      if (record?.external === undefined)
        throw new ScimError('noTarget', `user ${user.name} was just removed; try again`);
      const held = listHeld(record);
      const withdrawnGroups = [...(record.external.withdrawnGroups ?? []), ...held];
      const details = { groups: held.join(',') };
      return {
        record: { ...record, external: { ...record.external, withdrawnGroups }, changedAtMs: Date.now() },
        steps: [],
        entry: { kind: 'user.groups-withdrawn', actor, subject: `user/${user.name}`, details },
      };
    });
  }
}

function listMembers(group: Pick<ScimGroupRecord, 'attributes'> | undefined): Set<string> {
  return new Set(group?.attributes.members?.map(({ value }) => value));
}

/** Includes members that the request removes but the record does not list, which can happen after a restore. */
function listRemoved({ before, after, removed }: ResourceChange<ScimGroupRecord>): string[] {
  const named = removed.map((id) => {
    if (typeof id === 'string' && SCIM_ID.test(id)) return id;
    throw new ScimError('invalidValue', `cannot remove the member ${quote(id)}, which is not the id of a user`);
  });
  return listAbsent(new Set([...listMembers(before), ...named]), after);
}

function listAbsent(ids: ReadonlySet<string>, group: ScimGroupRecord | undefined): string[] {
  const members = listMembers(group);
  return [...ids].filter((id) => !members.has(id));
}
